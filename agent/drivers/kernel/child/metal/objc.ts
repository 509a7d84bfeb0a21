import type { LibraryHandle, TypeObject } from 'koffi';

import type { Size3 } from '../device.ts';
import { checked, type Handle, koffi, loadLibrary, type Out } from '../ffi.ts';

/**
 * The Objective-C messages that the Metal back end sends. `objc_msgSend` is not variadic on arm64, so each selector gets a prototype of its
 * own. None returns a struct, which on x64 would need `objc_msgSend_stret`.
 */

export interface MetalLibraries {
  readonly objc: string;
  readonly metal: string;
  readonly coreGraphics: string;
}

const SYSTEM: MetalLibraries = {
  objc: '/usr/lib/libobjc.A.dylib',
  metal: '/System/Library/Frameworks/Metal.framework/Metal',
  coreGraphics: '/System/Library/Frameworks/CoreGraphics.framework/CoreGraphics',
};

type Id = Handle | null;
/** An NSUInteger. Those of Metal are exact as numbers. */
type Count = number;

/** Three NSUIntegers, passed by value. */
interface MtlSize {
  readonly width: Count;
  readonly height: Count;
  readonly depth: Count;
}

export const mtlSize = ([width, height, depth]: Size3): MtlSize => ({ width, height, depth });

/** One method for each selector. The first parameter is the receiver. */
interface Messages {
  count(array: Handle): Count;
  'objectAtIndex:'(array: Handle, index: Count): Id;
  'stringWithUTF8String:'(stringClass: Handle, text: string): Id;
  UTF8String(string: Handle): string | null;
  localizedDescription(error: Handle): Id;
  code(error: Handle): number;
  name(device: Handle): Id;
  isLowPower(device: Handle): boolean;
  maxBufferLength(device: Handle): Count;
  recommendedMaxWorkingSetSize(device: Handle): Count;
  maxThreadgroupMemoryLength(device: Handle): Count;
  newCommandQueue(device: Handle): Id;
  'newBufferWithLength:options:'(device: Handle, length: Count, options: Count): Id;
  'newLibraryWithSource:options:error:'(device: Handle, source: Handle, options: null, error: Out<Id>): Id;
  'newComputePipelineStateWithFunction:error:'(device: Handle, kernel: Handle, error: Out<Id>): Id;
  'newFunctionWithName:'(library: Handle, name: Handle): Id;
  maxTotalThreadsPerThreadgroup(pipeline: Handle): Count;
  staticThreadgroupMemoryLength(pipeline: Handle): Count;
  contents(buffer: Handle): Id;
  commandBuffer(queue: Handle): Id;
  computeCommandEncoder(commands: Handle): Id;
  commit(commands: Handle): void;
  waitUntilCompleted(commands: Handle): void;
  status(commands: Handle): Count;
  error(commands: Handle): Id;
  'setComputePipelineState:'(encoder: Handle, pipeline: Handle): void;
  'setBuffer:offset:atIndex:'(encoder: Handle, buffer: Handle, offset: Count, index: Count): void;
  'setBytes:length:atIndex:'(encoder: Handle, bytes: Uint8Array, length: Count, index: Count): void;
  'setThreadgroupMemoryLength:atIndex:'(encoder: Handle, length: Count, index: Count): void;
  'dispatchThreadgroups:threadsPerThreadgroup:'(encoder: Handle, groups: MtlSize, threads: MtlSize): void;
  endEncoding(encoder: Handle): void;
}

const ID = 'void *';
const COUNT = 'uint64_t';
const ERROR = koffi.out(koffi.pointer(ID));
const SIZE = koffi.struct({ width: COUNT, height: COUNT, depth: COUNT });

const PROTOTYPES: Readonly<Record<keyof Messages, readonly [result: string, ...parameters: (string | TypeObject | typeof ERROR)[]]>> = {
  count: [COUNT],
  'objectAtIndex:': [ID, COUNT],
  'stringWithUTF8String:': [ID, 'const char *'],
  UTF8String: ['const char *'],
  localizedDescription: [ID],
  code: ['int64_t'],
  name: [ID],
  isLowPower: ['bool'],
  maxBufferLength: [COUNT],
  recommendedMaxWorkingSetSize: [COUNT],
  maxThreadgroupMemoryLength: [COUNT],
  newCommandQueue: [ID],
  'newBufferWithLength:options:': [ID, COUNT, COUNT],
  'newLibraryWithSource:options:error:': [ID, ID, ID, ERROR],
  'newComputePipelineStateWithFunction:error:': [ID, ID, ERROR],
  'newFunctionWithName:': [ID, ID],
  maxTotalThreadsPerThreadgroup: [COUNT],
  staticThreadgroupMemoryLength: [COUNT],
  contents: ['void *'],
  commandBuffer: [ID],
  computeCommandEncoder: [ID],
  commit: ['void'],
  waitUntilCompleted: ['void'],
  status: [COUNT],
  error: [ID],
  'setComputePipelineState:': ['void', ID],
  'setBuffer:offset:atIndex:': ['void', ID, COUNT, COUNT],
  'setBytes:length:atIndex:': ['void', 'const void *', COUNT, COUNT],
  'setThreadgroupMemoryLength:atIndex:': ['void', COUNT, COUNT],
  'dispatchThreadgroups:threadsPerThreadgroup:': ['void', SIZE, SIZE],
  endEncoding: ['void'],
};

export interface ObjC {
  readonly send: Messages;
  /** The NSArray of all GPUs. */
  allDevices(): Handle;
  defaultDevice(): Id;
  /** Objects that `work` receives without owning them are released when it returns. It must be synchronous. */
  pooled<T>(work: () => T): T;
  /** An autoreleased NSString. */
  string(text: string): Handle;
  text(string: Id): string;
}

const loaded: LibraryHandle[] = [];

export function loadObjC(libraries: MetalLibraries = SYSTEM): ObjC {
  const objc = loadLibrary('the Objective-C runtime', [libraries.objc]);
  // This loads Foundation too.
  const metal = loadLibrary('Metal', [libraries.metal]);
  // `MTLCreateSystemDefaultDevice` needs Core Graphics. The handle is kept, because koffi unloads a garbage-collected library.
  loaded.push(loadLibrary('Core Graphics', [libraries.coreGraphics]));
  const selectorOf = objc.func('void *sel_registerName(const char *)') as (name: string) => Id;
  const classOf = objc.func('void *objc_getClass(const char *)') as (name: string) => Id;
  const pushPool = objc.func('void *objc_autoreleasePoolPush()') as () => Id;
  const popPool = objc.func('void objc_autoreleasePoolPop(void *)') as (pool: Id) => void;
  const copyAllDevices = metal.func('void *MTLCopyAllDevices()') as () => Id;
  const stringClass = checked(classOf('NSString'), 'KERNEL_UNAVAILABLE', 'Foundation is not loaded');

  const messages = Object.entries(PROTOTYPES).map(([name, [result, ...parameters]]) => {
    const selector = checked(selectorOf(name), 'KERNEL_UNAVAILABLE', `the selector ${name} cannot be registered`);
    const call = objc.func('objc_msgSend', result, [ID, 'void *', ...parameters]);
    return [name, (receiver: Handle, ...args: unknown[]): unknown => call(receiver, selector, ...args)] as const;
  });
  const send = Object.fromEntries(messages) as unknown as Messages;

  return {
    send,
    allDevices: () => checked(copyAllDevices(), 'KERNEL_UNAVAILABLE', 'Metal lists no GPUs'),
    defaultDevice: metal.func('void *MTLCreateSystemDefaultDevice()') as () => Id,
    pooled(work) {
      const pool = pushPool();
      try {
        return work();
      } finally {
        popPool(pool);
      }
    },
    string: (text) => checked(send['stringWithUTF8String:'](stringClass, text), 'KERNEL_SOURCE', 'the source is not valid UTF-8'),
    text: (string) => (string === null ? '' : (send.UTF8String(string) ?? '')),
  };
}

import { type Backend, type DeviceOptions, type Kernel, type KernelDevice, type KernelProgram, reportLog, scalarBytes } from '../device.ts';
import { checked, type Handle, koffi, type Out } from '../ffi.ts';
import { KernelError, outOfGpuMemory, SPLIT_INTO_STEPS } from '../kernel-error.ts';
import { loadObjC, type MetalLibraries, mtlSize, type ObjC } from './objc.ts';

/** The Metal back end, through the Objective-C runtime. */

/** The CPU and the GPU both reach such a buffer, so a copy needs no command. */
const STORAGE_MODE_SHARED = 0;
const STATUS_COMPLETED = 4;
const COMMAND_ERROR = { timeout: 2, outOfMemory: 8 } as const;
const THREADGROUP_MEMORY_UNIT = 16;
/** The argument slots of the step's number and of the first named buffer. */
const STEP_SLOT = 2;
const FIRST_NAMED_SLOT = 3;

export interface MetalBuffer {
  readonly object: Handle;
  readonly contents: Handle;
}

interface Gpu {
  readonly device: Handle;
  readonly name: string;
}

export function loadMetal(libraries?: MetalLibraries): Backend {
  const objc = loadObjC(libraries);
  return {
    devices: async () => listGpus(objc).map(({ name }) => name),
    async open(options) {
      const gpu = listGpus(objc).find(({ name }) => options.name === undefined || name === options.name);
      if (gpu === undefined) throw new KernelError('KERNEL_UNAVAILABLE', `Metal does not find ${options.name ?? 'a GPU'}`);
      return objc.pooled(() => openDevice(objc, gpu.device, options));
    },
  };
}

/** Integrated GPUs come last. The array is never released, and it keeps the devices. */
export function listGpus(objc: ObjC): Gpu[] {
  const { send } = objc;
  return objc.pooled(() => {
    const all = objc.allDevices();
    const listed = Array.from({ length: send.count(all) }, (_, n) => send['objectAtIndex:'](all, n));
    // Under Seatbelt the list can be empty although there is a default device. A daemon has only the list.
    return (listed.length > 0 ? listed : [objc.defaultDevice()])
      .filter((device) => device !== null)
      .sort((a, b) => Number(send.isLowPower(a)) - Number(send.isLowPower(b)))
      .map((device) => ({ device, name: objc.text(send.name(device)) }));
  });
}

export function newBuffer({ send }: ObjC, device: Handle, bytes: number): MetalBuffer {
  // Metal fills a new buffer with zeros.
  const object = send['newBufferWithLength:options:'](device, bytes, STORAGE_MODE_SHARED);
  const contents = object === null ? null : send.contents(object);
  if (object === null || contents === null) throw outOfGpuMemory(`Metal refuses a buffer of ${bytes} bytes`);
  return { object, contents };
}

export function viewOf({ contents }: MetalBuffer, offset: number, length: number): Uint8Array {
  return new Uint8Array(koffi.view(contents + BigInt(offset), length));
}

function openDevice(objc: ObjC, device: Handle, { log }: DeviceOptions): KernelDevice<MetalBuffer> {
  const { send } = objc;
  return {
    maxBufferBytes: send.maxBufferLength(device),
    freeBytes: send.recommendedMaxWorkingSetSize(device),
    compile: async (program) => objc.pooled(() => compile(objc, device, program, log)),
    allocate: async (bytes) => objc.pooled(() => newBuffer(objc, device, bytes)),
    write: async (buffer, offset, bytes) => viewOf(buffer, offset, bytes.length).set(bytes),
    read: async (buffer, offset, into) => into.set(viewOf(buffer, offset, into.length)),
  };
}

function descriptionOf(objc: ObjC, error: Handle | null): string {
  return error === null ? '' : objc.text(objc.send.localizedDescription(error));
}

/** Needs an autorelease pool. */
export function newPipeline(
  objc: ObjC,
  device: Handle,
  { source, entry = '' }: Pick<KernelProgram, 'source' | 'entry'>,
  log: DeviceOptions['log'],
): Handle {
  const { send } = objc;
  const compileError: Out<Handle | null> = [null];
  const linkError: Out<Handle | null> = [null];
  const compiled = send['newLibraryWithSource:options:error:'](device, objc.string(source), null, compileError);
  // Warnings also come as an error, together with a library.
  const firstError = reportLog(descriptionOf(objc, compileError[0]), log);
  const library = checked(compiled, 'KERNEL_SOURCE', `the Metal source does not compile: ${firstError}`);
  const kernel = checked(send['newFunctionWithName:'](library, objc.string(entry)), 'KERNEL_LAUNCH', `the source has no kernel ${entry}`);
  const pipeline = send['newComputePipelineStateWithFunction:error:'](device, kernel, linkError);
  return checked(pipeline, 'KERNEL_SOURCE', `Metal cannot build ${entry} for this GPU: ${descriptionOf(objc, linkError[0])}`);
}

/** Runs what `encode` adds to one compute encoder, and waits for it. The encoder runs its dispatches one after the other. */
export function submit(objc: ObjC, queue: Handle, encode: (encoder: Handle) => void): void {
  const { send } = objc;
  objc.pooled(() => {
    const commands = checked(send.commandBuffer(queue), 'KERNEL_FAULT', 'Metal returned no command buffer');
    const encoder = checked(send.computeCommandEncoder(commands), 'KERNEL_FAULT', 'Metal returned no encoder');
    encode(encoder);
    send.endEncoding(encoder);
    send.commit(commands);
    send.waitUntilCompleted(commands);
    if (send.status(commands) === STATUS_COMPLETED) return;
    const error = send.error(commands);
    const code = error === null ? 0 : send.code(error);
    const description = descriptionOf(objc, error);
    if (code === COMMAND_ERROR.outOfMemory) throw outOfGpuMemory(description);
    throw new KernelError(
      'KERNEL_FAULT',
      `the kernel failed on the GPU: ${description}${code === COMMAND_ERROR.timeout ? `. ${SPLIT_INTO_STEPS}` : ''}`,
    );
  });
}

function compile(objc: ObjC, device: Handle, program: KernelProgram, log: DeviceOptions['log']): Kernel<MetalBuffer> {
  const { send } = objc;
  const pipeline = newPipeline(objc, device, program, log);
  const queue = checked(send.newCommandQueue(device), 'KERNEL_UNAVAILABLE', 'Metal returned no command queue');
  const threads = send.maxTotalThreadsPerThreadgroup(pipeline);
  const freeSharedBytes = send.maxThreadgroupMemoryLength(device) - send.staticThreadgroupMemoryLength(pipeline);
  const sharedBytes = Math.ceil(program.sharedBytes / THREADGROUP_MEMORY_UNIT) * THREADGROUP_MEMORY_UNIT;
  const workgroups = mtlSize(program.workgroups);
  const block = mtlSize(program.block);
  const scalars = program.scalars.map(scalarBytes);

  return {
    limits: { threads, size: [threads, threads, threads], sharedBytes: freeSharedBytes - (freeSharedBytes % THREADGROUP_MEMORY_UNIT) },
    bind:
      ({ input, output, named }) =>
      async (first, count) =>
        submit(objc, queue, (encoder) => {
          const setBuffer = ({ object }: MetalBuffer, slot: number): void => send['setBuffer:offset:atIndex:'](encoder, object, 0, slot);
          const setBytes = (bytes: Uint8Array, slot: number): void => send['setBytes:length:atIndex:'](encoder, bytes, bytes.length, slot);
          send['setComputePipelineState:'](encoder, pipeline);
          for (const [slot, buffer] of [input, output].entries()) setBuffer(buffer, slot);
          for (const [n, buffer] of named.entries()) setBuffer(buffer, FIRST_NAMED_SLOT + n);
          for (const [n, bytes] of scalars.entries()) setBytes(bytes, FIRST_NAMED_SLOT + named.length + n);
          if (sharedBytes > 0) send['setThreadgroupMemoryLength:atIndex:'](encoder, sharedBytes, 0);
          for (let step = first; step < first + count; step++) {
            setBytes(scalarBytes({ type: 'u32', value: step }), STEP_SLOT);
            send['dispatchThreadgroups:threadsPerThreadgroup:'](encoder, workgroups, block);
          }
        }),
  };
}

import { type Koffi, loadKoffi } from '../koffi.ts';
import { FUNCTIONS, STRUCTS, TYPES } from './declarations.ts';

/** Calls the functions of declarations.ts through koffi. */

/** A handle or an address. */
export type Pointer = bigint | null;
export const INVALID_HANDLE_VALUE = 0xffff_ffff_ffff_ffffn;
export type StructName = keyof typeof STRUCTS;
export type FunctionName = { [Library in keyof typeof FUNCTIONS]: keyof (typeof FUNCTIONS)[Library] }[keyof typeof FUNCTIONS];

export interface Win32 {
  readonly koffi: Koffi;
  /** @throws if this version of Windows lacks the function */
  call(name: FunctionName, ...args: unknown[]): number;
  /** For a function that returns a handle. */
  open(name: FunctionName, ...args: unknown[]): Pointer;
  /** Runs on another thread, so it suits only functions that return their error code. */
  callAsync(name: FunctionName, ...args: unknown[]): Promise<number>;
}

/** `code` is a Win32 error code, or an HRESULT. */
export class Win32Error extends Error {
  readonly code: number;

  constructor(call: string, code: number) {
    super(`${call} failed with ${code < 0 ? `0x${(code >>> 0).toString(16)}` : `error ${code}`}`);
    this.code = code;
  }
}

let shared: Win32 | undefined;

/** The types are declared on any system; the functions exist only on Windows. @throws if koffi does not load */
export function loadWin32(): Win32 {
  if (shared !== undefined) return shared;
  const koffi = loadKoffi();
  for (const [type, names] of Object.entries(TYPES)) for (const name of names) koffi.alias(name, type);
  for (const [name, members] of Object.entries(STRUCTS)) koffi.struct(name, members);
  const bound = new Map<string, ReturnType<ReturnType<Koffi['load']>['func']>>();

  function bind(name: FunctionName): NonNullable<ReturnType<typeof bound.get>> {
    let found = bound.get(name);
    if (found !== undefined) return found;
    const [library, functions] = Object.entries(FUNCTIONS).find(([, each]) => name in each) ?? [];
    const [result, parameters] = (functions as Record<FunctionName, readonly [string, string]>)[name];
    // Wine's system calls read six arguments, and crash at the end of koffi's stack if there are fewer. Windows ignores further ones.
    const zeros = library === 'ntdll' || library === 'user32' ? [0, 0, 0, 0, 0, 0] : [];
    const types = [...(parameters === 'void' ? [] : [parameters]), ...zeros.map(() => 'int')];
    const func = koffi.load(`${library}.dll`).func(`${result} ${name}(${types.join()})`);
    found = zeros.length === 0 ? func : (((...args: unknown[]) => func(...args, ...zeros)) as typeof func);
    bound.set(name, found);
    return found;
  }

  // Binding `GetLastError` only after a failed call would replace that call's error.
  if (process.platform === 'win32') bind('GetLastError');
  shared = {
    koffi,
    call: (name, ...args) => bind(name)(...args),
    open: (name, ...args) => bind(name)(...args),
    callAsync: (name, ...args) =>
      new Promise((resolve, reject) =>
        bind(name).async(...args, (error: unknown, result: number) => (error ? reject(error) : resolve(result))),
      ),
  };
  return shared;
}

/** For a function that returns zero when it fails. @throws Win32Error */
export function mustCall(win32: Win32, name: FunctionName, ...args: unknown[]): void {
  if (win32.call(name, ...args) === 0) throw new Win32Error(name, win32.call('GetLastError'));
}

/** For a function that returns a handle, or null or INVALID_HANDLE_VALUE when it fails. @throws Win32Error */
export function mustOpen(win32: Win32, name: FunctionName, ...args: unknown[]): bigint {
  const handle = win32.open(name, ...args);
  if (handle === null || handle === INVALID_HANDLE_VALUE) throw new Win32Error(name, win32.call('GetLastError'));
  return handle;
}

/** The bytes of a structure. Members that are left out are zero. */
export function encodeStruct({ koffi }: Win32, name: StructName, members: object): Buffer {
  const bytes = Buffer.alloc(koffi.sizeof(name));
  koffi.encode(bytes, name, members);
  return bytes;
}

/** A string that the called function may write to. */
export function wideString(text: string): Buffer {
  return Buffer.from(`${text}\0`, 'utf16le');
}

/** A copy outside the JavaScript heap, for a pointer that Windows keeps. It is never freed. */
export function nativeCopy({ koffi }: Win32, bytes: Buffer): bigint {
  const copy = koffi.alloc('uint8_t', bytes.length) as bigint;
  koffi.encode(copy, 'uint8_t', [...bytes], bytes.length);
  return copy;
}

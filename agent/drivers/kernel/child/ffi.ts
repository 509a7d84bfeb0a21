import type { LibraryHandle } from 'koffi';

import { loadKoffi } from '#runtime/os/koffi.ts';

import { KernelError, type KernelErrorCode, messageOf, NotInstalled } from './kernel-error.ts';

/** Helpers for the back ends that call native libraries. */

export const koffi = loadKoffi();

/** The stack size for native calls. It is large because compilers recurse deeply, and must be set before a library is loaded. */
const STACK_BYTES = 16 * 1024 * 1024;
koffi.config({ ...koffi.config(), sync_stack_size: STACK_BYTES, async_stack_size: STACK_BYTES });

/** A pointer that is not null. */
export type Handle = bigint;
/** The argument for an `_Out_` parameter. */
export type Out<T> = [T];

/** Native code crashes on a null handle, so every handle passes this check. */
export function checked(handle: Handle | null, code: KernelErrorCode, what: string): Handle {
  if (handle === null || handle === 0n) throw new KernelError(code, what);
  return handle;
}

/** Loads the first library of these names that the system finds. */
export function loadLibrary(what: string, names: readonly string[]): LibraryHandle {
  const errors: string[] = [];
  for (const name of names) {
    try {
      return koffi.load(name);
    } catch (error) {
      errors.push(messageOf(error));
    }
  }
  throw new NotInstalled('KERNEL_UNAVAILABLE', `${what} is not installed: tried ${names.join(', ')} (${errors[0]})`);
}

/** The text before the first NUL. */
export function textOf(bytes: Buffer): string {
  const end = bytes.indexOf(0);
  return bytes.toString('utf8', 0, end < 0 ? bytes.length : end);
}

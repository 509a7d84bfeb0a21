import { encodeStruct, type Pointer, type Win32 } from '#runtime/os/windows/win32.ts';

/**
 * Windows itself has no file descriptors. The C runtime, which Node and Python use, takes them from a block in a process's STARTUPINFO:
 * their number in 32 bits, a byte of flags for each, and then a handle for each.
 */

export interface Descriptor {
  readonly flags: number;
  readonly handle: bigint;
}

const COUNT_BYTES = 4;
const HANDLE_BYTES = 8;

export function encodeDescriptors(descriptors: readonly Descriptor[]): Buffer {
  const block = Buffer.alloc(COUNT_BYTES + descriptors.length * (1 + HANDLE_BYTES));
  block.writeUInt32LE(descriptors.length);
  for (const [n, { flags, handle }] of descriptors.entries()) {
    block.writeUInt8(flags, COUNT_BYTES + n);
    block.writeBigUInt64LE(handle, COUNT_BYTES + descriptors.length + n * HANDLE_BYTES);
  }
  return block;
}

/** The descriptors that this process was started with, by their numbers. */
export function inheritedDescriptors(win32: Win32): Descriptor[] {
  const { koffi } = win32;
  const startup = encodeStruct(win32, 'STARTUPINFOW', {});
  win32.call('GetStartupInfoW', startup);
  const { cbReserved2: size, lpReserved2: address } = koffi.decode(startup, 'STARTUPINFOW') as {
    cbReserved2: number;
    lpReserved2: Pointer;
  };
  if (address === null || size < COUNT_BYTES) return [];
  const block = Buffer.from(koffi.decode(address, 'uint8_t', size) as Uint8Array);
  const count = block.readUInt32LE();
  return Array.from({ length: count }, (_, n) => ({
    flags: block.readUInt8(COUNT_BYTES + n),
    handle: block.readBigUInt64LE(COUNT_BYTES + count + n * HANDLE_BYTES),
  }));
}

import { readSync, writeSync } from 'node:fs';

import { type KernelDevice, TRANSFER_BYTES } from './device.ts';

/** Moves buffers between files and a GPU, in parts of bounded size. */

export interface SizedBuffer<B> {
  readonly handle: B;
  /** The size that the job states. The buffer itself has `paddedSize(bytes)`. */
  readonly bytes: number;
}

/** WebGPU takes only whole words, and no empty buffer. */
export function paddedSize(bytes: number): number {
  return Math.max(4, Math.ceil(bytes / 4) * 4);
}

/** Fills the buffer from the file's current position. What the file lacks is zero. `seen` receives each part. */
export async function upload<B>(
  device: KernelDevice<B>,
  { handle, bytes }: SizedBuffer<B>,
  file: number,
  seen?: (part: Uint8Array) => void,
): Promise<void> {
  for (const [offset, part] of partsOf(bytes)) {
    const wanted = part.subarray(0, bytes - offset);
    part.fill(0, readAll(file, wanted));
    seen?.(wanted);
    await device.write(handle, offset, part);
  }
}

/** Writes the buffer at the file's current position. */
export async function download<B>(
  device: KernelDevice<B>,
  { handle, bytes }: SizedBuffer<B>,
  file: number,
  seen?: (part: Uint8Array) => void,
): Promise<void> {
  for (const [offset, part] of partsOf(bytes)) {
    await device.read(handle, offset, part);
    const wanted = part.subarray(0, bytes - offset);
    seen?.(wanted);
    writeAll(file, wanted);
  }
}

/** Yields the parts in which a buffer is transferred. They share one array, so each is valid only until the next. */
function* partsOf(bytes: number): Generator<readonly [offset: number, part: Uint8Array]> {
  const size = paddedSize(bytes);
  const memory = new Uint8Array(Math.min(TRANSFER_BYTES, size));
  for (let offset = 0; offset < size; offset += memory.length) yield [offset, memory.subarray(0, size - offset)];
}

/** Returns the number of bytes read, which is less than asked for only at the end of the file. */
export function readAll(file: number, into: Uint8Array): number {
  let filled = 0;
  while (filled < into.length) {
    const length = readSync(file, into, filled, into.length - filled, null);
    if (length === 0) break;
    filled += length;
  }
  return filled;
}

export function writeAll(file: number, bytes: Uint8Array): void {
  for (let written = 0; written < bytes.length;) written += writeSync(file, bytes, written);
}

import { createHash } from 'node:crypto';
import { closeSync, constants, openSync, readSync } from 'node:fs';

/** Synchronous reads, which take a fraction of the time for the many small files of an environment. They follow no link. */

export const CHUNK_BYTES = 256 * 1024;
const hashBuffer = Buffer.allocUnsafe(CHUNK_BYTES);

/** Every chunk is a part of `buffer`, and is valid until the next one is read. */
export function* chunksOf(file: string, buffer: Buffer): Generator<Uint8Array> {
  const descriptor = openSync(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    for (let size = readSync(descriptor, buffer); size > 0; size = readSync(descriptor, buffer)) yield buffer.subarray(0, size);
  } finally {
    closeSync(descriptor);
  }
}

export function sha256Of(file: string): string {
  const hash = createHash('sha256');
  for (const chunk of chunksOf(file, hashBuffer)) hash.update(chunk);
  return hash.digest('hex');
}

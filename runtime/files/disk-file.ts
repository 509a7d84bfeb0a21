import { createReadStream } from 'node:fs';

import { GridError } from '../errors.ts';

export interface DiskFile {
  readonly size: number;
  /** Yields the bytes from `start` up to `end`, which is excluded. @throws GridError CONFLICT when the file has become shorter */
  read(start: number, end: number): AsyncIterable<Uint8Array>;
}

/** A file of known size that is read in ranges. It is open only while a range is being read. */
export function diskFile(path: string, size: number): DiskFile {
  return {
    size,
    async *read(start, end) {
      if (start >= end) return;
      const stream = createReadStream(path, { start, end: end - 1, highWaterMark: 1024 * 1024 });
      yield* stream as AsyncIterable<Uint8Array>;
      if (stream.bytesRead < end - start) {
        throw new GridError('CONFLICT', `${path} became shorter while it was read`, { fix: 'try again when nothing writes to the file' });
      }
    },
  };
}

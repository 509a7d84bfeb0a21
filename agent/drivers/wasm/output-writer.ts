import { createWriteStream, type WriteStream } from 'node:fs';
import type { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';

const BUFFER_BYTES = 1024 * 1024;

export interface OutputWriter {
  write(bytes: Uint8Array): void;
  /** Resolves when all bytes are written or writing has failed. `source` is flowing again afterwards. */
  close(): Promise<void>;
}

/**
 * Writes an attempt's output to an existing file, and pauses `source` while the disk is slower than the module.
 *
 * @param failed called once if the file cannot be written
 */
export function createOutputWriter(path: string, source: Readable | null, failed: (error: Error) => void): OutputWriter {
  let file: WriteStream | undefined;
  return {
    write(bytes) {
      file ??= createWriteStream(path, { flags: 'r+', highWaterMark: BUFFER_BYTES })
        .on('drain', () => source?.resume())
        .on('error', failed)
        .on('close', () => source?.resume());
      if (!file.destroyed && !file.write(bytes)) source?.pause();
    },
    async close() {
      // The listener above reports an error.
      if (file !== undefined) await finished(file.end()).catch(() => undefined);
    },
  };
}

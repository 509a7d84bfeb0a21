import { constants } from 'node:fs';
import { type FileHandle, open, stat } from 'node:fs/promises';
import { join } from 'node:path';

import { nullIfMissing } from '#runtime/os/missing-file.ts';

import { hashStream } from './stream-hash.ts';
import { boundsOf, checkedName } from './validation.ts';
import type { ObjectReader } from './objects.ts';

/** The default of 64 KiB takes three times as long for a large object. */
const READ_BYTES = 1024 * 1024;

/** The path of an object in a disk store's folder. */
export function objectFile(folder: string, sha256: string): string {
  const name = checkedName(sha256);
  return join(folder, 'sha256', name.slice(0, 2), name.slice(2));
}

/** Where the damaged copy of an object is kept. */
export function quarantineFile(folder: string, sha256: string): string {
  return join(folder, 'damaged', checkedName(sha256));
}

/** Reads the folder of a disk store, also while another process has it open. */
export function diskReader(folder: string): ObjectReader {
  return {
    isQuarantined: async (sha256) => (await stat(quarantineFile(folder, sha256)).catch(nullIfMissing)) !== null,

    async open(sha256, range) {
      const file = await openToRead(objectFile(folder, sha256));
      if (file === null) return null;
      try {
        const { size } = await file.stat();
        const bounds = range === undefined ? {} : boundsOf(range, size);
        return { size, stream: file.createReadStream({ ...bounds, highWaterMark: Math.min(size + 1, READ_BYTES) }) };
      } catch (error) {
        await file.close();
        throw error;
      }
    },

    async head(sha256) {
      const found = await stat(objectFile(folder, sha256)).catch(nullIfMissing);
      return found && { sha256, size: found.size };
    },
  };
}

/** Returns null if the file does not exist or has another size. */
export async function readExactly(path: string, size: number): Promise<Uint8Array | null> {
  await using file = await openToRead(path);
  const read = await file?.read(Buffer.allocUnsafe(size + 1), 0, size + 1, 0);
  return read?.bytesRead === size ? read.buffer.subarray(0, size) : null;
}

/** Returns null if the file does not exist. */
async function openToRead(path: string): Promise<FileHandle | null> {
  return open(path, constants.O_RDONLY).catch(nullIfMissing);
}

export async function hasHash(path: string, sha256: string): Promise<boolean> {
  const file = await openToRead(path);
  return file !== null && (await hashStream(file.createReadStream())).sha256 === sha256;
}

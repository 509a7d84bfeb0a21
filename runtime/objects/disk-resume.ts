import { randomUUID } from 'node:crypto';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';

import { GridError } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { isMissing, nullIfMissing } from '#runtime/os/missing-file.ts';

import type { ObjectRef, ResumedUpload, UploadPart } from './objects.ts';
import { stagingArea } from './staging.ts';
import { checkedName, isMismatch } from './validation.ts';

/**
 * Each try of an upload writes a new file, and reads the longest that an earlier try has left. Appending to that one would be faster, but a
 * request that still has it open could then change the object after its hash was checked.
 */

export interface PartialFiles {
  readonly folder: string;
  readonly hasRoom: (bytes: number) => Promise<boolean>;
  /** Writes and verifies the object in a new file, and moves that into the store. */
  readonly storeThrough: (file: string, source: AsyncIterable<Uint8Array>, ref: ObjectRef) => Promise<void>;
}

const sizeOf = async (file: string): Promise<number> => (await stat(file).catch(nullIfMissing))?.size ?? 0;

export async function resumeOnDisk({ folder, hasRoom, storeThrough }: PartialFiles, owner: string, ref: ObjectRef): Promise<ResumedUpload> {
  const prefix = `${stagingArea(owner)}-${checkedName(ref.sha256)}-`;
  const leftovers = async (): Promise<string[]> =>
    (await readdir(folder)).flatMap((name) => (name.startsWith(prefix) ? join(folder, name) : []));
  async function discard(): Promise<void> {
    for (const file of await leftovers()) await rm(file, { force: true });
  }

  // The files of earlier tries may occupy the space that this try needs.
  if (!(await hasRoom(ref.size))) await discard();
  const own = join(folder, prefix + randomUUID());
  let longest = { file: own, size: 0 };
  for (const file of await leftovers()) {
    const size = await sizeOf(file);
    if (size > longest.size) longest = { file, size };
  }
  return {
    has: (_start, end) => end <= longest.size,
    read: (start, end) => diskFile(longest.file, longest.size).read(start, end),
    async put(parts) {
      try {
        await storeThrough(own, bytesOf(parts), ref);
      } catch (error) {
        const keepsOwn = !isMismatch(error) && (await sizeOf(own)) > longest.size;
        if (!keepsOwn) await rm(own, { force: true });
        // A file that has grown belongs to a try that still runs.
        else if ((await sizeOf(longest.file)) === longest.size) await rm(longest.file, { force: true });
        if (!isMissing(error)) throw error;
        throw new GridError('UNREACHABLE', 'another upload of the same object has replaced this one', { fix: 'try again', cause: error });
      }
      await discard();
    },
  };
}

async function* bytesOf(parts: AsyncIterable<UploadPart>): AsyncGenerator<Uint8Array> {
  for await (const { bytes } of parts) yield bytes;
}

import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs';
import { link, open, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';

import { GridError } from '#runtime/errors.ts';
import { writeChunks } from '#runtime/files/write-chunks.ts';
import { FREE_SPACE_FIX, lacksOnlyInodes, measureDisk } from '#runtime/os/disk-space.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';
import { syncFolder } from '#runtime/os/sync-folder.ts';

import { StreamHash } from './stream-hash.ts';
import { hasHash, objectFile } from './disk-reader.ts';
import type { PartialFiles } from './disk-resume.ts';
import { totalSize } from '../chunks/object-batch.ts';
import { checkExpectation, checkHashes, checkReceived, tooLarge } from './validation.ts';
import type { HeldObject, ObjectRef, Objects } from './objects.ts';

/** An upload checks the free space again after this many bytes, because other writers fill the disk too. */
const SPACE_CHECK_BYTES = 64 * 1024 ** 2;

const MAX_PARALLEL_FILES = 8;
/** A client could notice the time that reading or deleting a larger file takes. */
const LARGE_BYTES = 1024 ** 2;

interface WriterOptions {
  readonly folder: string;
  /** The folder of temporary files. */
  readonly uploads: string;
  readonly stagedFileOf: (area: string, sha256: string) => string;
  readonly maxSize: number;
  readonly hasRoom: (bytes: number) => Promise<boolean>;
  readonly onDefect: (error: unknown) => void;
}

/** Each write is verified and durable when it resolves. */
interface DiskWriter extends Pick<PartialFiles, 'storeThrough'> {
  /** With `area`, the object is only staged. */
  readonly store: (
    source: AsyncIterable<Uint8Array> | Uint8Array,
    expected?: Partial<ObjectRef>,
    area?: string,
  ) => Promise<{ ref: ObjectRef; existed: boolean }>;
  readonly putAll: Objects['putAll'];
  readonly promote: (area: string, hashes: readonly string[]) => Promise<void>;
}

/** Writes objects into the folder of a disk store, which disk-objects.ts describes. */
export function diskWriter({ folder, uploads, stagedFileOf, maxSize, hasRoom, onDefect }: WriterOptions): DiskWriter {
  const fileOf = (sha256: string): string => objectFile(folder, sha256);
  const folderOf = (sha256: string): string => dirname(fileOf(sha256));

  /** @throws GridError UNREACHABLE if writing this many bytes would use up the reserve */
  async function checkFreeSpace(bytes: number): Promise<void> {
    if (!(await hasRoom(bytes))) throw await noSpace(folder);
  }

  /** Moves a file into the store. A large copy that it replaces is freed in the background. */
  async function replace(from: string, sha256: string): Promise<void> {
    const file = fileOf(sha256);
    const old = ((await stat(file).catch(nullIfMissing))?.size ?? 0) > LARGE_BYTES ? join(uploads, randomUUID()) : null;
    if (old !== null) await link(file, old).catch(nullIfMissing);
    try {
      await rename(from, file);
    } finally {
      if (old !== null) rm(old, { force: true }).catch(onDefect);
    }
  }

  async function storeThrough(file: string, source: AsyncIterable<Uint8Array>, ref: ObjectRef): Promise<void> {
    checkExpectation(ref, maxSize);
    try {
      await checkFreeSpace(ref.size);
      await writeSynced(file, source, { expected: ref, limit: ref.size, checkFreeSpace, freesChunks: true });
      await replace(file, ref.sha256);
      await syncFolder(folderOf(ref.sha256));
    } catch (error) {
      throw await asDiskFullError(error, folder);
    }
  }

  async function store(
    source: AsyncIterable<Uint8Array> | Uint8Array,
    expected: Partial<ObjectRef> = {},
    area?: string,
  ): Promise<{ ref: ObjectRef; existed: boolean }> {
    checkExpectation(expected, maxSize);
    const temporary = join(uploads, randomUUID());
    try {
      const ref = await writeSynced(temporary, source, { expected, limit: Math.min(expected.size ?? maxSize, maxSize), checkFreeSpace });
      if (area !== undefined) {
        await rename(temporary, stagedFileOf(area, ref.sha256));
        await syncFolder(dirname(stagedFileOf(area, ref.sha256)));
        return { ref, existed: false };
      }
      const file = fileOf(ref.sha256);
      const existed = !(await linkOnce(temporary, file));
      if (existed && (ref.size > LARGE_BYTES || !(await hasHash(file, ref.sha256)))) await replace(temporary, ref.sha256);
      // Sync even if the object existed, because the earlier upload may not have synced yet.
      await syncFolder(folderOf(ref.sha256));
      return { ref, existed };
    } catch (error) {
      throw await asDiskFullError(error, folder);
    } finally {
      await rm(temporary, { force: true });
    }
  }

  /** The files are flushed concurrently, and then their folders, so that they share the commits of the file system's journal. */
  async function putAll(all: readonly HeldObject[]): Promise<void> {
    const refs = all.map(({ ref }) => ref);
    for (const ref of refs) checkExpectation(ref, maxSize);
    await Promise.all([checkHashes(all), checkFreeSpace(totalSize(refs))]);
    await mapBounded(all, MAX_PARALLEL_FILES, async ({ ref, bytes }) => {
      const temporary = join(uploads, randomUUID());
      try {
        await promisify(writeFile)(temporary, bytes, { flag: 'wx', mode: 0o600, flush: true });
        await (ref.size > LARGE_BYTES ? replace(temporary, ref.sha256) : rename(temporary, fileOf(ref.sha256)));
      } catch (error) {
        await rm(temporary, { force: true });
        throw await asDiskFullError(error, folder);
      }
    });
    await syncFoldersOf(refs.map(({ sha256 }) => sha256));
  }

  async function syncFoldersOf(hashes: readonly string[]): Promise<void> {
    await mapBounded([...new Set(hashes.map(folderOf))], MAX_PARALLEL_FILES, syncFolder);
  }

  async function promote(area: string, hashes: readonly string[]): Promise<void> {
    await mapBounded(hashes, MAX_PARALLEL_FILES, (sha256) => replace(stagedFileOf(area, sha256), sha256).catch(nullIfMissing));
    await syncFoldersOf(hashes);
  }

  return { store, storeThrough, putAll, promote };
}

interface WriteChecks {
  readonly expected: Partial<ObjectRef>;
  readonly limit: number;
  readonly checkFreeSpace: (bytes: number) => Promise<void>;
  readonly freesChunks?: boolean;
}

/** Streams into a new file, which is synced to disk when this returns. */
async function writeSynced(
  path: string,
  source: AsyncIterable<Uint8Array> | Uint8Array,
  { expected, limit, checkFreeSpace, freesChunks = false }: WriteChecks,
): Promise<ObjectRef> {
  using hash = new StreamHash();
  let size = 0;
  async function* checked(): AsyncGenerator<Uint8Array> {
    let nextCheckAt = 0;
    for await (const chunk of source instanceof Uint8Array ? [source] : source) {
      size += chunk.length;
      if (size > limit) throw tooLarge(limit);
      if (size > nextCheckAt) {
        await checkFreeSpace(Math.max(expected.size ?? 0, size) - (size - chunk.length));
        nextCheckAt = size + SPACE_CHECK_BYTES;
      }
      await hash.update(chunk);
      yield chunk;
    }
  }
  const file = await open(path, 'wx', 0o600);
  try {
    await writeChunks(file, checked(), { flushesEarly: true, freesChunks });
    const ref = { sha256: await hash.digest(), size };
    checkReceived(ref, expected);
    await file.sync();
    return ref;
  } finally {
    await file.close();
  }
}

/** Returns false if the name already existed. */
async function linkOnce(from: string, to: string): Promise<boolean> {
  try {
    await link(from, to);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
}

/** Reports a full disk as an expected failure instead of an internal error. */
async function asDiskFullError(error: unknown, folder: string): Promise<unknown> {
  const { code } = error as NodeJS.ErrnoException;
  if (code !== 'ENOSPC' && code !== 'EDQUOT') return error;
  return noSpace(folder, error);
}

async function noSpace(folder: string, cause?: unknown): Promise<GridError> {
  const lacking = (await measureDisk(folder).then(lacksOnlyInodes, () => false)) ? 'inodes (one for each file)' : 'space';
  return new GridError('UNREACHABLE', `disk full: the object store in ${folder} has no ${lacking} left`, {
    fix: FREE_SPACE_FIX,
    cause,
  });
}

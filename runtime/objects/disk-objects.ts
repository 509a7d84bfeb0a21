import { mkdir, readdir, rm, stat } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { dirname, join } from 'node:path';

import { diskOf, isShort, lacksInodes, objectReserve } from '#runtime/os/disk-space.ts';
import { isMissing, nullIfMissing } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';
import { syncFolder } from '#runtime/os/sync-folder.ts';

import { diskWriter } from './disk-writer.ts';
import { hashStream } from './stream-hash.ts';
import { diskReader, hasHash, objectFile, quarantineFile, readExactly } from './disk-reader.ts';
import { resumeOnDisk } from './disk-resume.ts';
import { checkedName } from './validation.ts';
import { createObjectHandler, type MayRead } from './object-handler.ts';
import { isSha256, type Objects } from './objects.ts';
import { createUrlSigner, signedRequests, type UrlSignerOptions } from './signed-url.ts';
import { stagingArea, stagingPrefix } from './staging.ts';

/**
 * The object store on a local disk, for a grid without S3. Several coordinators may share the folder.
 *
 *   tmp/<random>              an upload in progress; one that has stopped growing belongs to a dead process
 *   staged/<area>-<sha256>    a tenant's complete upload, until the tenant refers to it; <area> is a hash of the tenant's name
 *   partial/<area>-<sha256>-<random>   the start of a chunked upload, which a later try continues
 *   damaged/<sha256>          a copy that failed its hash check
 *   sha256/<2 digits>/<62>    a stored object, in one of 256 folders that are created up front
 *
 * An upload is hashed while it streams into `tmp`, then synced, then linked to its name. Unlike `rename`, `link` fails if the name exists,
 * so one of several concurrent uploads is kept and no reader sees a partial object. A small copy is overwritten only if it is damaged,
 * and a large one always: checking it would tell the uploader, by the time it takes, that somebody had stored it. The folder is synced
 * before the upload is confirmed.
 */

export interface DiskObjectsOptions extends UrlSignerOptions {
  /** Created if it is missing. The file system must support hard links. */
  readonly folder: string;
  /** Receives internal errors, such as an unreadable disk. Clients see only INTERNAL. */
  readonly onDefect: (error: unknown) => void;
  /** The maximum size of an object in bytes. Default: 4 GiB. */
  readonly maxSize?: number;
  /**
   * The bytes to leave free on the disk, because the database may share it and stops when it is full. Default: 1 GiB, or 2% of a smaller
   * disk, but at least 32 MiB.
   */
  readonly reserveBytes?: number;
}

export interface DiskObjects extends Objects {
  /** Serves the signed URLs (`/objects/...`): PUT, GET with ranges, and HEAD. Responds to every request and never rejects. */
  handle(request: IncomingMessage, response: ServerResponse, mayRead?: MayRead): Promise<void>;
}

const FOUR_GIB = 4 * 1024 ** 3;
/** A temporary file that is unchanged for this long is abandoned, because no request waits as long for its body. */
const ABANDONED_MS = 3_600_000;
const IDLE_UPLOAD_MS = 600_000;

/** Opens the folder, creates missing subfolders and removes the remains of interrupted uploads. */
export async function openDiskObjects({
  folder,
  secret,
  baseUrl,
  clock,
  onDefect,
  maxSize = FOUR_GIB,
  reserveBytes,
}: DiskObjectsOptions): Promise<DiskObjects> {
  const signer = createUrlSigner({ secret, baseUrl, clock });
  const uploads = join(folder, 'tmp');
  const stored = join(folder, 'sha256');
  const staged = join(folder, 'staged');
  const partial = join(folder, 'partial');
  for (const path of [staged, partial]) await mkdir(path, { recursive: true, mode: 0o700 });
  await prepare(folder, uploads, stored);

  const fileOf = (sha256: string): string => objectFile(folder, sha256);
  const folderOf = (sha256: string): string => dirname(fileOf(sha256));
  const stagedFileOf = (area: string, sha256: string): string => join(staged, `${area}-${checkedName(sha256)}`);

  const room = diskRoom(uploads, { clock, reserveBytes });

  const { store, storeThrough, putAll, promote } = diskWriter({ folder, uploads, stagedFileOf, maxSize, hasRoom: room.hasRoom, onDefect });

  const objects: Objects = {
    ...diskReader(folder),
    putAll,
    refOf: hashStream,
    read: async ({ sha256, size }) => readExactly(fileOf(sha256), size),
    put: async (source, expected) => (await store(source instanceof Uint8Array ? source : copied(source), expected)).ref,
    receive: store,
    resume: (owner, ref) => resumeOnDisk({ folder: partial, hasRoom: room.hasRoom, storeThrough }, owner, ref),

    verify: async (sha256) => hasHash(fileOf(sha256), sha256),

    async quarantine(sha256) {
      const target = quarantineFile(folder, sha256);
      await mkdir(dirname(target), { recursive: true, mode: 0o700 });
      await rename(fileOf(sha256), target).catch(nullIfMissing);
    },

    async delete(sha256) {
      await rm(quarantineFile(folder, sha256), { force: true });
      try {
        await rm(fileOf(sha256));
      } catch (error) {
        if (isMissing(error)) return false;
        throw error;
      }
      await syncFolder(folderOf(sha256));
      return true;
    },

    async *list() {
      // Desktops and network drives leave their own files in any folder.
      for (const prefix of (await readdir(stored)).filter((name) => /^[0-9a-f]{2}$/.test(name))) {
        for (const rest of await readdir(join(stored, prefix))) {
          const ref = isSha256(prefix + rest) ? await objects.head(prefix + rest) : null;
          if (ref !== null) yield ref;
        }
      }
    },

    ...room,
    endUploads: async (before, unfinishedBefore = before) =>
      (await removeOlder(uploads, before)) + (await removeOlder(staged, before)) + (await removeOlder(partial, unfinishedBefore)),

    async discardIdleUploads(tenant) {
      const prefix = stagingPrefix(tenant);
      const files: string[] = [];
      for (const place of [staged, partial])
        for (const name of await readdir(place)) if (name.startsWith(prefix)) files.push(join(place, name));
      for (const file of files) if (((await stat(file).catch(nullIfMissing))?.mtimeMs ?? 0) > clock.wall() - IDLE_UPLOAD_MS) return;
      for (const file of files) await rm(file, { force: true });
    },

    async headStaged(tenant, sha256) {
      const found = await stat(stagedFileOf(stagingArea(tenant), sha256)).catch(nullIfMissing);
      return found === null ? null : { sha256, size: found.size };
    },

    promoteStaged: async (tenant, hashes) => promote(stagingArea(tenant), hashes),

    ...signedRequests(signer),
  };

  await removeOlder(uploads, clock.wall() - ABANDONED_MS);
  return { ...objects, handle: createObjectHandler({ objects, store, signer, onDefect }) };
}

/** Returns the number of files that were removed. */
async function removeOlder(folder: string, before: number): Promise<number> {
  let removed = 0;
  for (const name of await readdir(folder)) {
    const file = join(folder, name);
    const found = await stat(file).catch(nullIfMissing);
    if (found === null || found.mtimeMs >= before) continue;
    await rm(file, { force: true, recursive: true });
    removed += 1;
  }
  return removed;
}

/** Creates all folders up front, so that no upload has to sync a folder's parent. */
async function prepare(folder: string, uploads: string, stored: string): Promise<void> {
  await mkdir(uploads, { recursive: true, mode: 0o700 });
  await mkdir(stored, { recursive: true, mode: 0o700 });
  const present = new Set(await readdir(stored));
  for (let i = 0; i < 256; i++) {
    const name = i.toString(16).padStart(2, '0');
    if (!present.has(name)) await mkdir(join(stored, name), { mode: 0o700 });
  }
  for (const path of [stored, folder]) await syncFolder(path);
}

/** The source of `put` may reuse its buffer. */
async function* copied(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const chunk of source) yield Buffer.from(chunk);
}

/** For this long after an object was refused, the store counts as short of space unless that object would now fit. */
const REFUSED_MS = 3_600_000;

/** What the disk of this folder can still take. */
function diskRoom(
  folder: string,
  { clock, reserveBytes }: Readonly<{ clock: DiskObjectsOptions['clock']; reserveBytes: number | undefined }>,
) {
  /** The last object that did not fit. */
  let refused = { bytes: 0, at: 0 };
  return {
    hasRoom: async (bytes: number): Promise<boolean> => {
      const disk = await diskOf(folder);
      const fits = disk.free - bytes >= (reserveBytes ?? objectReserve(disk.total)) && !lacksInodes(disk);
      if (!fits && bytes < disk.total) refused = { bytes, at: clock.wall() };
      return fits;
    },
    capacity: (): Promise<number> => diskOf(folder).then(({ total }) => total - objectReserve(total)),
    async isShort(): Promise<boolean> {
      const disk = await diskOf(folder);
      return isShort(disk) || (clock.wall() - refused.at < REFUSED_MS && disk.free - refused.bytes < objectReserve(disk.total));
    },
  };
}

import { open, readdir, rm, stat, utimes } from 'node:fs/promises';
import path from 'node:path';

import type { Body } from '#contract/primitives.ts';
import { rename } from '#runtime/os/rename.ts';
import { sharedResult } from '#agent/bulk/paced.ts';

import type { SharedCache } from './caches.ts';
import { evictUntilFits } from './evict.ts';
import { appendObject, hashFile } from './fetch-object.ts';
import type { Transfer } from './transfer.ts';

export interface ObjectCache {
  readonly folder: string;
  /** Wall clock, ms. */
  readonly now: () => number;
  /** The total size limit of the cached files. */
  readonly maxBytes?: number;
}

const MAX_BYTES = 1024 ** 3;
/** A file that was used this recently is not evicted, because its attempt may not have opened it yet. */
const HELD_MS = 600_000;
/** In the names of the files of build-cache.ts. They only save time, so they are never held. */
export const OF_BUILD = '.build-';
/** For this long, attempts share one hash of a file whose size and times stay the same. */
const SHARED_CHECK_MS = 1_000;

/** The recent checks, by path. `version` is null if the file was missing or damaged. */
const checks = new Map<string, { readonly at: number; readonly version: Promise<string | null> }>();

/**
 * The path of a verified copy in the cache. A cached file is hashed again before use, in case it was corrupted or edited. The least
 * recently used files are evicted.
 */
export async function cachedObject(body: Body, cache: ObjectCache, transfer: Transfer): Promise<string> {
  const file = path.join(cache.folder, body.sha256);
  const now = new Date(cache.now());
  if (await isIntact(file, body.sha256, now, transfer)) return file;
  await makeRoom(body.size, cache);
  // Two attempts may fetch the same module at once: each writes its own file, the last rename wins with equal bytes.
  const temporary = `${file}.${process.hrtime.bigint()}`;
  const handle = await open(temporary, 'wx', 0o600);
  try {
    await appendObject(body, handle, transfer);
  } catch (error) {
    await handle.close();
    await rm(temporary, { force: true });
    throw error;
  }
  await handle.close();
  await utimes(temporary, now, now);
  await rename(temporary, file);
  return file;
}

export async function isIntact(file: string, sha256: string, now: Date, transfer: Transfer): Promise<boolean> {
  using _need = transfer.pace?.bulk.need(transfer.pace, file);
  for (const [known, { at }] of checks) if (Math.abs(now.getTime() - at) >= SHARED_CHECK_MS) checks.delete(known);
  const shared = checks.get(file);
  const checked = shared === undefined ? null : await sharedResult(shared.version, transfer.signal);
  if (checked !== null && checked === (await versionOf(file).catch(() => null))) return true;
  const version = verifiedVersion(file, sha256, now, transfer);
  checks.set(file, { at: now.getTime(), version });
  return (await version) !== null;
}

/** Deletes a damaged file. */
async function verifiedVersion(file: string, sha256: string, now: Date, transfer: Transfer): Promise<string | null> {
  // Touch the file first, so that it is not evicted meanwhile. This fails if it does not exist.
  const version = await utimes(file, now, now)
    .then(() => versionOf(file))
    .catch(() => null);
  if (version === null || (await hashFile(file, transfer)) === sha256) return version;
  await rm(file, { force: true });
  return null;
}

async function versionOf(file: string): Promise<string> {
  const { ino, size, mtimeMs, ctimeMs } = await stat(file);
  return `${ino}:${size}:${mtimeMs}:${ctimeMs}`;
}

interface CachedFile {
  readonly file: string;
  readonly size: number;
  readonly usedAt: number;
}

/** Includes partial files from a crashed process. */
async function filesIn(folder: string): Promise<CachedFile[]> {
  const files: CachedFile[] = [];
  for (const name of await readdir(folder)) {
    const file = path.join(folder, name);
    // Another attempt may remove it at the same time.
    const found = await stat(file).catch(() => null);
    if (found !== null) files.push({ file, size: found.size, usedAt: found.mtimeMs });
  }
  return files;
}

/** The clock may have been set back in the meantime. */
const isHeld = ({ file, usedAt }: CachedFile, now: number): boolean =>
  !path.extname(file).startsWith(OF_BUILD) && Math.abs(now - usedAt) < HELD_MS;

/** Returns false if another attempt has started to use the file since it was listed. */
async function removeUnused({ file, usedAt }: CachedFile): Promise<boolean> {
  if ((await stat(file).catch(() => null))?.mtimeMs !== usedAt) return false;
  await rm(file, { force: true });
  return true;
}

export async function makeRoom(bytes: number, { folder, now, maxBytes = MAX_BYTES }: ObjectCache): Promise<void> {
  const files = await filesIn(folder);
  let taken = files.reduce((sum, { size }) => sum + size, bytes);
  // One very large file goes first, instead of all the others.
  const ranked = files.map((file) => ({ file, usedAt: file.size > MAX_BYTES / 4 ? 0 : file.usedAt }));
  await evictUntilFits({
    idle: () => ranked.filter(({ file }) => !isHeld(file, now())),
    fits: () => taken <= maxBytes,
    async evict({ file }) {
      if (await removeUnused(file)) taken -= file.size;
    },
  });
}

/** @param hasAttempts without attempts, even a file that was just used may go */
export function sharedObjects({ folder, now }: ObjectCache, hasAttempts: () => Promise<boolean>): SharedCache {
  const evict = async (file: CachedFile): Promise<void> => {
    if (!isHeld(file, now()) || !(await hasAttempts())) await removeUnused(file);
  };
  return {
    bytes: async () => (await filesIn(folder)).reduce((sum, { size }) => sum + size, 0),
    entries: async () =>
      (await filesIn(folder)).map((file) => ({ name: path.parse(file.file).name, usedAt: file.usedAt, evict: () => evict(file) })),
  };
}

import { utimesSync } from 'node:fs';
import { mkdir, readdir, rm, stat } from 'node:fs/promises';
import path from 'node:path';

import type { Body } from '#contract/primitives.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';

import { CacheIndex } from './cache-index.ts';
import type { SharedCache } from './caches.ts';
import { evictUntilFits } from './evict.ts';
import { downloadTo, hashFile } from './fetch-object.ts';
import { FileSnapshot } from './file-snapshot.ts';
import type { Transfer } from './transfer.ts';

export interface ObjectCache {
  readonly folder: string;
  /** Wall clock, ms. */
  readonly now: () => number;
  /** The total size limit of the cached files. */
  readonly maxBytes?: number;
}

const MAX_BYTES = 1024 ** 3;

/** The snapshots of the verified files in the cache, by their paths. */
export const objectIndex = new CacheIndex<FileSnapshot>((snapshot) => snapshot.isIntact());

/** A verified copy, which stays in the cache until it is disposed. The least recently used files are evicted. */
export async function cachedObject(
  body: Body,
  cache: ObjectCache,
  transfer: Transfer,
): Promise<Disposable & { readonly file: string; readonly snapshot: FileSnapshot }> {
  const file = path.join(cache.folder, body.sha256);
  using _pin = objectIndex.pin(file);
  const snapshot = await loadObject({ file, sha256: body.sha256 }, cache, transfer, async () => {
    await mkdir(cache.folder, { recursive: true, mode: 0o700 });
    await makeRoom(body.size, cache);
    await downloadTo(file, body, transfer).catch((error: unknown) => rm(file, { force: true }).then(() => Promise.reject(error)));
  });
  return { file, snapshot, ...objectIndex.pin(file) };
}

/** Hashes a file that is new to this process or has changed. A damaged one is deleted, and this rejects unless `fetch` replaces it. */
export async function loadObject(
  { file, sha256 }: { readonly file: string; readonly sha256: string },
  cache: ObjectCache,
  transfer: Transfer,
  fetch?: () => Promise<void>,
): Promise<FileSnapshot> {
  const snapshot = await objectIndex.load(file, transfer, async () => {
    if ((await hashFile(file, transfer).catch(() => transfer.signal.throwIfAborted())) !== sha256) {
      await rm(file, { force: true });
      await fetch?.();
    }
    return FileSnapshot.take(file, [{ path: '', sha256 }]);
  });
  const now = new Date(cache.now());
  snapshot.change('', () => utimesSync(file, now, now));
  return snapshot;
}

interface CachedFile {
  readonly file: string;
  readonly size: number;
  readonly usedAt: number;
}

/** Includes partial files from a crashed process. */
async function filesIn(folder: string): Promise<CachedFile[]> {
  const files: CachedFile[] = [];
  for (const name of (await readdir(folder).catch(nullIfMissing)) ?? []) {
    const file = path.join(folder, name);
    // Another attempt may remove the file at the same time.
    const found = await stat(file).catch(() => null);
    if (found !== null) files.push({ file, size: found.size, usedAt: found.mtimeMs });
  }
  return files;
}

const removeUnused = (file: string): Promise<boolean> => objectIndex.remove(file, () => rm(file, { force: true }));

export async function makeRoom(bytes: number, { folder, maxBytes = MAX_BYTES }: ObjectCache): Promise<void> {
  const files = await filesIn(folder);
  let taken = files.reduce((sum, { size }) => sum + size, bytes);
  // A very large file is evicted first, instead of all the others.
  const ranked = files.map((file) => (file.size > MAX_BYTES / 4 ? { ...file, usedAt: 0 } : file));
  await evictUntilFits({
    idle: () => ranked,
    fits: () => taken <= maxBytes,
    async evict({ file, size }) {
      if (await removeUnused(file)) taken -= size;
    },
  });
}

export function sharedObjects(folder: string): SharedCache {
  return {
    bytes: async () => (await filesIn(folder)).reduce((sum, { size }) => sum + size, 0),
    entries: async () =>
      (await filesIn(folder)).map(({ file, usedAt }) => ({ name: path.parse(file).name, usedAt, evict: () => removeUnused(file) })),
  };
}

import { randomUUID } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { ifPossible, messageOf } from '#runtime/errors.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

import { clientCache } from '../programs/locations.js';

export { createFlusher } from './mapped-writes.ts';

/**
 * Caches what the client has found when scanning a job's input files, as named texts on disk. The least recently used are evicted, and
 * every failure counts as a cache miss.
 */

const FOLDER = clientCache('scans');
const MAX_ENTRIES = 1_000;
const MAX_BYTES = 256 * 1024 ** 2;
/** An eviction reads the attributes of all entries, so it leaves room for many runs that write only small ones. */
const KEPT_ENTRIES = 900;
const SMALL_TEXT = 64 * 1024;

/** Outside Linux a file's times may miss a write (mapped-writes.ts), so files are read again if that takes only a second or two. */
export function isAlwaysRead(files: number, bytes: number): boolean {
  return process.platform !== 'linux' && files < 2_000 && bytes < 256 * 1024 ** 2;
}

let writeProblem: string | undefined;
/** A folder whose files were not read, although their times may miss a write. */
let uncertainFolder: string | undefined;

/** Records that files of this folder were not read, because their times are the same. */
export function recordUnread(folder: string): void {
  if (process.platform !== 'linux') uncertainFolder ??= folder;
}

/** The warnings and notes for the user about this process's use of the cache since the last call. */
export function takeScanCacheMessages(): string[] {
  const fix = 'free some space, or set CORPGRID_CACHE_DIR to a writable folder';
  const lines = [
    writeProblem && `warning: the next run reads all files again, because their hashes cannot be cached: ${writeProblem}. Fix: ${fix}`,
    uncertainFolder &&
      `note: files in ${uncertainFolder} count as unchanged by their times. After a write through a memory map, update the file's time`,
  ];
  writeProblem = undefined;
  uncertainFolder = undefined;
  return lines.filter((line) => line !== undefined);
}

export function readScan(name: string): string | null {
  const file = path.join(FOLDER, name);
  ifPossible(() => utimesSync(file, new Date(), new Date()));
  return ifPossible(() => readFileSync(file, 'utf8')) ?? null;
}

export function writeScan(name: string, text: string): void {
  try {
    mkdirSync(FOLDER, { recursive: true, mode: 0o700 });
    const temporary = path.join(FOLDER, randomUUID());
    writeFileSync(temporary, text);
    renameSync(temporary, path.join(FOLDER, name));
  } catch (error) {
    writeProblem = messageOf(error);
  }
  ifPossible(() => {
    const names = readdirSync(FOLDER);
    if (names.length <= MAX_ENTRIES && text.length <= SMALL_TEXT) return;
    const entries = names.map((each) => ({ name: each, stats: statSync(path.join(FOLDER, each)) }));
    let bytes = 0;
    for (const [n, entry] of entries.sort((a, b) => b.stats.mtimeMs - a.stats.mtimeMs).entries())
      if ((bytes += entry.stats.size) > MAX_BYTES || n >= KEPT_ENTRIES) removeScan(entry.name);
  });
}

export function removeScan(name: string): void {
  ifPossible(() => rmSync(path.join(FOLDER, name)));
}

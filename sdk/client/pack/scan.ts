import { MIB } from '#contract/primitives.ts';
import { createSha256, sha256Of, statIfExists } from '#runtime/files/file-platform.ts';
import { readScan, removeScan, writeScan } from '#runtime/files/scan-cache.ts';

import type { Packing } from './packing.ts';
import type { FoundFile } from './walk-files.ts';

/** Files younger than this are not cached: a second write within the timestamp resolution (2 s on FAT) would go unnoticed. */
const SETTLED_MS = 2_000;
/** Below both limits nothing is cached, because reading the files is about as fast as reading the cache. */
const MIN_BYTES = 4 * MIB;
const MIN_FILES = 200;

/**
 * Remembers what was computed from the contents of some files, for as long as each has the same path, size, inode, mtime and ctime. A change of
 * one file voids it all.
 */
export class Scan {
  /** What an earlier scan of the unchanged files has saved, or null. */
  readonly known: readonly string[] | null = null;
  readonly #files: readonly FoundFile[];
  /** The key of the cache entry. Null if a change of the files might not show in their times, or if they are few and small. */
  readonly #name: string | null = null;

  /** `context` is everything else that the values depend on. */
  constructor({ startedAt }: Pick<Packing, 'startedAt'>, files: readonly FoundFile[], context: unknown) {
    this.#files = files;
    const numbers = new Float64Array(5 * files.length);
    let names = JSON.stringify(context);
    let bytes = 0;
    const hash = createSha256();
    for (const [n, { path, location, size, inode = 0, modifiedMs, changedMs = Infinity, executable }] of files.entries()) {
      if (Math.max(modifiedMs, changedMs) > startedAt - SETTLED_MS) return;
      numbers.set([size, inode, modifiedMs, changedMs, Number(executable)], 5 * n);
      bytes += size;
      if ((names += `\0${path}\0${location}`).length < MIB) continue;
      hash.update(Buffer.from(names));
      names = '';
    }
    if (bytes < MIN_BYTES && files.length < MIN_FILES) return;
    this.#name = hash.update(Buffer.from(names)).update(new Uint8Array(numbers.buffer)).digest('hex');
    // The first line is the hash of the rest, because the file is not flushed.
    const text = readScan(this.#name) ?? '';
    const values = text.slice(text.indexOf('\n') + 1);
    if (text.startsWith(sha256Of(Buffer.from(values)))) this.known = values.split('\n');
  }

  /** Whether each change of the files since they were listed shows in their times. */
  get isSettled(): boolean {
    return this.#name !== null;
  }

  /** Looks at each file again. */
  isUnchanged(): boolean {
    return this.#files.every(({ location, size, inode, modifiedMs, changedMs }) => {
      const now = statIfExists(location);
      return now?.size === size && now.ino === inode && now.mtimeMs === modifiedMs && now.ctimeMs === changedMs;
    });
  }

  /** The values contain no line break. The files are checked again, because a folder that is renamed and renamed back keeps their times. */
  save(values: readonly string[]): void {
    const text = values.join('\n');
    if (this.#name !== null && this.isUnchanged()) writeScan(this.#name, `${sha256Of(Buffer.from(text))}\n${text}`);
  }

  readonly forget = (): void => {
    if (this.#name !== null) removeScan(this.#name);
  };
}

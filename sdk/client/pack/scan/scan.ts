import { MIB } from '#contract/primitives.ts';
import { createSha256, statIfExists } from '#runtime/files/file-platform.ts';
import { createFlusher } from '#runtime/files/scan-cache.ts';

import type { Packing } from '../packing.ts';
import { ScanGroup } from './scan-group.ts';
import type { FoundFile } from '../walk-files.ts';

/** Files younger than this are not cached: a second write within the timestamp resolution (2 s on FAT) would go unnoticed. */
const SETTLED_MS = 2_000;

/** By packing. */
const flushers = new WeakMap<object, ReturnType<typeof createFlusher>>();

/**
 * Remembers what was computed from the contents of some files, for as long as each has the same path, size, inode, mtime and ctime. A change of
 * one file voids it all.
 */
export class Scan {
  /** What an earlier scan of the unchanged files has saved, or null. */
  readonly known: readonly string[] | null = null;
  readonly #files: readonly FoundFile[];
  readonly #group: ScanGroup;
  readonly #ownsGroup: boolean;
  /** The key of the record. Null if a change of the files might not show in their times, or if they are few and small. */
  readonly #name: string | null = null;

  /** `context` is everything else that the values depend on. The caller that gives a `group` saves it after its scans. */
  constructor(packing: Pick<Packing, 'startedAt'>, files: readonly FoundFile[], context: unknown, group?: ScanGroup) {
    this.#files = files;
    this.#group = group ?? new ScanGroup(files);
    this.#ownsGroup = group === undefined;
    if (!this.#group.isCached) return;
    const numbers = new Float64Array(5 * files.length);
    let names = JSON.stringify(context);
    const hash = createSha256();
    for (const [n, { path, location, size, inode = 0, modifiedMs, changedMs = Infinity, executable, mode }] of files.entries()) {
      if (Math.max(modifiedMs, changedMs) > packing.startedAt - SETTLED_MS) return;
      numbers.set([size, inode, modifiedMs, changedMs, mode ?? Number(executable)], 5 * n);
      // A real inode with a precise ctime identifies a file wherever its folder has moved. FAT and some network drives have neither.
      const isIdentified = inode > 0 && Number.isSafeInteger(inode) && !Number.isInteger(changedMs);
      if ((names += `\0${path}\0${isIdentified ? '' : location}`).length < MIB) continue;
      hash.update(Buffer.from(names));
      names = '';
    }
    this.#name = hash.update(Buffer.from(names)).update(new Uint8Array(numbers.buffer)).digest('hex');
    this.known = this.#group.get(this.#name)?.split('\n') ?? null;
    if (this.known !== null) return;
    const flush = flushers.get(packing) ?? createFlusher(packing.startedAt);
    flushers.set(packing, flush);
    if (!files.every(flush)) this.#name = null;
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
    if (this.#name === null || this.known !== null || !this.isUnchanged()) return;
    this.#group.set(this.#name, values.join('\n'));
    if (this.#ownsGroup) this.#group.save();
  }

  readonly forget = (): void => this.#group.forget();
}

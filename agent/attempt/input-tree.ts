import { closeSync, fstatSync, openSync, readSync, type Stats } from 'node:fs';

import type { Layer } from '#agent/drivers/driver.ts';
import { hasTime } from '#agent/sandbox/process-tree.ts';
import { type Entry, type FileEntry, folderModesOf, inputModeOf } from '#runtime/files/file-entry.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { isOnTmpfs } from '#runtime/files/mapped-writes.ts';

/** What a working directory started with, and whether a file is still that input. */

/** The coarsest times of a file system. */
const COARSE_TIME_MS = 2_000;

type Leaf = Exclude<Entry, { type: 'folder' }>;
type Branch = Map<string, Branch | Leaf>;

interface LayerIndex {
  readonly timeOf: Layer['timeOf'];
  readonly root: Branch;
  readonly folderModes: ReadonlyMap<string, number>;
  /** The hash of the files with one `looksOf`; empty if they differ. */
  readonly hashes: ReadonlyMap<string, string>;
}

/** The shards of a job share the indexes, which may have 100,000 entries. */
const INDEXES = new WeakMap<Layer['entries'], LayerIndex>();

/** What a file keeps when a folder above it is renamed. */
function looksOf({ path, size }: FileEntry, time: number | undefined): string {
  return `${size} ${time} ${path.slice(path.lastIndexOf('/') + 1)}`;
}

function indexOf({ entries, timeOf }: Layer): LayerIndex {
  const known = INDEXES.get(entries);
  if (known !== undefined && known.timeOf === timeOf) return known;
  const root: Branch = new Map();
  const hashes = new Map<string, string>();
  for (const entry of entries) {
    const names = entry.path.split('/');
    let branch = root;
    for (const name of entry.type === 'folder' ? names : names.slice(0, -1)) {
      const child = branch.get(name);
      const folder: Branch = child instanceof Map ? child : new Map();
      branch.set(name, folder);
      branch = folder;
    }
    if (entry.type !== 'folder') branch.set(names.at(-1) ?? '', entry);
    if (entry.type !== 'file' || names.length === 1) continue;
    const looks = looksOf(entry, timeOf?.(entry.path));
    hashes.set(looks, (hashes.get(looks) ?? entry.sha256) === entry.sha256 ? entry.sha256 : '');
  }
  const index = { timeOf, root, folderModes: folderModesOf(entries), hashes };
  INDEXES.set(entries, index);
  return index;
}

/** An input file or link. `time` is the modification time that it was given. */
export type InputLeaf = Leaf & { readonly time: number | undefined };

/** A folder in the union of the layers, as `planLayers` forms it. */
export class InputFolder {
  readonly type = 'folder';
  /** The last layer comes first. */
  readonly #parts: readonly { readonly layer: Layer; readonly branch: Branch }[];
  readonly #path: string;

  private constructor(parts: readonly { readonly layer: Layer; readonly branch: Branch }[], path = '') {
    this.#path = path;
    this.#parts = parts;
  }

  static rootOf(layers: readonly Layer[]): InputFolder {
    return new InputFolder(layers.toReversed().map((layer) => ({ layer, branch: indexOf(layer).root })));
  }

  /** Whether the shard's own input is in it. */
  get isOwn(): boolean {
    return this.#parts.some(({ layer }) => layer.isOwn);
  }

  /** The permission bits that it started with. */
  get mode(): number {
    const layer = this.#parts[0]?.layer;
    return (layer && indexOf(layer).folderModes.get(this.#path)) ?? 0o755;
  }

  get(name: string): InputFolder | InputLeaf | undefined {
    const parts: { layer: Layer; branch: Branch }[] = [];
    for (const { layer, branch } of this.#parts) {
      const child = branch.get(name);
      if (child instanceof Map) parts.push({ layer, branch: child });
      else if (child !== undefined && parts.length > 0) break;
      else if (child !== undefined) return { ...child, time: layer.timeOf?.(child.path) };
    }
    return parts.length === 0 ? undefined : new InputFolder(parts, this.#path === '' ? name : `${this.#path}/${name}`);
  }

  /** The folder at this path below it. */
  at(path: string): InputFolder | undefined {
    const [name = '', ...below] = path.split('/');
    const child = name === '' ? this : this.get(name);
    if (child?.type !== 'folder') return undefined;
    return below.length === 0 ? child : child.at(below.join('/'));
  }

  entryAt(path: string): InputFolder | InputLeaf | undefined {
    const cut = path.lastIndexOf('/');
    return this.at(path.slice(0, Math.max(0, cut)))?.get(path.slice(cut + 1));
  }

  /** Whether nothing is `missing`. */
  isWithin(present: ReadonlySet<string>, ignored: readonly Layer[]): boolean {
    return this.#parts.every(({ layer, branch }) => ignored.includes(layer) || branch.keys().every((name) => present.has(name)));
  }

  /** The names in it, apart from those that are `present`, and those that only the `ignored` layers have. */
  missing(present: ReadonlySet<string>, ignored: readonly Layer[]): Set<string> {
    const names = new Set<string>();
    for (const { branch } of this.#parts.filter(({ layer }) => !ignored.includes(layer)))
      for (const name of branch.keys()) if (!present.has(name)) names.add(name);
    return names;
  }
}

/** Whether reading the file sets its access time, which a file system may be told not to do. */
function recordsAccess(location: string, { atimeMs }: Stats): boolean {
  const file = openSync(location, 'r');
  try {
    readSync(file, Buffer.alloc(1));
    return fstatSync(file).atimeMs > atimeMs;
  } finally {
    closeSync(file);
  }
}

/**
 * Returns a test of whether a program has left an input file alone. A file is read only if its attributes do not prove that.
 *
 * @param readyMs see `TreeFiles.readyMs`
 * @param disk a folder on the file system that the program wrote to
 */
export function untouchedTest(layers: readonly Layer[], readyMs: number | undefined, disk: string) {
  let hidesMappedWrites: boolean | undefined;
  let hasAccessTimes: boolean | undefined;
  const isBeforeStart = (ms: number): boolean => readyMs !== undefined && ms + (ms % 1_000 === 0 ? COARSE_TIME_MS : 0) < readyMs;
  /** A write through a memory map may keep the change time (mapped-writes.ts). It needs the permission to write, and is an access. */
  function mayHideWrite(location: string, stats: Stats): boolean {
    hidesMappedWrites ??= process.platform !== 'linux' || isOnTmpfs(disk);
    if (!hidesMappedWrites || stats.size === 0 || (stats.mode & 0o200) === 0) return false;
    return !isBeforeStart(stats.atimeMs) || !(hasAccessTimes ??= recordsAccess(location, stats));
  }
  function isProved(input: Extract<InputLeaf, FileEntry>, location: string, stats: Stats): boolean {
    if (!isBeforeStart(stats.ctimeMs) || mayHideWrite(location, stats)) return false;
    // The program may have exchanged two folders.
    const looks = looksOf(input, input.time);
    return layers.every((layer) => (indexOf(layer).hashes.get(looks) ?? input.sha256) === input.sha256);
  }
  return async (input: Extract<InputLeaf, FileEntry>, location: string, stats: Stats): Promise<boolean> => {
    const hasMode = process.platform === 'win32' || (stats.mode & 0o777) === inputModeOf(input);
    if (!hasMode || stats.size !== input.size || !hasTime(stats.mtimeMs, input.time)) return false;
    return isProved(input, location, stats) || (await describeFile(location, input.path)).sha256 === input.sha256;
  };
}

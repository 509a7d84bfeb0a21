import { createHash } from 'node:crypto';
import { utimes } from 'node:fs/promises';
import path from 'node:path';

import { secondsOf, type WorkEntry, type WorkFile } from '#agent/sandbox/process-tree.ts';
import { MIB } from '#contract/primitives.ts';
import { comparePaths, parentsOf } from '#runtime/files/relative-path.ts';

import type { Layer } from '../driver.ts';

/** Decides how the files of an attempt's layers get into its working directory. */

/**
 * An attempt's own files up to this size are copied. Larger ones are mounted, which takes a new sandbox. A copy of a read-only file is made
 * only while that is the cheaper way.
 */
const MAX_OWN_COPY_BYTES = { readOnly: 16 * MIB, writable: 256 * MIB };
/** An attempt with more entries of its own gets a new sandbox, which mounts their folder. */
const MAX_OWN_ENTRIES = 256;
/** Bubblewrap's start time is quadratic in the number of mounts. Beyond this limit, the smallest files become symbolic links. */
const MAX_MOUNTS = 256;
const BLOCK_BYTES = 4096;

export interface WorkPlan {
  /** By path, with every folder before its contents. */
  readonly entries: ReadonlyMap<string, WorkEntry>;
  /** An upper bound for the disk space that the entries take in the working directory. */
  readonly bytes: number;
}

const EMPTY: WorkPlan = { entries: new Map(), bytes: 0 };

/** The union of the layers. A later layer replaces whatever an earlier one has at a path, except that folders merge. */
export function planLayers(layers: readonly Layer[]): WorkPlan {
  if (layers.length === 0) return EMPTY;
  const chosen = new Map<string, { entry: WorkEntry; size: number }>();
  for (const layer of layers.toReversed()) {
    for (const entry of layer.entries) {
      const parents = parentsOf(entry.path);
      const isHidden = parents.some((parent) => (chosen.get(parent)?.entry.kind ?? 'folder') !== 'folder');
      if (isHidden || chosen.has(entry.path)) continue;
      for (const parent of parents)
        if (!chosen.has(parent)) chosen.set(parent, { entry: workEntry(layer, { type: 'folder', path: parent }), size: 0 });
      chosen.set(entry.path, { entry: workEntry(layer, entry), size: entry.type === 'file' ? entry.size : 0 });
    }
  }
  const mounts = [...chosen.values()].filter(({ entry }) => entry.kind === 'mount').sort((a, b) => b.size - a.size);
  for (const each of mounts.slice(MAX_MOUNTS)) each.entry = { ...(each.entry as WorkFile), kind: 'reference' };
  const sorted = [...chosen.values()].sort((a, b) => comparePaths(a.entry.path, b.entry.path));
  return {
    entries: new Map(sorted.map(({ entry }) => [entry.path, entry])),
    bytes: sorted.reduce((sum, { entry, size }) => sum + BLOCK_BYTES + (entry.kind === 'copy' ? size : 0), 0),
  };
}

function workEntry({ folder, readOnly, isOwn, timeOf }: Layer, entry: Layer['entries'][number]): WorkEntry {
  const time = timeOf?.(entry.path);
  if (entry.type === 'folder') return { kind: 'folder', path: entry.path, time };
  if (entry.type === 'link') return { kind: 'link', path: entry.path, target: entry.target };
  const isCopied = isOwn ? entry.size <= MAX_OWN_COPY_BYTES[readOnly ? 'readOnly' : 'writable'] : !readOnly;
  return { kind: isCopied ? 'copy' : 'mount', path: entry.path, layer: folder, executable: entry.executable, time };
}

/**
 * Whether a running sandbox with the shared entries can take these entries for one command.
 *
 * @param ownComeLast whether the attempt's own layers take precedence over all shared ones
 */
export function canAdd(own: WorkPlan, shared: WorkPlan, ownComeLast: boolean): boolean {
  if (own.entries.size > MAX_OWN_ENTRIES) return false;
  return [...own.entries.values()].every(({ kind, path: name }) => {
    const other = shared.entries.get(name)?.kind;
    if (kind === 'mount' || kind === 'reference') return false;
    return other === undefined || (kind === other && (kind === 'folder' || ownComeLast));
  });
}

/** The paths of the files of writable layers that are too large to copy. */
export function mountedOnlyForSize({ entries }: WorkPlan, layers: readonly Layer[]): string[] {
  const own = layers.filter(({ isOwn, readOnly }) => isOwn && !readOnly);
  return own.flatMap(({ folder, entries: files }) =>
    files.flatMap(({ path: name }) => {
      const entry = entries.get(name);
      return entry?.kind === 'mount' && entry.layer === folder ? [name] : [];
    }),
  );
}

type Timed = Pick<Layer, 'entries' | 'timeOf'>;

const stamps = new WeakMap<object, WeakMap<Timed['entries'], string>>();

/** Identifies the times of a layer's files. Mounted files are shared, so only attempts with the same stamp can use one folder at once. */
export function stampOf({ entries, timeOf }: Timed): string {
  if (timeOf === undefined) return '';
  const known = stamps.get(timeOf) ?? new WeakMap<Timed['entries'], string>();
  const times = (): string => entries.map((entry) => (entry.type === 'file' ? timeOf(entry.path) : '')).join(',');
  const stamp = known.get(entries) ?? createHash('sha256').update(times()).digest('hex');
  stamps.set(timeOf, known.set(entries, stamp));
  return stamp;
}

/** The times that the files of each folder have. A folder that is extracted again has a new list of entries. */
const applied = new WeakMap<Timed['entries'], { readonly stamp: string; readonly done: Promise<void> }>();

/** Gives the files that are not copied their modification times. */
export async function setFileTimes(layers: readonly Layer[]): Promise<void> {
  for (const layer of layers) {
    if (layer.isOwn) await setMountedTimes(layer).then(() => applied.delete(layer.entries));
    if (layer.isOwn || !layer.readOnly) continue;
    const stamp = stampOf(layer);
    const known = applied.get(layer.entries);
    const done = known?.stamp === stamp ? known.done : setMountedTimes(layer);
    applied.set(layer.entries, { stamp, done });
    await done;
  }
}

async function setMountedTimes(layer: Layer): Promise<void> {
  try {
    for (const entry of layer.entries.map((each) => workEntry(layer, each)))
      if (entry.kind === 'mount') await utimes(path.join(layer.folder, entry.path), secondsOf(entry.time), secondsOf(entry.time));
  } catch (error) {
    applied.delete(layer.entries);
    throw error;
  }
}

import type { WorkEntry } from '#agent/sandbox/process-tree.ts';
import { MIB } from '#contract/primitives.ts';
import { folderModesOf, inputModeOf } from '#runtime/files/file-entry.ts';

import type { Layer, PreparedProcess } from '../driver.ts';

/** Decides how the files of an attempt's layers get into its working directory. A command sees the same files in each case. */

/** Inputs above these limits are mounted as an overlay if possible. A worker's limit is higher, as one copy serves many shards. */
export const MAX_COPIED = { entries: 256, bytes: 16 * MIB, workerBytes: 256 * MIB };
export const BLOCK_BYTES = 4096;
/** A folder with one of these entries is a cache, or has installed packages. */
export const CACHE_TAGS = new Set(['CACHEDIR.TAG', 'pyvenv.cfg', 'conda-meta', '.package-lock.json', '.modules.yaml', '.yarn-integrity']);

export interface WorkPlan {
  /** By path, with every folder before its contents. */
  readonly entries: ReadonlyMap<string, WorkEntry>;
  /** An upper bound for the disk space that copies of the entries take. */
  readonly bytes: number;
}

const EMPTY: WorkPlan = { entries: new Map(), bytes: 0 };

/**
 * The union of the layers, as an overlay forms it. A later layer replaces whatever an earlier one has at a path, except that folders merge.
 * A folder has the mode that it has in the last layer.
 */
export function planLayers(layers: readonly Layer[]): WorkPlan {
  if (layers.length === 0) return EMPTY;
  const entries = new Map<string, WorkEntry>();
  /** The folders at whose path an earlier layer has a file or a link, which hides the layers before it. */
  const replaced = new Set<string>();
  let bytes = 0;
  for (const { folder, entries: listed, timeOf } of layers.toReversed()) {
    const visible = new Set(['']);
    const modes = folderModesOf(listed);
    /** Adds the folder and those above it, unless a later layer hides it. */
    const enter = (name: string): boolean => {
      if (visible.has(name)) return true;
      if (!enter(parentOf(name)) || replaced.has(name) || (entries.get(name)?.kind ?? 'folder') !== 'folder') return false;
      if (!entries.has(name)) entries.set(name, { kind: 'folder', path: name, mode: modes.get(name) ?? 0o755, time: timeOf?.(name) });
      visible.add(name);
      return true;
    };
    for (const entry of listed) {
      const { path } = entry;
      if (entry.type === 'folder') enter(path);
      else if (!enter(parentOf(path))) continue;
      else if (entries.has(path)) replaced.add(path);
      else if (entry.type === 'link') entries.set(path, { kind: 'link', path, target: entry.target, time: timeOf?.(path) });
      else {
        entries.set(path, { kind: 'file', path, layer: folder, mode: inputModeOf(entry), time: timeOf?.(path) });
        bytes += entry.size;
      }
    }
  }
  return { entries, bytes: bytes + entries.size * BLOCK_BYTES };
}

const parentOf = (name: string): string => name.slice(0, Math.max(0, name.lastIndexOf('/')));

/** Whether these inputs are copied even on a machine that has overlays. */
export function prefersCopies({ entries, bytes }: WorkPlan, process: PreparedProcess | undefined): boolean {
  if (process?.env['GRID_INPUTS'] === 'copies') return true;
  return process?.worker === undefined ? entries.size <= MAX_COPIED.entries && bytes <= MAX_COPIED.bytes : bytes <= MAX_COPIED.workerBytes;
}

/**
 * Whether a running sandbox with the shared entries can take these entries for one command.
 *
 * @param ownComeLast whether the attempt's own layers take precedence over all shared ones
 */
export function canAdd(own: WorkPlan, shared: WorkPlan, ownComeLast: boolean): boolean {
  if (own.entries.size > MAX_COPIED.entries || own.bytes > MAX_COPIED.bytes) return false;
  return [...own.entries.values()].every((entry) => {
    const other = shared.entries.get(entry.path);
    const isSameFolder = entry.kind === 'folder' && other?.kind === 'folder' && entry.mode === other.mode;
    return other === undefined || isSameFolder || (entry.kind === other.kind && ownComeLast);
  });
}

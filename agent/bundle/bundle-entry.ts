import type { FolderWatch } from './folder-watch.ts';
import type { KeptObject } from './kept-object.ts';
import type { Parts } from './tree-assembly.ts';

/** An entry of the bundle cache. */

/**
 *   absent ──▶ downloading | linking ──▶ complete, or unchecked after an interruption
 *   unchecked ──its hash is right──▶ complete
 *   any state ──evicted or emptied──▶ absent, or unchecked if its folder cannot be moved
 *
 * The entries of an earlier run of the agent start as `unchecked`. While an entry is `linking`, an attempt downloads into its own file,
 * which counts among the files of running shards.
 */
export type State = 'absent' | 'downloading' | 'linking' | 'unchecked' | 'complete';

/**
 * Attempts mount a `tree`. A `source` only gives chunks to peers and later downloads. A `spare` is a source that nobody has read yet, so
 * it is the first to go when the disk is short.
 */
export type Role = 'tree' | 'source' | 'spare';

export interface BundleEntry {
  readonly name: string;
  state: State;
  role: Role;
  readonly size: number;
  /** While the entry is `downloading`: the size of the files that it expects to take over from an earlier version. */
  unwrittenBytes?: number;
  usedAt: number;
  /** See server-mark.ts. */
  isOfServer?: boolean;
  /** One stamp for each current use that mounts the entry's files. A stamp identifies their modification times, and all are equal. */
  readonly mtimeStamps: string[];
  readonly watch: FolderWatch;
  /** The objects whose chunks the entry has, once their lists have been read. */
  kept?: Promise<readonly KeptObject[]> | undefined;
  /** The entry's parts, as they were last offered to peers. */
  offered?: Parts | undefined;
  /** Aborted when the entry's files are removed, so that peers no longer get them. */
  removal?: AbortController | undefined;
}

/**
 * A cached bundle is the folder `SHA256-SIZE`, with the files that kept-object.ts names. A further copy ends in `.N`. A folder that ends in
 * `.kept-N` is only a source of chunks: an interrupted download, a shard's own input, or an object that was fetched for peers.
 */
export const ENTRY_NAME = /^[0-9a-f]{64}-(\d+)(?:\.(kept-)?\d+)?$/;

export const objectOf = (name: string): string => name.replace(/\..*/, '');
export const hashOf = ({ name }: BundleEntry): string => name.replace(/-.*/, '');
export const isStored = ({ state }: BundleEntry): boolean => state !== 'absent' && state !== 'linking';

/** The entry's files are about to go. */
export function markAbsent(cached: BundleEntry): void {
  cached.removal?.abort();
  cached.watch.close();
  Object.assign(cached, { state: 'absent', kept: undefined, offered: undefined, removal: undefined });
}

export function removalOf(cached: BundleEntry): AbortSignal {
  return (cached.removal ??= new AbortController()).signal;
}

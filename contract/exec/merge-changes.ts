import { comparePaths, parentsOf } from '#runtime/files/relative-path.ts';

import { ABSENT, type Change, FOLDER, versionOf } from './workspace.ts';

/** The three-way merge of a session's or a job's changes with the user's present files. `--continue` and `--apply` share it, so they agree. */

/** A name has at most 255 bytes, and a character at most three for each of its UTF-16 units. */
const MAX_STEM_LENGTH = 64;

/** What has made the changes. The name of its version of a conflicting file has this word. */
export type Side = 'session' | 'job';

/** Both sides have changed a path. */
export interface Conflict {
  readonly path: string;
  /** Where the session's version is now. Absent if the session has deleted the path. */
  readonly savedAs?: string;
  /** `contents`: a deleted folder has files that stay. `unsent`: a job has created a file that it did not get. */
  readonly cause?: 'contents' | 'unsent';
}

export interface Merged {
  /** What is left to do, sorted by path. The first version in each `before` is the local one. */
  readonly changes: Change[];
  readonly conflicts: Conflict[];
}

export interface LocalTree {
  /** ABSENT for a path below anything but a folder. */
  versionAt(path: string): string;
  /** The paths of a folder's entries. */
  childrenOf(path: string): readonly string[];
}

export function mergeChanges(given: readonly Change[], local: LocalTree, side: Side = 'session'): Merged {
  const byPath = new Map(given.map((change) => [change.path, change]));
  // The folders of a new file may have become something else locally.
  for (const path of given.flatMap((change) => (change.after === undefined ? [] : parentsOf(change.path))))
    if (!byPath.has(path)) byPath.set(path, { path, before: [ABSENT], after: { type: 'folder' } });
  const merged = new Map<string, Change>();
  const conflicts: Conflict[] = [];
  const moved = new Map<string, string>();

  function isReplaceable(path: string): boolean {
    const version = local.versionAt(path);
    if (byPath.get(path)?.before.includes(version) !== true) return false;
    return version !== FOLDER || local.childrenOf(path).every(isReplaceable);
  }

  function placeBeside(path: string, version: string): string {
    const [, folder = '', stem = '', extension = ''] = /^(.*\/)?(.+?)(\.\w{1,10})?$/s.exec(path) ?? [];
    for (let n = 1; ; n++) {
      const name = `${folder}${stem.slice(0, MAX_STEM_LENGTH).toWellFormed()}.${side}${n === 1 ? '' : `-${n}`}${extension}`;
      const isFree = local.versionAt(name) === ABSENT || (local.versionAt(name) === version && version !== FOLDER);
      if (isFree && !byPath.has(name) && !merged.has(name)) return name;
    }
  }

  function add({ path, before, after }: Change): void {
    const version = local.versionAt(path);
    const later = before.slice(before.indexOf(version) + 1);
    if (version !== versionOf(after)) merged.set(path, { path, before: [version, ...later], after });
  }

  for (const change of sortChanges(byPath.values())) {
    const { path, after } = change;
    const version = local.versionAt(path);
    const parent = parentsOf(path).find((each) => moved.has(each));
    if (parent !== undefined) add({ path: `${moved.get(parent)}${path.slice(parent.length)}`, before: [], after });
    else if (version === versionOf(after) || isReplaceable(path)) add(change);
    else if (after === undefined) conflicts.push({ path, ...(version === FOLDER && { cause: 'contents' }) });
    else {
      const savedAs = version === ABSENT ? path : placeBeside(path, versionOf(after));
      moved.set(path, savedAs);
      const isUnsent = side === 'job' && change.before[0] === ABSENT && version !== FOLDER;
      conflicts.push({ path, savedAs, ...(isUnsent && { cause: 'unsent' }) });
      add({ path: savedAs, before: [], after });
    }
  }
  return { changes: sortChanges(merged.values()), conflicts };
}

export function sortChanges(changes: Iterable<Change>): Change[] {
  return [...changes].sort((a, b) => comparePaths(a.path, b.path));
}

export function conflictText({ path, savedAs, cause }: Conflict, side: Side = 'session'): string {
  if (cause === 'contents')
    return `${path} stays: the ${side} deleted it, but it has other files, such as hidden or edited ones. Move or delete those yourself`;
  if (cause === 'unsent') return `${path} was not uploaded, and the ${side} created its own, which is in ${savedAs}`;
  if (savedAs === undefined) return `${path} stays: the ${side} deleted it, but you changed it locally`;
  if (savedAs === path) return `${path} is back: you deleted it locally, but the ${side} changed it`;
  return `${path} changed both locally and in the ${side}: it has the local version, and ${savedAs} has the ${side}’s`;
}

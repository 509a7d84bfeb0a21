import { ifPossible } from '#runtime/errors.ts';
import { lstatSync, path } from '#runtime/files/file-platform.ts';
import { foldersOf } from '#runtime/files/file-set.ts';
import { parentsOf, pathProblem } from '#runtime/files/relative-path.ts';

import { withRealParent } from '../find-inputs.ts';
import type { Packing } from '../packing.ts';
import { fileAt, folderEntry } from '../walk-files.ts';
import { targetInside, type Tree } from '../walk-tree.ts';

export interface Addition {
  readonly root: string;
  /** Paths below `root`. */
  readonly names: readonly string[];
  readonly maxBytes: number;
  /** Asked for each name, and for the folders above it, whose names then end with `/`. */
  readonly skips: (location: string, name: string) => boolean;
  /** The folders in which inputs are placed, and which therefore cannot be links. */
  readonly parents: ReadonlySet<string>;
}

/** Adds entries that the walk has left out, such as those that git ignores, without listing their folders. */
export function addFiles(packing: Packing, tree: Tree, { root, names, maxBytes, skips, parents }: Addition): void {
  if (names.length === 0) return;
  const { times, leftOut } = packing;
  const walked = [...tree.files, ...tree.others];
  const present = new Set([...walked.map((entry) => entry.path), ...foldersOf(walked)]);
  const added = new Set<string>();
  let bytes = 0;
  for (const name of names) {
    const location = path.join(root, name);
    if (present.has(name) || added.has(name) || pathProblem(name) !== null || withRealParent(location) !== location) continue;
    if (skips(location, name) || parentsOf(name).some((each) => skips(path.join(root, each), `${each}/`))) continue;
    const stats = ifPossible(() => lstatSync(location));
    if (stats === undefined || bytes + stats.size > maxBytes || packing.excludes(stats.isDirectory() ? `${name}/` : name)) continue;
    const target =
      stats.isFile() || stats.isDirectory() || parents.has(name) ? null : (ifPossible(() => targetInside(root, name, location)) ?? null);
    const file = stats.isFile() ? ifPossible(() => fileAt(location, name)) : null;
    if (target !== null) tree.others.push({ type: 'link', path: name, target });
    else if (file) tree.files.push(file);
    else if (stats.isDirectory()) tree.others.push(folderEntry(name, stats.mode));
    else continue;
    bytes += stats.size;
    times.set(name, stats.mtimeMs);
    added.add(name);
  }
  for (const entry of added.size === 0 ? [] : leftOut.splice(0)) if (!added.has(entry.path)) leftOut.push(entry);
}

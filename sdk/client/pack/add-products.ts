import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { lstatSync, path } from '#runtime/files/file-platform.ts';
import { foldersOf } from '#runtime/files/file-set.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { withRealParent } from './find-inputs.ts';
import type { Packing } from './packing.ts';
import { fileAt, folderEntry } from './walk-files.ts';
import { targetInside, type Tree } from './walk-tree.ts';

const MAX_BYTES = 256 * MIB;

/**
 * Adds the files and folders that `--apply` has created and the walk has left out, such as those that git ignores. The command can append to
 * them, or find them up to date, as it does locally. `sent` are the locations that the job gets in another way.
 */
export function addProducts({ options, times, leftOut }: Packing, tree: Tree, root: string, sent: ReadonlySet<string>): void {
  const products = options.productsIn?.(root) ?? [];
  const walked = products.length === 0 ? [] : [...tree.files, ...tree.others];
  const present = new Set([...walked.map((entry) => entry.path), ...foldersOf(walked)]);
  const added = new Set<string>();
  let bytes = 0;
  for (const name of products) {
    const location = path.join(root, name);
    if (present.has(name) || withRealParent(location) !== location) continue;
    if (parentsOf(`${name}/`).some((each) => sent.has(path.join(root, each)))) continue;
    const stats = lstatSync(location);
    if (bytes + stats.size > MAX_BYTES) continue;
    const target = stats.isFile() || stats.isDirectory() ? null : targetInside(root, name, location);
    const file = stats.isFile() ? ifPossible(() => fileAt(location, name)) : null;
    if (target !== null) tree.others.push({ type: 'link', path: name, target });
    else if (file) tree.files.push(file);
    else if (stats.isDirectory()) tree.others.push(folderEntry(name, stats.mode));
    else continue;
    bytes += stats.size;
    times.set(name, stats.mtimeMs);
    added.add(name);
  }
  for (const entry of leftOut.splice(0)) if (!added.has(entry.path)) leftOut.push(entry);
}

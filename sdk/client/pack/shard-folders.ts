import type { InputLinks } from '#contract/data/input-links.ts';
import { GridError } from '#runtime/errors.ts';
import { realpathSync } from '#runtime/files/file-platform.ts';

import { refuseExcludedTargets } from './find-inputs.ts';
import type { Packing } from './packing.ts';
import type { FoundFile } from './walk-files.ts';
import { bundleLimit, type Tree, walkTree } from './walk-tree.ts';

/** A file or a folder that is the input of one shard. A folder has a `tree`, and the total size of its files. */
export interface ShardItem extends FoundFile {
  readonly tree?: Tree;
  readonly links?: InputLinks;
}

/** Lists the contents of the folders among the matches. A folder is sent whole, hidden and git-ignored files included. */
export async function listShardFolders(packing: Packing, matches: readonly FoundFile[]): Promise<ShardItem[]> {
  const items: ShardItem[] = [];
  for (const match of matches) items.push(match.isFolder === true ? await listShardFolder(packing, match) : match);
  for (const item of items) refuseExcludedTargets(packing, item.tree?.files ?? []);
  return items;
}

async function listShardFolder(packing: Packing, folder: FoundFile): Promise<ShardItem> {
  const { path, location } = folder;
  packing.step = `listing ${path}`;
  try {
    const rules = { prefix: `${path}/`, isFiltered: false, followsOuterLinks: true, isSentOtherwise: () => false };
    const tree = await walkTree(packing, realpathSync(location), { ...rules, check: bundleLimit(path) });
    if (tree.files.length + tree.others.length === 0) tree.others.push({ type: 'folder', path });
    for (const file of tree.files) packing.locations.push(file.location);
    packing.treeFiles.push(tree.files);
    return { ...folder, size: tree.files.reduce((total, { size }) => total + size, 0), tree };
  } catch (error) {
    throw error instanceof GridError ? error : packing.unreadable(path, 'shards.each', error);
  }
}

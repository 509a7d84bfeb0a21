import path from 'node:path';

import { mountPointOf } from '#contract/data/outer-inputs.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { OuterTree, TreeOptions } from '../process-tree.ts';
import type { HostPerl } from './host-perl.ts';
import { sharedFolderMounts, type SystemView } from './system-view.ts';

type View = SystemView & { readonly perl: readonly string[] };

/** The top-level folders that these options of bubblewrap use. The target of an option is its last word. */
function rootFoldersOf(options: readonly string[]): string[] {
  const targets = options.filter((word, n) => word.startsWith('/') && options[n + 1]?.startsWith('--') !== false);
  return targets.map((target) => target.split('/', 2).join('/'));
}

/**
 * Mounts outer inputs (those above the working directory, such as `../data`) in the root of a sandbox. No mount may be inside another,
 * because bubblewrap would follow the job's links there. As in an image, the supervisor then starts with `hostPerl`, which loads nothing
 * from the root.
 */
export function withOuterInputs(
  system: View,
  { outer = [], sharedFolders }: TreeOptions,
  hostPerl: HostPerl | undefined,
): View & { readonly unplaced: readonly OuterTree[] } {
  if (outer.length === 0 || hostPerl === undefined) return { ...system, unplaced: outer };
  const taken = rootFoldersOf([...system.first, ...sharedFolderMounts(sharedFolders), ...system.last]);
  const options = [...system.first, ...(system.perl[0] === hostPerl.argv[0] ? [] : hostPerl.options)];
  const unplaced: OuterTree[] = [];
  for (const tree of outer) {
    const target = mountPointOf(tree.relative);
    if (target === null || taken.some((other) => `${target}/`.startsWith(`${other}/`) || other.startsWith(`${target}/`))) {
      unplaced.push(tree);
      continue;
    }
    // Bubblewrap would create these folders with the mode 700.
    options.push(...parentsOf(target.slice(1)).flatMap((folder) => ['--dir', `/${folder}`]));
    options.push('--ro-bind', path.join(tree.layer.folder, tree.place), target);
    taken.push(target);
  }
  return { ...system, first: options, perl: hostPerl.argv, unplaced };
}

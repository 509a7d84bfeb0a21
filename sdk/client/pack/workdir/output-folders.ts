import type { FileWork } from '#contract/jobs/job-file.ts';
import { lstatSync, path, realpathSync } from '#runtime/files/file-platform.ts';
import { literalStartOf } from '#runtime/files/glob.ts';
import { parentsOf, pathProblem } from '#runtime/files/relative-path.ts';

import type { Packing } from '../packing.ts';
import { isFolder } from '../walk-files.ts';
import type { Tree } from '../walk-tree.ts';

/**
 * Adds the folders of the job's outputs that exist below `root` but were left out of its tree, such as one that git ignores.
 * Other folders are not created, because a program that creates its own may refuse one that exists.
 */
export function addOutputFolders(
  packing: Packing,
  tree: Tree,
  root: string,
  { outputs = [], run = [] }: FileWork,
  ofInputs: ReadonlySet<string>,
): void {
  const created = createdBy([run].flat().join(' '));
  // A download must not change the working directory of the next run: `cache` would reuse nothing, and a script's `mkdir` would fail.
  const isFromDownload = (folder: string): boolean => packing.written.get(folder)?.destination === folder;
  for (const pattern of outputs) {
    const named = parentsOf(`${literalStartOf(pattern)}/`).filter((name) => pathProblem(name) === null);
    const end = named.findIndex((name) => created.has(name) || !isFolder(path.join(root, name)) || isFromDownload(path.join(root, name)));
    const folder = named.slice(0, end < 0 ? undefined : end).at(-1);
    if (folder === undefined || packing.excludes(`${folder}/`)) continue;
    // The inputs bring such a link, or a folder in its place.
    if (ofInputs.has(folder) && lstatSync(path.join(root, folder)).isSymbolicLink()) continue;
    const isSent = ({ path: name }: { readonly path: string }): boolean => `${name}/`.startsWith(`${folder}/`);
    const isBehindLink = tree.others.some(({ type, path: name }) => type === 'link' && folder.startsWith(`${name}/`));
    if (isBehindLink || tree.files.some(isSent) || tree.others.some(isSent)) continue;
    tree.others.push({ type: 'folder', path: folder });
    if (realpathSync(path.join(root, folder)) !== path.join(root, folder)) packing.linkedOutputs.push(folder);
  }
}

/** The operands of `mkdir` without `-p`. Such a command must still work after its first download has created `results`. */
function createdBy(command: string): ReadonlySet<string> {
  const operands = Array.from(command.matchAll(/\bmkdir +([^-\s][^;&|\n]*)/g), ([, words = '']) => words.split(/\s+/)).flat();
  return new Set(operands.map((word) => word.replaceAll(/["']/g, '').replaceAll(/^\.\/|\/$/g, '')));
}

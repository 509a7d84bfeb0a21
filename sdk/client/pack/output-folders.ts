import type { FileWork } from '#contract/jobs/job-file.ts';
import { OUTPUT_FOLDER_RECORD, RECORDS } from '#contract/jobs/results-layout.ts';
import { existsSync, path } from '#runtime/files/file-platform.ts';
import { literalStartOf } from '#runtime/files/glob.ts';
import { parentsOf, pathProblem } from '#runtime/files/relative-path.ts';

import { isFolder } from './walk-files.ts';
import type { Tree } from './walk-tree.ts';

/**
 * Adds the folders of the job's outputs that exist below `root` but were left out of its tree, such as one that git ignores.
 * Other folders are not created, because a program that creates its own may refuse one that exists.
 */
export function addOutputFolders(tree: Tree, root: string, { outputs = [], run = [] }: FileWork): void {
  const created = createdBy([run].flat().join(' '));
  for (const pattern of outputs) {
    const named = parentsOf(`${literalStartOf(pattern)}/`).filter((name) => pathProblem(name) === null);
    const end = named.findIndex((name) => created.has(name) || !isFolder(path.join(root, name)) || isFromDownload(path.join(root, name)));
    const folder = named.slice(0, end < 0 ? undefined : end).at(-1);
    if (folder === undefined) continue;
    const isSent = ({ path: name }: { readonly path: string }): boolean => `${name}/`.startsWith(`${folder}/`);
    const isBehindLink = tree.others.some(({ type, path: name }) => type === 'link' && folder.startsWith(`${name}/`));
    if (isBehindLink || tree.files.some(isSent) || tree.others.some(isSent)) continue;
    tree.others.push({ type: 'folder', path: folder });
  }
}

/** A download must not change the working directory of the next run: `cache` would reuse nothing, and a script's `mkdir` would fail. */
function isFromDownload(folder: string): boolean {
  const has = (record: string): boolean => existsSync(path.join(folder, record));
  return Object.values(RECORDS).some(has) && !has(OUTPUT_FOLDER_RECORD);
}

/** The operands of `mkdir` without `-p`. Such a command must still work after its first download has created `results`. */
function createdBy(command: string): ReadonlySet<string> {
  const operands = Array.from(command.matchAll(/\bmkdir +([^-\s][^;&|\n]*)/g), ([, words = '']) => words.split(/\s+/)).flat();
  return new Set(operands.map((word) => word.replaceAll(/["']/g, '').replaceAll(/^\.\/|\/$/g, '')));
}

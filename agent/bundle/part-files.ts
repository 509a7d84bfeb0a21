import { lstatSync, readdirSync, rmdirSync, unlinkSync } from 'node:fs';
import path from 'node:path';

import type { Entry } from '#runtime/files/file-entry.ts';
import { FileSetError, foldersOf } from '#runtime/files/file-set.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

/** Adds the files of parts to the folder of their tree, and removes them from it. No link is followed. */

/** Moves everything in `source` into `target`, and removes `source`. @throws FileSetError if both have a path that is not a folder in both */
export async function moveInto(source: string, target: string, below = ''): Promise<void> {
  for (const entry of readdirSync(path.join(source, below), { withFileTypes: true })) {
    await shareEventLoop();
    const name = path.join(below, entry.name);
    const existing = lstatSync(path.join(target, name), { throwIfNoEntry: false });
    if (existing === undefined) renameSync(path.join(source, name), path.join(target, name));
    else if (existing.isDirectory() && entry.isDirectory()) await moveInto(source, target, name);
    else throw new FileSetError(`${JSON.stringify(name)}: the path is repeated, or this file system takes it for another one`);
  }
  rmdirSync(path.join(source, below));
}

/** Removes these entries, and each folder that no `kept` entry needs. */
export async function removeEntries(root: string, removed: readonly Entry[], kept: readonly Entry[]): Promise<void> {
  for (const entry of removed) {
    await shareEventLoop();
    if (entry.type !== 'folder') unlinkSync(path.join(root, entry.path));
  }
  const needed = foldersOf(kept);
  for (const folder of [...foldersOf(removed)].reverse()) if (!needed.has(folder)) rmdirSync(path.join(root, folder));
}

import { lstatSync, readdirSync, type Stats } from 'node:fs';

import { GENERATED_ETC } from '#agent/sandbox/process-tree.ts';
import { OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

import { CACHE_TAGS } from '../working-directory.ts';

/** Finds the visible files that a command has left outside its working directory, temporary folders and caches. */

const MAX_FOUND_FILES = 1000;
const IN_TEMPORARY_FOLDER = /^\/(tmp|var\/(tmp|cache))\/[^/]+$/;
/** Folders in which tools keep what they can make or fetch again: anywhere, and directly in a home folder. */
export const CACHE_FOLDER = /^(__py)?caches?(__)?$/i;
const HOME_CACHE_FOLDER = /(^|[\W_])caches?($|[\W_])|^go$/i;

/** Whether one of the user's folders is this path or lies below it. Such a folder is neither hidden nor temporary. */
export function leadsToUser(folders: readonly string[], location: string): boolean {
  return folders.some((folder) => `${folder}/`.startsWith(`${location}/`));
}

/** Returns the absolute paths of those that no pattern collects. It follows no link. @param outside `TreeFiles.outside` */
export async function outerWrites(
  outside: string,
  isInput: (location: string, stats: Stats) => boolean,
  userFolders: readonly string[],
  patterns: readonly string[],
): Promise<string[]> {
  const isDeclared = declaredBy(patterns.filter((pattern) => pattern.startsWith(`${OUTER_OUTPUTS}/`)));
  const written: string[] = [];
  const folders = [''];
  for (const folder of folders) {
    const entries = ifPossible(() => readdirSync(outside + folder, { withFileTypes: true })) ?? [];
    if (entries.some(({ name }) => CACHE_TAGS.has(name)) && !leadsToUser(userFolders, folder)) continue;
    for (const entry of entries) {
      const location = `${folder}/${entry.name}`;
      const isCache = entry.isDirectory() && (userFolders.includes(folder) ? HOME_CACHE_FOLDER : CACHE_FOLDER).test(entry.name);
      const isSkipped = entry.name.startsWith('.') || isCache || IN_TEMPORARY_FOLDER.test(location);
      if (isSkipped && !leadsToUser(userFolders, location)) continue;
      if (entry.isDirectory()) folders.push(location);
      if (!(entry.isFile() || entry.isSymbolicLink()) || GENERATED_ETC.some((name) => location === `/etc/${name}`)) continue;
      await shareEventLoop();
      const isUnchanged = ifPossible(() => isInput(location, lstatSync(outside + location))) === true;
      if (!isUnchanged && !isDeclared(OUTER_OUTPUTS + location) && written.push(location) >= MAX_FOUND_FILES) return written;
    }
  }
  return written.sort();
}

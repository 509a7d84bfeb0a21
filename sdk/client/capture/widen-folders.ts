import { lstatSync, readdirSync } from 'node:fs';
import path from 'node:path';

import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import { isPersonalFolder } from '../pack/workdir/user-setup.ts';

/** If each shard reads another file of one folder, a trial for each would never end. Such a folder's visible files are all sent. */

const MAX_FOLDER = { bytes: 1024 * MIB, files: 20_000 };

/** The visible regular files directly in a folder. None for a personal or system folder, or if they exceed `MAX_FOLDER`. */
export function visibleFilesIn(folder: string): string[] {
  const isOpen = sharedReason(folder) === undefined && !isPersonalFolder(folder);
  const entries = isOpen ? (ifPossible(() => readdirSync(folder, { withFileTypes: true })) ?? []) : [];
  const files = entries.flatMap((entry) => (entry.isFile() && !entry.name.startsWith('.') ? `${folder}/${entry.name}` : []));
  const bytes = (): number => files.reduce((sum, file) => sum + (ifPossible(() => lstatSync(file).size) ?? 0), 0);
  return files.length <= MAX_FOLDER.files && bytes() <= MAX_FOLDER.bytes ? files : [];
}

/**
 * The folders in which a trial and the earlier ones have each used a file that the other has not, and in which shards have missed further
 * files. A machine's record can therefore only keep a folder from being sent.
 *
 * @param stopsEarly the job ends at its first failure, so no further shard has had a miss
 */
export function foldersToWiden(
  earlier: readonly string[],
  files: readonly string[],
  missed: readonly string[],
  stopsEarly = false,
): string[] {
  const before = new Set(earlier);
  const now = new Set(files);
  const foldersOf = (locations: readonly string[]): Set<string> => new Set(locations.map((location) => path.dirname(location)));
  const ofEarlier = foldersOf(earlier.filter((location) => !now.has(location) && ifPossible(() => lstatSync(location).isFile())));
  const ofMissed = foldersOf(missed.filter((location) => stopsEarly || !now.has(location)));
  const ofTrial = foldersOf(files.filter((location) => !before.has(location)));
  return [...ofTrial].filter((folder) => ofEarlier.has(folder) && ofMissed.has(folder) && visibleFilesIn(folder).length > 0);
}

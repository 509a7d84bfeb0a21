import { type Dirent, lstatSync, readdirSync } from 'node:fs';
import path from 'node:path';

import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { isPackageFile } from '#runtime/secrets/looks-secret.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import { isPersonalFolder } from '../pack/workdir/user-setup.ts';

/** If each shard reads another file of one folder, a trial for each would never end. Such a folder's visible files are all sent. */

const MAX_FOLDER = { bytes: 1024 * MIB, files: 20_000 };

function visibleIn(folder: string, isWanted: (entry: Dirent) => boolean): string[] {
  const isOpen = sharedReason(folder) === undefined && !isPersonalFolder(folder);
  const entries = isOpen ? (ifPossible(() => readdirSync(folder, { withFileTypes: true })) ?? []) : [];
  return entries.flatMap((entry) => (isWanted(entry) && !entry.name.startsWith('.') ? `${folder}/${entry.name}` : []));
}

/** The visible regular files directly in these folders. None of a personal or system folder, or if they exceed `MAX_FOLDER`. */
export function visibleFilesIn(...folders: readonly string[]): string[] {
  const files = folders.flatMap((folder) => visibleIn(folder, (entry) => entry.isFile()));
  const bytes = (): number => files.reduce((sum, file) => sum + (ifPossible(() => lstatSync(file).size) ?? 0), 0);
  return files.length <= MAX_FOLDER.files && bytes() <= MAX_FOLDER.bytes ? files : [];
}

/** As in `foldersToWiden`. */
function parentsToWiden(earlier: readonly string[], used: readonly string[], missed: readonly string[], stopsEarly: boolean): string[] {
  const before = new Set(earlier);
  const now = new Set(used);
  const ofEarlier = new Set(parentsOf(earlier.filter((location) => !now.has(location))));
  const ofMissed = new Set(parentsOf(missed.filter((location) => stopsEarly || !now.has(location))));
  return parentsOf(used.filter((location) => !before.has(location))).filter((folder) => ofEarlier.has(folder) && ofMissed.has(folder));
}

const parentsOf = (locations: readonly string[]): string[] => [...new Set(locations.map((location) => path.dirname(location)))];

/**
 * The folders in which a trial and the earlier ones have each used a file that the other has not, and in which shards have missed further
 * files. A machine's record can therefore only keep a folder from being sent. Within the project, the same holds for sibling folders, such
 * as one for each sample.
 *
 * @param stopsEarly no further shard has had a miss, because it has not run
 */
export function foldersToWiden(
  earlier: readonly string[],
  files: readonly string[],
  missed: readonly string[],
  stopsEarly: boolean,
  workdir: string,
): string[] {
  const earlierFiles = earlier.filter((location) => ifPossible(() => lstatSync(location).isFile()));
  const own = parentsToWiden(earlierFiles, files, missed, stopsEarly).map((folder) => [folder]);
  const siblings = parentsToWiden(parentsOf(earlierFiles), parentsOf(files), parentsOf(missed), stopsEarly)
    .filter((folder) => `${folder}/`.startsWith(`${workdir}/`) && !isPackageFile(`${folder}/`))
    .map((folder) => visibleIn(folder, (entry) => entry.isDirectory()));
  return [...own, ...siblings].filter((folders) => visibleFilesIn(...folders).length > 0).flat();
}

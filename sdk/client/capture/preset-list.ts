import { lstatSync } from 'node:fs';
import path from 'node:path';

import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { type CaptureList, listsProject } from './capture-list.ts';
import { type FirstUpload, isRepeatable, trialObstacle } from './first-upload.ts';

/** What many programs look at without needing it. A job that no trial can repair would fail for these paths, so it has them from the start. Every job also starts with the editable projects of its environment. */

/** The dynamic loader and R test each of their folders when they start, and Python lists its own. */
const TESTED_PATHS = ['LD_LIBRARY_PATH', 'R_LIBS', 'R_LIBS_USER'];
const LISTED_PATHS = ['PYTHONPATH'];
const MAX_DOWNLOADS = { entries: 1000, bytes: 16 * MIB };

export type Preset = Pick<CaptureList, 'used' | 'listed' | 'imported'>;

function searchedFolders({ packing, job, view, workdir, disk }: FirstUpload, names: readonly string[]): string[] {
  const variables = view.scope === 'user' && process.platform === 'linux' ? { ...packing.options.variables, ...job.env } : {};
  const entries = names.flatMap((name) => variables[name]?.split(':') ?? []).map((entry) => path.resolve(workdir, entry));
  return entries.filter((folder) => folder !== workdir && disk.find(folder)?.stats.isDirectory() && sharedReason(folder) === undefined);
}

/** The earlier downloads in the project, which a search such as that of pytest passes. Nothing if they are large. */
function smallDownloads({ packing, workdir, disk }: FirstUpload): string[] {
  const isShown = (location: string): boolean => Boolean(pathBelow(workdir, location)) && !disk.isWrittenByCli(location);
  const found = [...packing.written.keys()].filter((location) => isShown(location) && !disk.excluded.has(location));
  let bytes = 0;
  for (const location of found) {
    const stats = ifPossible(() => lstatSync(location));
    if (stats?.isDirectory() === true) found.push(...(disk.entriesIn(location) ?? []).map(({ name }) => path.join(location, name)));
    else bytes += stats?.size ?? 0;
    if (found.length > MAX_DOWNLOADS.entries || bytes > MAX_DOWNLOADS.bytes) return [];
  }
  return found;
}

function searchedByPrograms(first: FirstUpload): Pick<Preset, 'used' | 'listed'> {
  const { job, spec, disk } = first;
  if (isRepeatable(first) && trialObstacle(first) === undefined) return { used: [], listed: [] };
  const folders = searchedFolders(first, LISTED_PATHS);
  const maySearch = !isRepeatable(first) || listsProject(first.workdir, job.run);
  const downloads = !maySearch || spec.cache === true || job.workdir === false ? [] : smallDownloads(first);
  return {
    used: [...searchedFolders(first, TESTED_PATHS), ...folders, ...downloads],
    listed: folders.flatMap((folder) => disk.find(folder)?.real ?? []),
  };
}

export function presetOf(first: FirstUpload): Preset | undefined {
  if (isCapturedInAdvance(first.job)) return undefined;
  const { roots = [], files = [] } = first.environment?.outerCode ?? {};
  const { used, listed } = searchedByPrograms(first);
  const imported = [...new Set([...roots, ...files.map((file) => path.dirname(first.disk.find(file)?.real ?? file))])];
  return used.length + roots.length + files.length === 0 ? undefined : { used: [...used, ...roots, ...files], listed, imported };
}

import { lstatSync } from 'node:fs';
import path from 'node:path';

import { isHomeCache, isSystemPath } from '#contract/environments/machine-paths.ts';
import { MIB } from '#contract/primitives.ts';
import { ifPossible } from '#runtime/errors.ts';
import { literalStartOf } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { isPersonalFolder } from '../pack/workdir/user-setup.ts';
import { type CaptureList, listsProject } from './capture-list.ts';
import { type FirstUpload, isRepeatable, trialObstacle } from './first-upload.ts';

/** What many programs look at without needing it. A job that no trial can repair would fail for these paths, so it has them from the start. Every job also starts with the editable projects of its environment. */

/** The dynamic loader and R test each of their folders when they start, and Python lists its own. */
const TESTED_PATHS = ['LD_LIBRARY_PATH', 'R_LIBS', 'R_LIBS_USER'];
const LISTED_PATHS = ['PYTHONPATH'];
const MAX_DOWNLOADS = { entries: 1000, bytes: 16 * MIB };

export type Preset = Pick<CaptureList, 'used' | 'listed' | 'imported'>;

const isRepairable = (first: FirstUpload): boolean => isRepeatable(first) && trialObstacle(first) === undefined;

function entriesOf({ packing, job, view, workdir }: FirstUpload, names: readonly string[]): string[] {
  const variables = view.scope === 'user' && process.platform === 'linux' ? { ...packing.options.variables, ...job.env } : {};
  return names.flatMap((name) => variables[name]?.split(':') ?? []).map((entry) => path.resolve(workdir, entry));
}

function searchedFolders(first: FirstUpload, names: readonly string[]): string[] {
  const isFolder = (entry: string): boolean => first.disk.find(entry)?.stats.isDirectory() === true;
  return entriesOf(first, names).filter((entry) => entry !== first.workdir && isFolder(entry) && sharedReason(entry) === undefined);
}

/** As in `JobOrigin`. */
export function unsentPythonPaths(first: FirstUpload): string[] {
  const folders = entriesOf(first, LISTED_PATHS).filter((entry) => isSystemPath(entry) && first.disk.find(entry)?.stats.isDirectory());
  return folders.length > 0 && isRepairable(first) ? [] : folders;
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
  if (isRepairable(first)) return { used: [], listed: [] };
  const folders = searchedFolders(first, LISTED_PATHS);
  const maySearch = !isRepeatable(first) || listsProject(first.workdir, job.run);
  const downloads = !maySearch || spec.cache === true || job.workdir === false ? [] : smallDownloads(first);
  return {
    used: [...searchedFolders(first, TESTED_PATHS), ...folders, ...downloads],
    listed: folders.flatMap((folder) => disk.find(folder)?.real ?? []),
  };
}

/** The links to folders that the first upload lacks: those that lead to outputs, and all visible ones if nothing can add them later. */
function linkedFolders(first: FirstUpload): Pick<Preset, 'used' | 'listed'> {
  const { packing, job, spec, view, workdir, disk, others } = first;
  const hasOwnPaths = view.scope === 'user' && view.workdir === workdir && process.platform === 'linux' && job.workdir !== false;
  const steps = (job.outputs ?? []).flatMap((pattern) => parentsOf(`${literalStartOf(pattern)}/`));
  const named = steps.map((step) => path.join(workdir, step));
  const partial = new Set(isRepeatable(first) ? [] : packing.leftOut.map((entry) => path.dirname(path.join(workdir, entry.path))));
  const visible = [...partial].flatMap((folder) =>
    (disk.entriesIn(folder) ?? []).flatMap((entry) =>
      entry.isSymbolicLink() && entry.name[0] !== '.' ? path.join(folder, entry.name) : [],
    ),
  );
  const isUnsentLink = (location: string): boolean =>
    Boolean(pathBelow(workdir, location)) && !others.has(location) && ifPossible(() => lstatSync(location).isSymbolicLink()) === true;
  const found = { used: [] as string[], listed: [] as string[] };
  for (const location of hasOwnPaths ? new Set([...named, ...visible]) : []) {
    const { real = '', stats } = disk.find(location) ?? {};
    if (!stats?.isDirectory() || !parentsOf(`${location}/`).some(isUnsentLink) || disk.excluded.has(location)) continue;
    // A build tool's link would make its whole cache count.
    const isCache = isHomeCache(pathBelow(first.home, real) ?? '');
    if (sharedReason(real) !== undefined || (isCache && !named.includes(location))) continue;
    // The names in a hidden folder need consent.
    const isHidden = /(^|\/)\.(?!\.(\/|$))/.test(path.relative(workdir, real));
    // The dot makes the selection follow the link.
    found.used.push(`${location}/.`, real);
    const needsNames = !isRepeatable(first) && spec.cache !== true && !isHidden && !isPersonalFolder(real);
    if (needsNames && disk.namesIn(real).length <= MAX_DOWNLOADS.entries) found.listed.push(real);
  }
  return found;
}

export function presetOf(first: FirstUpload): Preset | undefined {
  if (isCapturedInAdvance(first.job)) return undefined;
  const { roots = [], files = [] } = first.environment?.outerCode ?? {};
  const parts = [searchedByPrograms(first), linkedFolders(first)];
  const used = parts.flatMap((part) => part.used);
  const listed = parts.flatMap((part) => part.listed);
  const imported = [...new Set([...roots, ...files.map((file) => path.dirname(first.disk.find(file)?.real ?? file))])];
  return used.length + roots.length + files.length === 0 ? undefined : { used: [...used, ...roots, ...files], listed, imported };
}

import path from 'node:path';

import { GridError } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { INSTALLED } from '../missed/counted-paths.ts';
import { listed } from '../pack/amounts.ts';
import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { repositoryOf } from '../pack/git-ignore.ts';
import { isFolder } from '../pack/walk-files.ts';
import type { CaptureBase } from './capture-base.ts';
import { cacheName, EMPTY_LIST, readCaptureList, writeCaptureList } from './capture-list.ts';
import { groupOf, shortPath } from './capture-summary.ts';
import { CapturedFiles } from './captured-files.ts';
import type { CheckedShard, Difference } from './checked-shard.ts';
import { byRepository, withheldIn } from './git-history.ts';

/** Asks before a repair sends what may be private, or what only a machine has named. */

/** True if the user agrees now, or has done so for any command of this project. Undefined without a terminal. */
async function agrees(
  { packing, job, workdir }: CaptureBase,
  names: readonly string[],
  reason: string,
  label?: string,
): Promise<boolean | undefined> {
  const name = cacheName('consent', workdir, job.constraints?.pools);
  const { shown } = readCaptureList(name) ?? EMPTY_LIST;
  const added = names.filter((each) => !shown.includes(each));
  if (added.length === 0) return true;
  const answer = await packing.options.captureHost?.ask(`${reason}. Send ${label ?? listed(added, Infinity)}?`);
  if (answer === true) writeCaptureList(name, { ...EMPTY_LIST, shown: [...shown, ...added] });
  return answer;
}

/** These files, or those without the hidden paths of the home folder, or why the shards cannot do without them. */
export async function withConsent(files: CapturedFiles, misses: readonly Difference[]): Promise<CapturedFiles | string> {
  const { base, list, tree } = files;
  const { workdir, capture, secrets, sent } = base;
  const home = base.disk.find(base.home)?.real ?? base.home;
  const packages = new Set(list.packages);
  const top = repositoryOf(workdir) ?? home;
  // The repository around the project counts as the project, unless it keeps the home folder. `confirmHistory` judges what git stores.
  const isOfRepository = (location: string): boolean =>
    (pathBelow(top, home) === null && pathBelow(top, location) !== null) ||
    /^[^.](?:(?!\/\.).)*\/\.git(\/|$)/.test(pathBelow(home, location) ?? '');
  function isPrivate(location: string): boolean {
    const name = pathBelow(home, location) ?? '';
    const isOfProject = pathBelow(workdir, location) !== null && pathBelow(workdir, home) === null;
    if (!/(^|\/)\./.test(name) || isOfProject || isOfRepository(location) || sent.has(location) || INSTALLED.test(name)) return false;
    return !secrets.isNamed(location) && !parentsOf(`${location}/`).some((step) => packages.has(step));
  }
  const hidden = [...tree.files.keys(), ...tree.links.keys(), ...list.listed.map((folder) => `${folder}/`)].filter(isPrivate);
  // The names start at the home folder, also if that is the project.
  const view = { ...capture, workdir: '/', home };
  const nameOf = (location: string): string => /^~\/[^.].*?\/\.[^/]*\/?/.exec(shortPath(location, view))?.[0] ?? groupOf(location, view);
  const names = [...new Set(hidden.map(nameOf))];
  const answer = await agrees(base, names, 'The command reads hidden files of your home folder');
  if (answer === true) return files;
  const open = (locations: readonly string[]): string[] => locations.filter((each) => !isPrivate(each));
  const rest = await CapturedFiles.select(base, { ...list, used: open(list.used), listed: open(list.listed), widened: open(list.widened) });
  if (misses.every((miss) => rest.provides(miss) || !files.provides(miss))) return rest;
  return answer === false
    ? `you have declined to send ${listed(names)}`
    : `sending ${listed(names)} needs your consent: run the command once on a terminal`;
}

/** Adds exactly what shards have reported, if the user agrees. `obstacle` says why no trial can confirm it. */
export async function withMissed(files: CapturedFiles, marked: readonly CheckedShard[], obstacle: string): Promise<CapturedFiles | string> {
  const { base, list } = files;
  const { capture, disk, sent, secrets, shardFolders } = base;
  const misses = marked.flatMap((shard) => shard.misses);
  if (misses.some(({ kind }) => kind === 'software')) return obstacle;
  const paths = new Set(misses.flatMap(({ location, named }) => [location, disk.find(named)?.real ?? location]));
  const used = [...paths].filter((location) => base.maySend(location) && !secrets.hasAt(location));
  const folders = used.filter(isFolder);
  // The first upload may name the entries of these folders too.
  const isInPart = (location: string): boolean =>
    isFolder(location) &&
    pathBelow(base.workdir, location) !== null &&
    (location === base.workdir || sent.has(location) || shardFolders.has(location));
  const names = used.filter((each) => !isInPart(each)).map((each) => shortPath(isFolder(each) ? path.join(each, '*') : each, capture));
  const answer = await agrees(base, names, `A machine reports that shards lack files, and ${obstacle}`);
  if (answer !== true) return answer === false ? `you have declined to send ${listed(names)}` : `${obstacle}, and nobody could be asked`;
  const links = misses.flatMap(({ location, named }) => (used.includes(location) ? named : []));
  return CapturedFiles.select(base, {
    ...list,
    used: [...new Set([...list.used, ...used, ...links])],
    listed: [...new Set([...list.listed, ...folders])],
    widened: [...new Set([...list.widened, ...folders.filter((folder) => !isInPart(folder))])],
  });
}

/** @throws GridError if these files have git objects with withheld contents, unless the user agrees */
export async function confirmHistory({ base, tree }: CapturedFiles): Promise<void> {
  for (const [repository, files] of byRepository([...tree.files.keys()].filter((location) => !base.secrets.isNamed(location)))) {
    if (base.secrets.isNamed(repository)) continue;
    const folder = shortPath(repository, base.capture);
    const names = withheldIn(repository, files, base)?.map((location) => shortPath(location, base.capture)) ?? [
      'files that git cannot list',
    ];
    const consent = names.map((name) => `${folder} with ${name}`);
    if ((await agrees(base, consent, `Git’s history has ${listed(names)}`, folder)) === true) continue;
    // Only a capture keeps the path of an input from elsewhere.
    const isInPlace = pathBelow(base.workdir, repository) !== null || isCapturedInAdvance(base.job);
    const fix = `add ${isInPlace ? '' : '--capture '}--input ${folder}, or run the command once on a terminal to agree. --exclude ${folder} hides it`;
    throw new GridError('CONFLICT', `the command reads git’s history, which has ${listed(names)}; ${fix}`);
  }
}

import path from 'node:path';

import type { ClientPath } from '#contract/data/client-paths.ts';
import { type Capture, WORK_PATH } from '#contract/environments/capture.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';

import { type CapturedFiles, type OuterTree, STAND_IN_TIME, type TreeOptions } from '../process-tree.ts';
import { foldersAbove } from './environment-view.ts';
import { type Mount, mountsIn } from './mount-points.ts';
import { sharedFolderMounts } from './system-view.ts';

/**
 * Decides which of the paths that a job names its sandbox can have: the user's working directory and home folder, and outer inputs such as
 * `../data`. None may be in a system folder, where the supervisor's loader searches, or inside another mount, where bubblewrap would follow
 * links. None covers a mount.
 */

/** The sandbox needs these folders for itself and for the system's software. */
export const SYSTEM_FOLDER = /^\/(s?bin|lib(x?32|64)?|usr|etc|proc|sys|dev|run|corpgrid)(\/|$)/;

/** The working directory of a worker whose client has its files below /work. */
const OTHER_WORK_PATH = '/corpgrid-work';

const isWithin = (folder: string, file: string): boolean => `${file}/`.startsWith(`${folder}/`);

export interface JobPaths {
  readonly work: string;
  /** Undefined unless the sandbox has the user's home folder at its own path. */
  readonly home: string | undefined;
  /** The links that lead to `work`: /work, and the path by which the user has entered it. */
  readonly workLinks: readonly string[];
  /** The links among `TreeOptions.tops` that the captured files lack, with their targets, and the folders that need a mount. */
  readonly topLinks: readonly (readonly [string, string])[];
  readonly topFolders: readonly string[];
  readonly hasRoomFor: (location: string) => boolean;
  /** What remains of the system's options beside the captured files of a plain job, and its mounts outside the system folders. */
  readonly system: readonly string[];
  readonly others: readonly Mount[];
  readonly outer: readonly Mount[];
  readonly unplaced: readonly OuterTree[];
  readonly clientPaths: readonly ClientPath[];
  /** The home folder, /var/tmp and the folders above the job's paths, from the top down. One that has any of `others` below it is read-only. */
  readonly folders: readonly { readonly target: string; readonly isWritable: boolean }[];
}

function capturedEntries({ user, root }: TreeOptions): CapturedFiles['entries'] | undefined {
  return user && root && 'entries' in root.files ? root.files.entries : undefined;
}

/** Whether the job may need room in this folder of an image. */
export function needsRoomIn(folder: string, options: TreeOptions): boolean {
  const { user } = options;
  if (user === undefined || SYSTEM_FOLDER.test(folder)) return false;
  if (options.tops?.some((top) => `/${top.path}` === folder)) return true;
  return isWithin(folder, user.workdir) || isWithin(folder, user.home) || capturedEntries(options)?.has(folder.slice(1)) === true;
}

/** Whether a mount of this input at `target` would hide a captured file that the input lacks. */
function hidesCaptured({ place, entries }: OuterTree, target: string, { root }: TreeOptions): boolean {
  if (root === undefined || !('entries' in root.files)) return false;
  const names = new Set(entries.map((entry) => target + entry.path.slice(place.length)));
  return [...root.files.entries.values()].some(
    ({ path: name, time }) => time !== STAND_IN_TIME && isWithin(target, `/${name}`) && !names.has(`/${name}`),
  );
}

/** @param given the options that mount the system's software */
export function placeJob(given: readonly string[], options: TreeOptions, placesOuter: boolean): JobPaths {
  const { user, root, homeFolder, sharedFolders, clientPaths: asked = [] } = options;
  const captured = capturedEntries(options);
  // A captured file takes precedence over the machine's software and the image.
  const system = mountsIn(given).filter(
    ({ option, target }) => option === '--dir' || SYSTEM_FOLDER.test(target) || captured?.has(target.slice(1)) !== true,
  );
  const others = [...system, ...mountsIn(sharedFolderMounts(sharedFolders))].filter(
    ({ option, target }) => option !== '--dir' && target !== '' && !SYSTEM_FOLDER.test(target),
  );
  const taken = others.map(({ target }) => target);
  const isOutside = (location: string): boolean =>
    pathProblem(location.slice(1)) === null && !SYSTEM_FOLDER.test(location) && !taken.some((each) => isWithin(each, location));
  const isFree = (location: string): boolean =>
    isOutside(location) && location !== '/tmp' && !taken.some((each) => isWithin(location, each));

  const usual = asked.some(([, target]) => isWithin(WORK_PATH, target) && isFree(target)) ? OTHER_WORK_PATH : WORK_PATH;
  const work = user === undefined ? (root?.workdir ?? usual) : isFree(user.workdir) ? user.workdir : WORK_PATH;
  taken.push(work);
  const outer: Mount[] = [];
  const unplaced: OuterTree[] = [];
  for (const tree of options.outer ?? []) {
    const target = path.resolve(work, tree.relative);
    if (placesOuter && isFree(target) && !hidesCaptured(tree, target, options)) {
      outer.push(...mountsIn(['--ro-bind', path.join(tree.layer.folder, tree.place), target]));
      taken.push(target);
    } else unplaced.push(tree);
  }

  const clientPaths: ClientPath[] = [];
  for (const [place, target] of asked) {
    if (!isFree(target)) continue;
    clientPaths.push([place, target]);
    taken.push(target);
  }

  const hasOthersIn = (folder: string): boolean => others.some(({ target }) => isWithin(folder, target));
  function homeOf({ workdir, home }: Capture): string | undefined {
    if (isWithin(workdir, home)) return work === workdir ? home : undefined;
    // The root of a job with captured files is writable around the other mounts too.
    return isOutside(home) && (captured !== undefined || !hasOthersIn(home)) ? home : undefined;
  }
  const home = user && homeFolder === undefined ? homeOf({ ...user, home: path.resolve(user.home) }) : undefined;
  const ownHome = home === undefined || isWithin(work, home) ? [] : [home];
  // Captured files have the real links on that path.
  const entered = (user?.workdir === work && root === undefined ? [user.enteredPath ?? []].flat() : []).filter(
    (location) => isFree(location) && !isWithin(location, home ?? ''),
  );
  const ends = [work, ...ownHome, ...outer.map(({ target }) => target), ...entered];
  const rootEntries = root && 'entries' in root.files ? root.files.entries : undefined;
  const tops = (options.tops ?? []).filter(({ kind, path: name }) => (rootEntries?.get(name)?.kind ?? kind) === kind);
  const isUnused = (location: string): boolean => isFree(location) && !ends.some((each) => isWithin(location, each));
  const needsMount = (folder: string): boolean => isOutside(folder) && (folder.lastIndexOf('/') === 0 || hasOthersIn(path.dirname(folder)));
  const topFolders = tops.flatMap(({ kind, path: name }) => (kind === 'folder' ? `/${name}` : [])).filter(needsMount);
  // As in a bundle, such a link is relative and stays below the root.
  const topLinks = tops.flatMap((top): [string, string][] =>
    top.kind === 'link' && placesOuter && isUnused(`/${top.path}`) ? [[`/${top.path}`, path.resolve('/', top.target).slice(1) || '.']] : [],
  );
  const placedTops = [...topFolders, ...topLinks.map(([location]) => location)];
  const temporary = user?.scope === 'user' && isOutside('/var/tmp') ? ['/var/tmp'] : [];
  const folders = [...new Set([...ends.flatMap(foldersAbove), ...ownHome, ...topFolders, ...temporary])]
    .sort()
    .map((target) => ({ target, isWritable: user !== undefined && !hasOthersIn(target) }));
  const linksWork =
    user !== undefined &&
    captured?.has(WORK_PATH.slice(1)) !== true &&
    ![...ends, ...taken, ...placedTops].some((each) => isWithin(WORK_PATH, each));
  function hasRoomFor(location: string): boolean {
    if (location.lastIndexOf('/') === 0) return placedTops.includes(location);
    const above = folders.findLast(({ target }) => isWithin(target, location));
    return isUnused(location) && (root !== undefined || (above?.isWritable ?? isWithin('/tmp', location)));
  }
  return {
    work,
    home,
    workLinks: [...entered, ...(linksWork ? [WORK_PATH] : [])],
    topLinks: topLinks.filter(([location]) => rootEntries?.has(location.slice(1)) !== true),
    topFolders,
    hasRoomFor,
    system: system.flatMap(({ words }) => words),
    others,
    outer,
    unplaced,
    clientPaths,
    folders,
  };
}

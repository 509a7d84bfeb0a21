import { lstatSync, readdirSync, readlinkSync } from 'node:fs';
import path from 'node:path';

import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';

import { type EnvironmentTree, LOADER_PRELOAD_FILE, SHARED_FOLDERS_PATH } from '../process-tree.ts';

/** How a sandbox sees an environment, as arguments for bubblewrap. All of it is read-only. */

/** The sandbox has its own, and hides those of an image. */
const OWN_FOLDERS: ReadonlySet<string> = new Set(['proc', 'dev', 'sys', 'tmp', 'run', 'work', 'corpgrid']);

function statsOf(...names: string[]): ReturnType<typeof lstatSync> {
  return lstatSync(path.join(...names), { throwIfNoEntry: false });
}

/** Whether the environment is an image that sets a time zone. */
export function hasTimeZone(environment: EnvironmentTree | undefined): boolean {
  return environment?.layout === 'root' && statsOf(environment.folder, 'etc', 'localtime') !== undefined;
}

export function prefixMounts(folder: string): string[] {
  // Node looks for packages in the folders above a script, and ES modules ignore NODE_PATH.
  const packages = statsOf(folder, 'node_modules') === undefined ? [] : ['--symlink', `${ENVIRONMENT_PATH}/node_modules`, '/node_modules'];
  return ['--ro-bind', folder, ENVIRONMENT_PATH, ...packages];
}

/** Each top-level entry is mounted by itself, so that the sandbox's own folders need no mount points in the image. */
export function imageMounts(folder: string, hasSharedFolders: boolean): string[] {
  // The supervisor may start as root, and its loader would obey this file.
  if (statsOf(folder, 'etc')?.isDirectory() !== true || statsOf(folder, 'etc', LOADER_PRELOAD_FILE) !== undefined) {
    throw new Error(`${folder} was not prepared as the root of a sandbox`);
  }
  const mounts = readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const source = path.join(folder, entry.name);
    if (OWN_FOLDERS.has(entry.name) || (hasSharedFolders && `/${entry.name}` === SHARED_FOLDERS_PATH)) return [];
    return entry.isSymbolicLink() ? ['--symlink', readlinkSync(source), `/${entry.name}`] : ['--ro-bind', source, `/${entry.name}`];
  });
  // Images link /var/run to it.
  return [...mounts, '--dir', '/run'];
}

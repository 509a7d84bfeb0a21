import { globSync, lstatSync, readdirSync, readlinkSync } from 'node:fs';
import path from 'node:path';

import { AUTHORITIES_PATH, ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';

import { type EnvironmentTree, LOADER_PRELOAD_FILE, SHARED_FOLDERS_PATH } from '../process-tree.ts';

/** How a sandbox sees an environment, as arguments for bubblewrap. All of it is read-only. */

/** The sandbox provides these folders itself, and hides those of an image. */
const OWN_FOLDERS = ['/proc', '/dev', '/sys', '/tmp', '/run', '/work', '/corpgrid'];

/** Mounts the machine's certificate authorities in an image, for programs that a job brings along from its submitter's machine. */
export const IMAGE_AUTHORITIES = ['--ro-bind-try', '/etc/ssl/certs', AUTHORITIES_PATH];

function statsOf(...names: string[]): ReturnType<typeof lstatSync> {
  return lstatSync(path.join(...names), { throwIfNoEntry: false });
}

/** Whether the environment is an image that sets a time zone. */
export function hasTimeZone(environment: EnvironmentTree | undefined): boolean {
  return environment?.layout === 'root' && statsOf(environment.folder, 'etc', 'localtime') !== undefined;
}

/** Whether the environment brings NVIDIA's compiler, from conda or as a wheel. An image always counts as having it. */
export function hasNvrtc(environment: EnvironmentTree | undefined): boolean {
  if (environment?.layout !== 'prefix') return environment !== undefined;
  return globSync(['lib/libnvrtc.so*', 'lib/python*/site-packages/nvidia/*/lib/libnvrtc.so*'], { cwd: environment.folder }).length > 0;
}

export function prefixMounts(folder: string): string[] {
  // Node looks for packages in the folders above a script, and ES modules ignore NODE_PATH.
  const packages = statsOf(folder, 'node_modules') === undefined ? [] : ['--symlink', `${ENVIRONMENT_PATH}/node_modules`, '/node_modules'];
  return ['--ro-bind', folder, ENVIRONMENT_PATH, ...packages];
}

/**
 * Each top-level entry is mounted by itself, so that the sandbox's own folders need no mount points in the image.
 *
 * @param needsRoomIn whether the sandbox must be able to create mount points in a folder
 * @param machineFolder a folder of the machine that the image sees at the same path
 */
export function imageMounts(
  folder: string,
  hasSharedFolders: boolean,
  needsRoomIn: (folder: string) => boolean,
  machineFolder?: string,
): string[] {
  // The supervisor may start as root, and its loader would obey this file.
  if (statsOf(folder, 'etc')?.isDirectory() !== true || statsOf(folder, 'etc', LOADER_PRELOAD_FILE) !== undefined) {
    throw new Error(`${folder} was not prepared as the root of a sandbox`);
  }
  const hidden = new Set([...OWN_FOLDERS, ...(hasSharedFolders ? [SHARED_FOLDERS_PATH] : []), machineFolder]);
  function entriesOf(parent: string): string[] {
    return readdirSync(path.join(folder, parent), { withFileTypes: true }).flatMap((entry) => {
      const source = path.join(folder, parent, entry.name);
      const target = path.join(parent, entry.name);
      if (hidden.has(target)) return [];
      // A mount point cannot be created in a read-only folder, so the folders above it are rebuilt from their entries.
      if (machineFolder?.startsWith(`${target}/`) === true) return entry.isDirectory() ? entriesOf(target) : [];
      if (entry.isDirectory() && needsRoomIn(target)) return ['--dir', target, ...entriesOf(target)];
      return entry.isSymbolicLink() ? ['--symlink', readlinkSync(source), target] : ['--ro-bind', source, target];
    });
  }
  const above = foldersAbove(machineFolder ?? '/').flatMap((each) => ['--dir', each]);
  const own = machineFolder === undefined ? [] : ['--ro-bind', machineFolder, machineFolder];
  // Images link /var/run to /run.
  return [...above, ...entriesOf('/'), ...own, '--dir', '/run'];
}

export function foldersAbove(file: string): string[] {
  const parent = path.dirname(file);
  return parent === '/' ? [] : [...foldersAbove(parent), parent];
}

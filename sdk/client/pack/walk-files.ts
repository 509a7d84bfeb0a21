import { ifPossible } from '#runtime/errors.ts';
import { isExecutable } from '#runtime/files/executable.ts';
import { type Entry, modeOf, withMode } from '#runtime/files/file-entry.ts';
import { checkReadable, lstatSync, path, realpathSync, statSync, system } from '#runtime/files/file-platform.ts';
import { comparePaths, parentsOf } from '#runtime/files/relative-path.ts';

import type { FoundFile } from './found-file.ts';
import { REASONS } from './left-out.ts';
import type { Packing } from './packing.ts';

export { type FoundFile, REASONS };

export function byPath(a: { readonly path: string }, b: { readonly path: string }): number {
  return comparePaths(a.path, b.path);
}

/** Follows links. Null if it is not a regular file. @throws the file system's error if it cannot be read */
export function fileAt(location: string, name: string): FoundFile | null {
  const own = lstatSync(location);
  const stats = own.isSymbolicLink() ? statSync(location) : own;
  if (!stats.isFile()) return null;
  checkReadable(location, stats);
  const { size, mtimeMs: modifiedMs, ctimeMs: changedMs, ino: inode } = stats;
  const executable = isExecutable(location, stats.mode);
  const isUsual = system === 'win32' || system === 'browser' || (stats.mode & 0o777) === modeOf({ executable });
  const file = { path: name, location, size, modifiedMs, changedMs, inode, executable, mode: isUsual ? undefined : stats.mode & 0o777 };
  return stats === own ? file : { ...file, isLink: true };
}

/** The entry of an input folder with this `Stats.mode`. Its owner has all permissions in a shard. */
export function folderEntry(name: string, mode: number): Extract<Entry, { type: 'folder' }> {
  const plain = { type: 'folder', path: name } as const;
  return system === 'win32' || system === 'browser' ? plain : withMode(plain, (mode & 0o777) | 0o700);
}

/** The modes of the folders above an input, from the top; undefined if all are 755. */
export function modesAbove({ folder }: Packing, { path: name, location }: Pick<FoundFile, 'path' | 'location'>): number[] | undefined {
  if (system === 'win32' || system === 'browser') return undefined;
  // A path that leads through a link has other parents than its real location.
  const own = path.join(folder, name);
  const start = ifPossible(() => realpathSync(own) === realpathSync(location)) === true ? own : location;
  const modes = parentsOf(name).map((_, n, all) => (statSync(path.resolve(start, '../'.repeat(all.length - n))).mode & 0o777) | 0o700);
  return modes.some((mode) => mode !== 0o755) ? modes : undefined;
}

export function folderAt(location: string, name: string): FoundFile {
  return { path: name, location, size: 0, modifiedMs: 0, executable: false, isFolder: true };
}

export function isFolder(location: string): boolean {
  return ifPossible(() => statSync(location).isDirectory()) ?? false;
}

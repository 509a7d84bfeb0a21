import { ifPossible } from '#runtime/errors.ts';
import { isExecutable } from '#runtime/files/executable.ts';
import { type Entry, modeOf, withMode } from '#runtime/files/file-entry.ts';
import {
  checkReadable,
  type FolderEntry,
  listFolder,
  lstatSync,
  path,
  realpathSync,
  statSync,
  system,
} from '#runtime/files/file-platform.ts';
import { escapeGlob, globMatcher, patternsBehind } from '#runtime/files/glob.ts';
import { comparePaths, parentsOf } from '#runtime/files/relative-path.ts';

import { counted } from './amounts.ts';
import type { FoundFile } from './found-file.ts';
import { REASONS, unreadableReason } from './left-out.ts';
import type { Packing } from './packing.ts';

export { type FoundFile, REASONS };

export interface Search {
  /** The real path of the folder to search. */
  readonly root: string;
  /** What comes before each path below the root in the result: empty, or a path that ends in `/`. */
  readonly prefix: string;
  readonly include: readonly string[];
  /** A folder that matches is not entered. */
  readonly exclude: readonly string[];
  /** Whether wildcards ignore letter case. */
  readonly ignoresCase?: boolean;
  /** Takes a link to a file as that file. It enters a link to a folder as a shell does. */
  readonly followsLinks: boolean;
  /** Finds folders, and links to folders, instead of files. */
  readonly takesFolders?: boolean;
  /** Leaves out what downloads wrote, and what the command itself writes. */
  readonly skipsWritten: boolean;
}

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

/**
 * Finds the matching regular files or folders, in byte order of their paths. What matches and is not taken is added to `packing.leftOut`,
 * and so are near misses: hidden files, and names that differ from a pattern only in letter case.
 *
 * @throws the file system's error if the root cannot be read
 */
export async function walkFiles(packing: Packing, search: Search): Promise<FoundFile[]> {
  const { root, prefix, include, takesFolders = false } = search;
  const files: FoundFile[] = [];
  const isExcluded = globMatcher(search.exclude, search);
  const matchFile = nearMissMatcher(include, search);
  const folderPatterns = folderPatternsOf(include);
  const matchFolder = folderPatterns === null ? () => true as const : nearMissMatcher(folderPatterns, search);
  const placedPatterns = include.map((pattern) => escapeGlob(prefix) + pattern);
  const leaveOut = (file: string, reason: string): void => void packing.leftOut.push({ path: prefix + file, reason });
  const unlessWritten = (verdict: boolean | string, location: string): boolean | string =>
    verdict === true && search.skipsWritten ? (packing.writtenReason(location, root) ?? true) : verdict;

  function takeFolder(file: string, location: string): void {
    const verdict = unlessWritten(matchFile(file), location);
    if (verdict === true) files.push(folderAt(location, prefix + file));
    else if (verdict !== false) leaveOut(`${file}/`, verdict);
  }

  async function visitFolder(file: string, location: string): Promise<void> {
    if (takesFolders) takeFolder(file, location);
    const verdict = unlessWritten(matchFolder(file), location);
    if (verdict === true) await visit(`${file}/`, location);
    else if (verdict !== false) leaveOut(`${file}/`, verdict);
    else if (!takesFolders && matchFile(file) === true) leaveOut(`${file}/`, REASONS.folder);
  }

  async function visitLinkedFolder(file: string, location: string, entry: FolderEntry): Promise<void> {
    const behind = patternsBehind(placedPatterns, prefix + file);
    if (behind.length === 0) return visitFile(file, location, entry);
    const real = realpathSync(location);
    if (takesFolders) takeFolder(file, location);
    const verdict = unlessWritten(true, real);
    if (typeof verdict === 'string') return leaveOut(`${file}/`, verdict);
    for (const found of await walkFiles(packing, { ...search, root: real, prefix: `${prefix}${file}/`, include: behind }))
      files.push(found);
  }

  function visitFile(file: string, location: string, entry: FolderEntry): void {
    const verdict = unlessWritten(matchFile(file), location);
    const isLink = entry.isSymbolicLink();
    if (verdict === false) {
      if (isLink && matchFolder(file) === true && isFolder(location)) leaveOut(file, REASONS.link);
    } else if (takesFolders) {
      if (isLink && isFolder(location)) takeFolder(file, location);
    } else if (verdict !== true) leaveOut(file, verdict);
    else {
      const found = isLink && !search.followsLinks ? null : fileAt(location, prefix + file);
      if (found === null) leaveOut(file, isLink && (!search.followsLinks || isFolder(location)) ? REASONS.link : REASONS.special);
      else files.push(found);
    }
  }

  async function visit(folder: string, place: string): Promise<void> {
    for (const entry of listFolder(place)) {
      const file = folder + entry.name;
      if (isExcluded(file)) continue;
      const location = `${place}${place.endsWith(path.sep) ? '' : path.sep}${entry.name}`;
      try {
        if (entry.isDirectory()) await visitFolder(file, location);
        else if (search.followsLinks && entry.isSymbolicLink() && isFolder(location)) await visitLinkedFolder(file, location, entry);
        else visitFile(file, location, entry);
      } catch (error) {
        leaveOut(isFolder(location) || entry.isDirectory() ? `${file}/` : file, unreadableReason(error));
      }
      if (files.length % 1000 === 0) packing.step = `finding input files: ${counted(files.length, 'file')}`;
      await packing.pause();
    }
  }

  await visit('', root);
  return files.sort(byPath);
}

export function isFolder(location: string): boolean {
  return ifPossible(() => statSync(location).isDirectory()) ?? false;
}

/** Returns a test that gives true for a match, the reason for a near miss, and false otherwise. */
function nearMissMatcher(patterns: readonly string[], search: Search): (file: string) => boolean | string {
  const matches = globMatcher(patterns, search);
  const matchesFolded = globMatcher(patterns.map((pattern) => pattern.toLowerCase()));
  return (file) => {
    if (matches(file)) return true;
    // Tests whether the path would match if none of its names started with a dot.
    const visible = file.replaceAll(/(?<=^|\/)\./g, '_.');
    if (visible !== file && matches(visible)) return REASONS.hidden;
    return matchesFolded(file.toLowerCase()) && REASONS.letterCase;
  };
}

/** Patterns for the folders that can contain a match. Null if any folder can: a group with `/` in it cannot be cut into parts. */
function folderPatternsOf(patterns: readonly string[]): string[] | null {
  const folders: string[] = [];
  for (const pattern of patterns) {
    const parts = pattern.split('/');
    if (parts.some((part) => part.includes('\\') || part.split('{').length !== part.split('}').length)) return null;
    const depth = (parts.at(-1) ?? '').includes('**') ? parts.length : parts.length - 1;
    for (let n = 1; n <= depth; n++) folders.push(parts.slice(0, n).join('/'));
  }
  return folders;
}

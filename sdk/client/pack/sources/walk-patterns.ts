import { type FolderEntry, listFolder, path, realpathSync } from '#runtime/files/file-platform.ts';
import { escapeGlob, globMatcher, patternsBehind } from '#runtime/files/glob.ts';

import { counted } from '../amounts.ts';
import { REASONS, unreadableReason } from '../left-out.ts';
import type { Packing } from '../packing.ts';
import { byPath, fileAt, folderAt, type FoundFile, isFolder } from '../walk-files.ts';

interface Search {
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

import { isClientRecord } from '#contract/jobs/results-layout.ts';
import { OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import {
  type FolderEntry,
  listFolder,
  lstatSync,
  path,
  readlinkSync,
  realpathSync,
  statIfExists,
  statSync,
} from '#runtime/files/file-platform.ts';
import type { Entry, FileEntry } from '#runtime/files/file-entry.ts';
import { MAX_FILE_SET_ENTRIES } from '#runtime/files/file-set.ts';
import { linkProblem, pathProblem } from '#runtime/files/relative-path.ts';

import { counted, sizeText } from './amounts.ts';
import { pathBelow } from './find-inputs.ts';
import { GitIgnore } from './git-ignore.ts';
import { unreadableReason } from './left-out.ts';
import type { Packing } from './packing.ts';
import { fileAt, folderEntry, type FoundFile, REASONS } from './walk-files.ts';

/** Hidden files that programs load by themselves. Other hidden files may hold a bare password, which nothing would recognize. */
const HIDDEN_SETTINGS = /^\.(env|Renviron|Rprofile)$/;

/** The contents of a bundle before its files are hashed. */
export interface Tree {
  readonly files: FoundFile[];
  /** Links, and the folders that are empty or have a mode. */
  readonly others: Exclude<Entry, FileEntry>[];
  /** With `followsOuterLinks`: the locations of the links that are left out, because they lead to no file. */
  outerLinks?: string[];
}

export interface TreeRules {
  /** What comes before each path below the root: empty, or a path that ends in `/`. */
  readonly prefix: string;
  /** Leaves out hidden and git-ignored files and what downloads wrote. */
  readonly isFiltered: boolean;
  /** Takes a link to a file outside the root as that file. */
  readonly followsOuterLinks?: boolean;
  /** Whether the job gets this file or folder in another way. It is then skipped without a report. */
  readonly isSentOtherwise: (location: string, name: string, entry: FolderEntry) => boolean;
  /** Called as the tree grows, so that it can throw at a limit before the rest is listed. */
  readonly check: (entries: number, bytes: number) => void;
}

export function bundleLimit(name: string): TreeRules['check'] {
  return (entries, bytes) => {
    if (entries <= MAX_FILE_SET_ENTRIES && bytes <= OBJECT_LIMIT) return;
    const limit = bytes > OBJECT_LIMIT ? sizeText(OBJECT_LIMIT) : counted(MAX_FILE_SET_ENTRIES, 'file');
    throw new GridError('TOO_LARGE', `${name} has more than ${limit}, the limit of a bundle`, { fix: 'split it into several inputs' });
  };
}

/**
 * Lists the tree below `root`, which is a real path. What is skipped is added to `packing.leftOut`.
 *
 * @throws the file system's error if the root cannot be read
 */
export async function walkTree(packing: Packing, root: string, rules: TreeRules): Promise<Tree> {
  const { prefix, isFiltered } = rules;
  const tree: Tree = { files: [], others: [] };
  const count = (): number => tree.files.length + tree.others.length;
  let bytes = 0;
  let sentOtherwise = 0;

  function filterReason(location: string, entry: FolderEntry, ignored: GitIgnore): string | null {
    if (entry.name.startsWith('.') && (entry.isDirectory() || !HIDDEN_SETTINGS.test(entry.name))) return REASONS.hidden;
    return packing.writtenReason(location, root) ?? (ignored.ignores(location, entry.isDirectory()) ? REASONS.ignored : null);
  }

  async function takeFolder(name: string, location: string, ignored: GitIgnore | null): Promise<null> {
    const before = count() + sentOtherwise;
    await visit(`${name}/`, location, ignored);
    if (count() + sentOtherwise === before) tree.others.push({ type: 'folder', path: prefix + name });
    return null;
  }

  function keepTime(name: string, modifiedMs: number): void {
    // Inputs are listed before the working directory, whose files they replace.
    if (!isFiltered || !packing.times.has(name)) packing.times.set(name, modifiedMs);
  }

  /** Returns the reason if the entry is not taken. */
  function takeFile(name: string, location: string, entry: FolderEntry): string | null {
    const isLink = entry.isSymbolicLink();
    const target = isLink ? targetInside(root, name, location) : null;
    if (target !== null) {
      tree.others.push({ type: 'link', path: prefix + name, target });
      keepTime(prefix + name, lstatSync(location).mtimeMs);
      return null;
    }
    const isTaken = !isLink || (rules.followsOuterLinks === true && statIfExists(location) !== undefined);
    const file = isTaken ? fileAt(location, prefix + name) : null;
    if (file === null && isLink && rules.followsOuterLinks) (tree.outerLinks ??= []).push(location);
    if (file === null) return isLink ? REASONS.outerLink : REASONS.special;
    tree.files.push(file);
    keepTime(file.path, file.modifiedMs);
    bytes += file.size;
    return null;
  }

  async function visit(folder: string, place: string, inherited: GitIgnore | null): Promise<void> {
    const entries = listFolder(place);
    // A browser does not know the time of a folder.
    const { mtimeMs, mode } = statSync(place);
    if (prefix + folder !== '' && mtimeMs > 0) packing.times.set((prefix + folder).slice(0, -1), mtimeMs);
    const ignored = inherited?.within(place) ?? null;
    const self = folderEntry((prefix + folder).slice(0, -1), mode);
    if (self.path !== '' && self.mode !== undefined) tree.others.push(self);
    const base = place.endsWith(path.sep) ? place : place + path.sep;
    for (const entry of entries) {
      if (isClientRecord(entry.name)) continue;
      const name = folder + entry.name;
      const location = base + entry.name;
      const shown = `${prefix}${name}${entry.isDirectory() ? '/' : ''}`;
      if (packing.excludes(shown, location)) continue;
      if (rules.isSentOtherwise(location, name, entry)) {
        sentOtherwise += 1;
        continue;
      }
      let reason: string | null;
      try {
        const problem = pathProblem(prefix + name);
        reason =
          (ignored && filterReason(location, entry, ignored)) ??
          (problem && `cannot be sent: ${problem}`) ??
          (entry.isDirectory() ? await takeFolder(name, location, ignored) : takeFile(name, location, entry));
      } catch (error) {
        if (error instanceof GridError) throw error;
        reason = unreadableReason(error);
      }
      if (reason !== null) packing.leftOut.push({ path: shown, reason });
      rules.check(count(), bytes);
      if (packing.isPauseDue) await packing.pause();
    }
  }

  await visit('', root, isFiltered ? GitIgnore.above(root) : null);
  return tree;
}

/** The link's target as a relative path that stays below the root, or null. An absolute target below the root is made relative. */
export function targetInside(root: string, name: string, location: string): string | null {
  const target = readlinkSync(location).split(path.sep).join('/');
  let real: string | null = null;
  try {
    real = realpathSync(location);
  } catch {
    // A dangling link is judged by its text: the job may create the target.
  }
  if (real !== null && pathBelow(root, real) === null) return null;
  if (linkProblem(name, target) === null && !path.isAbsolute(target)) return target;
  return real && (path.relative(path.dirname(location), real).split(path.sep).join('/') || '.');
}

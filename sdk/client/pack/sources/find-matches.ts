import type { FileShards } from '#contract/jobs/job-file.ts';
import { GridError } from '#runtime/errors.ts';
import { path, realpathSync, statIfExists, system } from '#runtime/files/file-platform.ts';
import { escapeGlob, literalOf } from '#runtime/files/glob.ts';

import { listed } from '../amounts.ts';
import { filesPatterns } from '../files-patterns.ts';
import { placeOf, prefixOf, refuseExcludedTargets, withRealParent } from '../find-inputs.ts';
import type { Packing } from '../packing.ts';
import { byPath, fileAt, folderAt, type FoundFile, isFolder, REASONS } from '../walk-files.ts';
import { walkFiles } from './walk-patterns.ts';

/** Finds the input files of `shards.each` and `shards.files`. */

/** As in a shell, a pattern that ends in `/` matches only folders. */
function isForFolders(pattern: string): boolean {
  return pattern.endsWith('/') || pattern.endsWith(path.sep);
}

/** The files and folders that match any of the patterns, each once, in byte order of their places in the working directory. */
export async function findEach(packing: Packing, patterns: readonly string[]): Promise<FoundFile[]> {
  const found = new Map<string, FoundFile>();
  for (const pattern of patterns) {
    const reported = packing.leftOut.length;
    const files = await findMatches(packing, pattern);
    if (files.length === 0)
      throw noMatch(packing, `no ${isForFolders(pattern) ? 'folder' : 'file'} matches ${pattern}`, 'shards.each', reported);
    for (const file of files) {
      if (packing.excludes(file.isFolder === true ? `${file.path}/` : file.path, file.location)) continue;
      const other = found.get(file.path) ?? file;
      if (other.location !== file.location) {
        const message = `${other.location} and ${file.location} would both be ${file.path} in the working directory`;
        throw new GridError('BAD_SPEC', message, { path: 'shards.each', fix: 'use one pattern that starts in a folder above both' });
      }
      found.set(file.path, file);
    }
    await packing.pause();
  }
  if (found.size === 0 && patterns.length > 0)
    throw new GridError('BAD_SPEC', `all matches of ${listed(patterns)} are excluded`, { path: 'exclude', fix: 'exclude fewer files' });
  refuseExcludedTargets(packing, found.values());
  // A file that one pattern left out may have matched another.
  const leftOut = packing.leftOut.splice(0).filter((entry) => !found.has(entry.path.replace(/\/$/, '')));
  for (const entry of leftOut) packing.leftOut.push(entry);
  return [...found.values()].sort(byPath);
}

async function findMatches(packing: Packing, pattern: string): Promise<FoundFile[]> {
  const takesFolders = isForFolders(pattern);
  const parts = (path.sep === '/' ? pattern : pattern.replaceAll(path.sep, '/')).replace(/\/$/, '').split('/');
  let isNamedFolder: boolean;
  const exists = (names: readonly string[]): boolean => statIfExists(path.resolve(packing.folder, names.join('/'))) !== undefined;
  try {
    // A name that exists is taken literally: a shell may have expanded the pattern to `take [1].mov`.
    const firstWildcard = parts.findIndex((part, n) => literalOf(part) === null && !exists(parts.slice(0, n + 1)));
    const fixed = firstWildcard < 0 ? parts : parts.slice(0, firstWildcard);
    const names = exists(fixed) ? fixed : fixed.map((part) => part.replaceAll(/\\(.)/gsu, '$1'));
    const location = path.resolve(packing.folder, names.map((name) => `${name}/`).join(''));
    const place = placeOf(packing, location);
    const wildcards = parts.slice(fixed.length).join('/');
    packing.shardPatterns.push([escapeGlob(place), wildcards].filter(Boolean).join('/') + (takesFolders ? '/' : ''));
    if (firstWildcard >= 0) {
      const below = await walkFiles(packing, {
        root: realpathSync(location),
        prefix: prefixOf(place),
        include: [fixed.length > 0 ? `./${wildcards}` : wildcards],
        exclude: [],
        followsLinks: true,
        takesFolders,
        skipsWritten: true,
      });
      // `**` also stands for no folder at all.
      return takesFolders && wildcards === '**' && place !== '' ? [folderAt(withRealParent(location), place), ...below] : below;
    }
    const real = withRealParent(location);
    const file = fileAt(real, place);
    if (file !== null) return [file];
    isNamedFolder = place !== '' && isFolder(real);
    if (takesFolders && isNamedFolder) return [folderAt(real, place)];
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return [];
    throw packing.unreadable(pattern, 'shards.each', error);
  }
  const bare = pattern.replace(/\/+$/, '');
  const fix = `for the files in a folder, write '${bare}/*'${isNamedFolder ? `; for one shard with the whole folder, '${bare}/'` : ''}`;
  throw new GridError('BAD_SPEC', `${pattern} is not a regular file`, { path: 'shards.each', fix });
}

/** With `isPlaced`, the paths are the files' places in the working directory. Otherwise they are relative to the root. */
export async function findFiles(packing: Packing, root: string, { include, exclude }: FileShards, isPlaced: boolean): Promise<FoundFile[]> {
  const patterns = { include: filesPatterns(include), exclude: filesPatterns(exclude) };
  let files: FoundFile[];
  try {
    files = await walkFiles(packing, {
      root: realpathSync(root),
      prefix: isPlaced ? prefixOf(placeOf(packing, root)) : '',
      ...patterns,
      ignoresCase: system === 'darwin' || system === 'win32',
      followsLinks: false,
      skipsWritten: isPlaced,
    });
  } catch (error) {
    throw packing.unreadable(`the folder ${root}`, 'shards.files.root', error);
  }
  files = files.filter((file) => !packing.excludes(file.path, file.location));
  refuseExcludedTargets(packing, files);
  if (files.length === 0) throw noMatch(packing, `no file below ${root} matches ${include.join(', ')}`, 'shards.files.include', 0);
  // The patterns of `each` have no exclusions.
  if (isPlaced && exclude.length === 0)
    packing.shardPatterns.push(...include.map((pattern) => escapeGlob(prefixOf(placeOf(packing, root))) + pattern));
  return files;
}

function noMatch({ leftOut, base }: Packing, message: string, field: string, from: number): GridError {
  const misses = leftOut.slice(from).map((entry) => `${entry.path} ${entry.reason}`);
  const hasFolders = field === 'shards.each' && leftOut.slice(from).some(({ reason }) => reason === REASONS.folder);
  const fix = hasFolders
    ? 'for one shard for each folder, end the pattern with /'
    : `patterns are relative to ${field === 'shards.each' ? base : 'the root'}; * does not match / or a leading dot, and ** matches any number of folders`;
  return new GridError('BAD_SPEC', misses.length === 0 ? message : `${message} (${listed(misses, 2)})`, { path: field, fix });
}

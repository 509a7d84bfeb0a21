import { posix } from 'node:path';

import { followLinks } from '#contract/data/input-links.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MAX_PACKS, MAX_ROW_BYTES, MAX_TABLE_BYTES, type ShardTable, type TableRow } from '#contract/jobs/shard-table.ts';
import { combinedRows, productProblem, type SourceFactor } from '#contract/jobs/spec/shard-product.ts';
import { MAX_SHARDS, MIB, OBJECT_LIMIT, type ObjectRef } from '#contract/primitives.ts';
import { StreamHash } from '#runtime/objects/stream-hash.ts';
import { foldersAbove } from '#runtime/files/file-entry.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { escapeGlob, globMatcher, patternsBehind } from '#runtime/files/glob.ts';
import { comparePaths, parentsOf } from '#runtime/files/relative-path.ts';

import { type SourceBytes, UnusableSources } from './source-bytes.ts';
import type { PlacedFile, SourceFile } from './source-files.ts';

/** Makes the shards of `each` from the files of a job's sources (the jobs in `from`). */

/** The input of one shard: a file, or a folder with the files below it. */
export interface SourceItem {
  readonly path: string;
  readonly isFolder: boolean;
  readonly files: readonly PlacedFile[];
}

const MAX_NAMED_FILES = 5;
const PACK_BYTES = 64 * MIB;

type Matchable = PlacedFile & Partial<SourceFile>;

function byFolder(files: readonly Matchable[]): Map<string, Matchable[]> {
  const folders = new Map<string, Matchable[]>();
  for (const file of files) {
    for (const parent of parentsOf(file.path)) (folders.get(parent) ?? folders.set(parent, []).get(parent))?.push(file);
  }
  return folders;
}

/** The files under the names by which a shell's pattern reaches them through links. */
function filesBehindLinks(files: readonly Matchable[], pattern: string): Matchable[] {
  const targets = new Map<string, string>(
    files.flatMap(({ path, entry }) => (entry.type === 'link' ? [[`/${path}`, entry.target] as const] : [])),
  );
  if (targets.size === 0) return [];
  const byPath = new Map(files.map((file) => [file.path, file]));
  const folders = byFolder(files).set('', [...files]);
  const renamed = (file: Matchable, path: string): Matchable => ({ ...file, path, entry: { ...file.entry, path }, folderModes: [] });
  const wanted = new Map<string, Matchable[]>();
  /** Many links may lead to one large folder, of which the patterns take little. */
  function wantedIn(folder: string, patterns: readonly string[]): Matchable[] {
    const matches = globMatcher(patterns);
    const isWanted = ({ path, entry }: Matchable): boolean =>
      entry.type === 'link' || parentsOf(`${posix.relative(`/${folder}`, `/${path}`)}/`).some(matches);
    const key = [folder, ...patterns].join('\0');
    if (!wanted.has(key)) wanted.set(key, folders.get(folder)?.filter(isWanted) ?? []);
    return wanted.get(key) ?? [];
  }
  let count = 0;
  function behind(link: Matchable, name: string, patterns: readonly string[]): Matchable[] {
    const real = followLinks(`/${link.path}`, (step) => targets.get(step))?.slice(1) ?? '..';
    const file = byPath.get(real);
    const isMatch = globMatcher(patterns)(name);
    if (file?.entry.type === 'file')
      return isMatch && !pattern.endsWith('/') ? [{ ...renamed(file, name), folderModes: link.folderModes ?? [] }] : [];
    const rest = patternsBehind(patterns, name);
    const entries = isMatch && pattern.endsWith('/') ? folders.get(real) : rest.length === 0 ? [] : wantedIn(real, rest);
    return (entries ?? []).flatMap((below) => {
      if ((count += 1) > MAX_SHARDS) throw new UnusableSources(`${pattern} leads through links to more than ${MAX_SHARDS} files`);
      const path = posix.join(name, below.path.slice(real.length));
      const further =
        below.entry.type === 'link'
          ? behind(
              below,
              path,
              rest.map((each) => `${escapeGlob(name)}/${each}`),
            )
          : [];
      return further.length > 0 ? further : renamed(below, path);
    });
  }
  return files.flatMap((file) => (file.entry.type === 'link' ? behind(file, file.path, [pattern]) : []));
}

/** In path order. @throws UnusableSources if a pattern matches nothing */
export function matchSources(files: readonly Matchable[], patterns: readonly string[]): SourceItem[] {
  const items = new Map<string, SourceItem>();
  for (const pattern of patterns) {
    const matches = globMatcher([pattern]);
    const linked = filesBehindLinks(files, pattern);
    // A folder keeps its own links.
    const folders = new Map([...byFolder(linked), ...byFolder(files)]);
    const ofFolders = [...folders].flatMap(([path, below]) => (matches(path) ? { path, isFolder: true, files: withFolders(below) } : []));
    const matching = [...files, ...linked].filter(({ path, entry }) => entry.type === 'file' && matches(path));
    // A pattern such as `*` makes one shard for each stdout, whatever files those commands have also left.
    const isForStdout = matching.some(({ output }) => output?.kind === 'stdout');
    const ofFiles = matching
      .filter(({ output }) => !isForStdout || output?.kind !== 'changes')
      .map((file) => ({ path: file.path, isFolder: false, files: [file] }));
    const [found, others] = pattern.endsWith('/') ? [ofFolders, ofFiles] : [ofFiles, ofFolders];
    if (found.length === 0) throw noMatch(pattern, files, others.length > 0);
    for (const item of found) items.set(item.path, item);
  }
  return [...items.values()].sort((a, b) => comparePaths(a.path, b.path));
}

/** Adds the folders above the files that have a mode, because a shard's folder has the mode from the last file set with files in it. */
export function withFolders(files: readonly PlacedFile[]): PlacedFile[] {
  const folders = files.flatMap((file) => foldersAbove(file.path, file.folderModes).map((entry) => ({ ...file, path: entry.path, entry })));
  return [...new Map([...folders, ...files].map((file) => [file.path, file])).values()].sort((a, b) => comparePaths(a.path, b.path));
}

function noMatch(pattern: string, files: readonly PlacedFile[], matchesOtherKind: boolean): UnusableSources {
  const isForFolders = pattern.endsWith('/');
  const start = `no ${isForFolders ? 'folder' : 'file'} of its sources matches ${pattern}`;
  if (files.length === 0) return new UnusableSources(`${start}: they wrote no files, so check their \`outputs\``);
  const named = files.slice(0, MAX_NAMED_FILES).map(({ path }) => path);
  const more = files.length > named.length ? ` and ${files.length - named.length} more` : '';
  const otherKind = isForFolders
    ? '; for one shard for each file, remove the last /'
    : `; for the files in a folder, write '${pattern}/*', and for one shard for each folder, '${pattern}/'`;
  return new UnusableSources(`${start}: they have ${named.join(', ')}${more}${matchesOtherKind ? otherKind : ''}`);
}

/**
 * Builds the shard table from the outputs of source jobs. A row refers to its file inside the source's output, so no bytes are copied. Only
 * folders, and files of too many outputs, are.
 */
export async function tableOf(
  bytes: SourceBytes,
  items: readonly SourceItem[],
  factors: readonly SourceFactor[] = [],
): Promise<ShardTable> {
  const problem = productProblem(items.length, factors);
  if (problem !== undefined) throw new UnusableSources(`${problem.message}: ${problem.fix}`);
  const objects = new Set(items.flatMap(({ isFolder, files }) => (isFolder ? [] : files.map(({ object }) => object.sha256))));
  const copiesFiles = objects.size > MAX_PACKS / 2;
  const packs = new Map<string, { readonly index: number; readonly object: ObjectRef }>();
  const indexOf = (object: ObjectRef): number => {
    const index = packs.get(object.sha256)?.index ?? packs.size;
    packs.set(object.sha256, { index, object });
    return index;
  };
  const data = new Map<SourceItem, TableRow['data']>();
  const copied: SourceItem[] = [];
  for (const item of items) {
    const [file] = item.files;
    if (sizeOf(item) === 0) continue;
    if (item.isFolder || copiesFiles || file?.entry.type !== 'file') copied.push(item);
    else data.set(item, { pack: indexOf(file.object), offset: file.offset, size: file.entry.size, sha256: file.entry.sha256 });
  }
  const total = copied.reduce((sum, item) => sum + sizeOf(item), 0);
  // Packs are about half full at worst, so the factor 4 keeps the new ones within half of MAX_PACKS.
  for (const group of groupBySize(copied, sizeOf, Math.min(OBJECT_LIMIT, Math.max(PACK_BYTES, (4 * total) / MAX_PACKS)))) {
    const { object, places } = await writePack(bytes, group);
    for (const [item, place] of places) data.set(item, { pack: indexOf(object), ...place });
  }
  let count = 0;
  function* lines(): Generator<Uint8Array> {
    let size = 0;
    for (const item of items) {
      const { entry, folderModes } = item.files[0] ?? {};
      const { executable = false, mode } = !item.isFolder && entry?.type === 'file' ? entry : {};
      const row: TableRow = { path: item.path, ...(executable && { executable }), mode, ...(item.isFolder && { extract: true }) };
      if (!item.isFolder && foldersAbove(item.path, folderModes).length > 0) row.folderModes = folderModes?.slice();
      for (const combined of combinedRows({ ...row, data: data.get(item) }, factors)) {
        const line = Buffer.from(`${JSON.stringify(combined)}\n`);
        size += line.length;
        count += 1;
        if (line.length > MAX_ROW_BYTES || size > MAX_TABLE_BYTES)
          throw new UnusableSources('the values of its shards are too long: give fewer');
        yield line;
      }
    }
  }
  const object = await bytes.put(lines());
  return {
    object,
    count,
    columns: factors.flatMap(({ columns }) => columns),
    packs: Array.from(packs.values(), (pack) => pack.object),
    placeFiles: true,
    ...(factors.length > 0 && { sources: ['each', ...factors.map(({ source }) => source)] }),
  };
}

async function writePack(bytes: SourceBytes, items: readonly SourceItem[]) {
  const places = new Map<SourceItem, { offset: number; size: number; sha256: string }>();
  async function* parts(): AsyncGenerator<Uint8Array> {
    let end = 0;
    for (const item of items) {
      if (sizeOf(item) > OBJECT_LIMIT) {
        throw new UnusableSources(
          `the folder ${item.path} of its sources is larger than ${sizeText(OBJECT_LIMIT)}, the limit of a shard's input`,
        );
      }
      const offset = end;
      using hash = new StreamHash();
      for (const source of item.isFolder ? [bytes.fileSet(item.files)] : item.files.map((file) => bytes.contents(file))) {
        for await (const chunk of source) {
          await hash.update(chunk);
          end += chunk.length;
          yield chunk;
        }
      }
      places.set(item, { offset, size: end - offset, sha256: await hash.digest() });
    }
  }
  return {
    object: await bytes.put(
      parts(),
      items.reduce((sum, item) => sum + sizeOf(item), 0),
    ),
    places,
  };
}

export function bytesOf({ entry }: PlacedFile): number {
  return entry.type === 'file' ? entry.size : 0;
}

export function sizeOf({ isFolder, files }: SourceItem): number {
  return files.reduce((sum, file) => sum + bytesOf(file), isFolder ? encodeListing(files.map(({ entry }) => entry)).length : 0);
}

/** Cuts the list wherever the next item would not fit. An item above the limit is a group by itself. */
export function groupBySize<T>(items: readonly T[], size: (item: T) => number, limit: number): T[][] {
  const groups: T[][] = [];
  let free = 0;
  for (const item of items) {
    const bytes = size(item);
    if (groups.length === 0 || bytes > free) {
      groups.push([]);
      free = limit;
    }
    groups.at(-1)?.push(item);
    free -= bytes;
  }
  return groups;
}

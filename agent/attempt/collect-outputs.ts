import path from 'node:path';

import type { Paced } from '#agent/bulk/paced.ts';
import { MIN_PART_BYTES } from '#agent/bundle/output-parts.ts';
import type { Collecting, LeftFiles } from '#agent/drivers/driver.ts';
import { raiseAdvice } from '#agent/drivers/limit-reasons.ts';
import { quoted } from '#agent/drivers/one-line.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { type Capture, OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { shellWord } from '#contract/jobs/command-text.ts';
import { MIB } from '#contract/primitives.ts';
import { modeOf, withMode } from '#runtime/files/file-entry.ts';
import { encodeListing, FileSetError, MAX_FILE_SET_ENTRIES, resultEntryProblem, sortEntries } from '#runtime/files/file-set.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { escapeGlob } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { rename } from '#runtime/os/rename.ts';

import { capturedSearches } from './captured-outputs.ts';
import { findOutputs, type Found, type FoundFile, type Refuse, refuseUnread, replacesInput, type Search } from './find-outputs.ts';
import { hasOuterLeftovers } from './outer-leftovers.ts';
import { type OutputEntry, writeFileSet } from './write-file-set.ts';

export interface Collection extends Search, Partial<Collecting>, Pick<LeftFiles, 'linked' | 'leftovers'> {
  readonly maxBytes: number;
  /** For a command with a local view. See `TreeFiles.outside`. */
  readonly capture?: Capture | undefined;
  readonly outside?: string | undefined;
  /** The program has not succeeded, or a workspace has its files too. So outputs may be missing, and what cannot be returned is left out. */
  readonly isPartial?: boolean;
  /** If nothing is found, no file set is written. */
  readonly skipsEmpty?: boolean;
  readonly outgoing?: Paced | undefined;
  /** As in `TreeFiles`. */
  readonly tmp?: string;
  readonly others?: readonly string[];
  /** The file to write the file set to. */
  readonly outputPath: string;
  /** The folder from which large files may be moved into the output instead of being copied. */
  readonly movable?: string | undefined;
}

/** The attempt fails with this message. */
class BadOutput extends Error {}

const MAX_NOTES = 10;
const MAX_NAMED = 3;
/** A listing without its entries, less the comma that the last one lacks. */
const LISTING_BYTES = encodeListing([]).length - 1;
const NARROW = 'name the files that you need with --output, or take none with --output none';

const sizeOf = (entry: OutputEntry): number => (entry.type === 'file' ? entry.size : 0);

/**
 * Writes what a program has created, changed or deleted as a file set. A pattern without wildcards must match. Returns null, or the reason
 * why the attempt fails. Rejects only on a fault of the machine.
 */
export async function collectOutputs(collection: Collection): Promise<string | null> {
  const { isPartial, patterns, note } = collection;
  let leftOut = 0;
  const refuse: Refuse = (name, problem, fix) => {
    if (isPartial !== true) throw new BadOutput(`the output ${quoted(name)} ${problem}: ${fix}${patterns ? '' : `; or ${NARROW}`}`);
    if ((leftOut += 1) <= MAX_NOTES) note?.(`warning: the output ${quoted(name)} is left out: it ${problem}`);
  };
  try {
    const described = await describe(await findAll(collection, refuse), collection, refuse);
    const entries = sortEntries(withinLimits(described, collection, refuse));
    if (leftOut > MAX_NOTES) note?.(`warning: ${leftOut - MAX_NOTES} more outputs are left out`);
    if (entries.length > 0 || collection.skipsEmpty !== true) await writeFileSet(collection.outputPath, entries, collection.outgoing);
    return null;
  } catch (error) {
    if (error instanceof BadOutput) return error.message;
    if (error instanceof FileSetError) return `the outputs cannot be collected: ${error.message}`;
    throw error;
  }
}

/** Writes what a failed program has left. The file appears only when it is complete. @throws if there is nothing, or it cannot be read */
export async function collectPartialOutputs(collection: Collection): Promise<void> {
  const outputPath = `${collection.outputPath}.partial`;
  const problem = await collectOutputs({ ...collection, outputPath, isPartial: true, skipsEmpty: true, movable: undefined });
  if (problem !== null) throw new BadOutput(problem);
  await rename(outputPath, collection.outputPath);
}

async function findAll(collection: Collection, refuse: Refuse): Promise<Found[]> {
  const { capture, outside, isPartial, discards } = collection;
  const all: Found[] = [];
  function add(entry: Found): void {
    const problem = resultEntryProblem(entry.type === 'file' ? { type: 'folder', path: entry.path } : entry);
    if (problem === null) all.push(entry);
    else refuse(entry.path, `cannot be collected, because ${problem}`, 'rename it');
  }
  let isIncomplete = false;
  for (const { search, prefix } of capture ? capturedSearches(collection, capture, outside) : [{ search: collection, prefix: '' }]) {
    const { found, missing, caches, omitsWrites } = await findOutputs(search, (name, problem, fix) => refuse(prefix + name, problem, fix));
    isIncomplete ||= omitsWrites === true;
    if (caches.length > 0 && prefix === '') collection.warn?.({ code: 'caches', text: cachesNote(caches) });
    if (isPartial !== true && missing[0] !== undefined) {
      const name = quoted(prefix === '' ? missing[0] : `/${missing[0]}`);
      throw new BadOutput(`the program did not write the declared output ${name}: check its path, or use a wildcard if it is optional`);
    }
    for (const entry of found) add({ ...entry, path: prefix + entry.path });
  }
  if (discards && all.some(replacesInput) && (isIncomplete || (await hasOuterLeftovers(collection, all)))) discards();
  for (const { seenAs, location, stats } of (await collection.leftovers?.(refuse)) ?? [])
    add({ type: 'file', path: OUTER_OUTPUTS + seenAs, location, stats });
  return all;
}

function cachesNote(caches: readonly string[]): string {
  const named = caches.slice(0, MAX_NAMED);
  const more = caches.length > MAX_NAMED ? ` and ${caches.length - MAX_NAMED} more` : '';
  const flags = ['.', ...named.map(escapeGlob)].map((pattern) => `--output ${shellWord(pattern)}`).join(' ');
  return `caches and installed packages are not returned: ${named.map((name) => quoted(name)).join(', ')}${more}. To get them too, add ${flags}`;
}

/** What an entry adds to a file set. */
function bytesOf(entry: OutputEntry): number {
  const listed = entry.type === 'file' ? { ...entry, location: undefined, moveFrom: undefined } : entry;
  return sizeOf(entry) + Buffer.byteLength(`${JSON.stringify(listed)},`);
}

/** Files near the top come first, so that an unpacked data set does not use up the limits before a notebook. */
function withinLimits(entries: readonly OutputEntry[], collection: Collection, refuse: Refuse): OutputEntry[] {
  const paths = new Set<string>();
  let bytes = LISTING_BYTES;
  const ranked = entries.map((entry) => ({ entry, names: parentsOf(`${entry.path}/`) })).sort((a, b) => a.names.length - b.names.length);
  return ranked.flatMap(({ entry, names }) => {
    const size = bytesOf(entry);
    const isTooMany = paths.size + names.filter((name) => !paths.has(name)).length > MAX_FILE_SET_ENTRIES;
    if (isTooMany || bytes + size > collection.maxBytes) {
      if (collection.isPartial !== true) throw isTooMany ? tooMany(entries) : tooLarge(entries, collection);
      const limit = isTooMany ? `${MAX_FILE_SET_ENTRIES} files and folders` : 'the outputs (--max-output)';
      refuse(entry.path, `would exceed the limit of ${limit}`, '');
      return [];
    }
    bytes += size;
    for (const name of names) paths.add(name);
    return entry;
  });
}

function tooMany(entries: readonly OutputEntry[]): BadOutput {
  const groups = Map.groupBy(entries, (entry) => parentsOf(entry.path)[0] ?? '.');
  const fullest = [...groups].sort(([, a], [, b]) => b.length - a.length).slice(0, MAX_NAMED);
  const names = fullest.map(([name, { length }]) => `${quoted(name)} (${length})`).join(', ');
  return new BadOutput(
    `there are more than ${MAX_FILE_SET_ENTRIES} output files, most of them in ${names}: pack them with tar; or ${NARROW}`,
  );
}

function tooLarge(entries: readonly OutputEntry[], collection: Collection): BadOutput {
  const limitMiB = collection.maxBytes / MIB;
  const largest = entries.toSorted((a, b) => sizeOf(b) - sizeOf(a)).slice(0, MAX_NAMED);
  const names = largest.map((entry) => `${quoted(entry.path)} (${sizeText(sizeOf(entry))})`).join(', ');
  const advice = raiseAdvice('outputMiB', Math.floor(limitMiB));
  collection.tooLarge?.(entries.reduce((sum, entry) => sum + bytesOf(entry), LISTING_BYTES));
  return new BadOutput(`the outputs exceed their limit of ${limitMiB} MiB: ${advice}; or ${NARROW}. The largest are ${names}`);
}

/** The files are not read yet, because a sparse file can claim any size. */
async function describe(found: readonly Found[], { workdir, movable }: Collection, refuse: Refuse): Promise<OutputEntry[]> {
  const files = found.filter((entry) => entry.type === 'file');
  const byLocation = Map.groupBy(files, ({ location }) => location);
  async function describeOne({ path: name, location, stats, input, isLink }: FoundFile): Promise<OutputEntry> {
    const entry = await describeFile(location, name, { hashes: false });
    // Through a hard link, a later command could change the file after it is hashed.
    const isSingle = stats.nlink === 1 && byLocation.get(location)?.length === 1 && location === path.join(workdir, name);
    const moveFrom = movable !== undefined && isSingle && stats.size >= MIN_PART_BYTES ? path.join(movable, name) : undefined;
    // Windows has no modes.
    const described = withMode(entry, process.platform === 'win32' ? modeOf(input ?? entry) : stats.mode);
    return { ...described, isLink, location, moveFrom };
  }
  const entries: OutputEntry[] = found.filter((entry) => entry.type !== 'file');
  for (const file of files) {
    try {
      entries.push(await describeOne(file));
    } catch (error) {
      refuseUnread(file.path, error, refuse);
    }
  }
  return entries;
}

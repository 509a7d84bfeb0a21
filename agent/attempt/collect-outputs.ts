import { lstatSync } from 'node:fs';
import path from 'node:path';

import type { Paced } from '#agent/bulk/paced.ts';
import { MIN_PART_BYTES } from '#agent/bundle/output-parts.ts';
import { raiseAdvice } from '#agent/drivers/limit-reasons.ts';
import { quoted } from '#agent/drivers/one-line.ts';
import { hasTime, isStandIn } from '#agent/sandbox/process-tree.ts';
import type { ShardWarning } from '#contract/agent/attempt-report.ts';
import type { Capture } from '#contract/environments/capture.ts';
import { MIB } from '#contract/primitives.ts';
import { encodeListing, FileSetError, MAX_FILE_SET_ENTRIES, sortEntries } from '#runtime/files/file-set.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { outputPathProblem, parentsOf } from '#runtime/files/relative-path.ts';
import { rename } from '#runtime/os/rename.ts';

import { capturedSearches } from './captured-outputs.ts';
import { BadOutput, explainReadErrors, type FoundOutput, OutputFinder, type Search } from './find-outputs.ts';
import { type OutputFile, writeFileSet } from './write-file-set.ts';

export interface Collection extends Search {
  readonly maxBytes: number;
  /** For a captured command. See `TreeFiles.outside`. */
  readonly capture?: Capture | undefined;
  readonly outside?: string | undefined;
  /** Without outputs, no file set is written. */
  readonly skipsEmpty?: boolean;
  readonly outgoing?: Paced | undefined;
  /** The file to write the file set to. */
  readonly outputPath: string;
  /** The folder from which large files may be moved into the output instead of being copied. */
  readonly movable?: string | undefined;
  /** Tells the user of matches that are left out. */
  readonly note?: ((text: string) => void) | undefined;
  /** Called if the outputs exceed `maxBytes`. */
  readonly tooLarge?: (() => void) | undefined;
  /** Tells the user which links, modes and empty folders are not preserved, and which outputs are unchanged inputs. */
  readonly warn?: ((warning: ShardWarning) => void) | undefined;
}

const NO_OUTPUTS = 'there are no outputs';
const MAX_NOTES = 10;
/** An upper bound for what a file adds to the listing, apart from its path. */
const LISTING_BYTES_PER_FILE = 256;

/**
 * Writes a shard's declared outputs as a file set. A wildcard takes only files that the program created or wrote to. A pattern without
 * wildcards must match. Returns null, or the reason why the attempt fails. Rejects only on a fault of the machine.
 */
export async function collectOutputs(collection: Collection): Promise<string | null> {
  let leftOut = 0;
  function leaveOut(name: string, reason: string): void {
    if ((leftOut += 1) <= MAX_NOTES) collection.note?.(`warning: the output ${quoted(name)} is left out: it ${reason}`);
  }
  try {
    const entries = await describeOutputs(collection, leaveOut);
    if (leftOut > MAX_NOTES) collection.note?.(`warning: ${leftOut - MAX_NOTES} more outputs are left out`);
    if (collection.skipsEmpty === true && entries.length === 0) return NO_OUTPUTS;
    await writeFileSet(collection.outputPath, entries, collection.outgoing);
    return null;
  } catch (error) {
    if (error instanceof BadOutput) return error.message;
    if (error instanceof FileSetError) return `the outputs cannot be collected: ${error.message}`;
    throw error;
  }
}

/**
 * Writes what a failed or frozen program has of its declared outputs. The file appears only if there are any, and only when it is complete.
 *
 * @throws if they cannot be collected
 */
export async function collectPartialOutputs(collection: Collection): Promise<void> {
  const outputPath = `${collection.outputPath}.partial`;
  const problem = await collectOutputs({ ...collection, outputPath, isPartial: true, skipsEmpty: true, movable: undefined });
  if (problem === null) await rename(outputPath, collection.outputPath);
  else if (problem !== NO_OUTPUTS) throw new BadOutput(problem);
}

interface Found {
  files: (FoundOutput & { readonly isOuter: boolean })[];
  missing: string[];
  emptyFolders: string[];
}

async function findOutputs(collection: Collection, leaveOut: (name: string, reason: string) => void): Promise<Found> {
  const { capture, outside } = collection;
  let all: Found = { files: [], missing: [], emptyFolders: [] };
  for (const search of capture && outside ? capturedSearches(collection, capture, outside) : [collection]) {
    const { prefix = '' } = search;
    const finder = new OutputFinder(search, (name, reason) => leaveOut(prefix + name, reason));
    const { files, missing } = await finder.find();
    all = {
      files: all.files.concat(files.map((file) => ({ ...file, name: prefix + file.name, isOuter: prefix !== '' }))),
      missing: all.missing.concat(missing.map((name) => (prefix === '' ? name : `/${name}`))),
      emptyFolders: all.emptyFolders.concat(finder.emptyFolders.map((name) => prefix + name)),
    };
  }
  return all;
}

function notWritten(name: string): BadOutput {
  return new BadOutput(
    `the program did not write the declared output ${quoted(name)}: check its path, or use a wildcard if it is optional`,
  );
}

async function describeOutputs(collection: Collection, leaveOut: (name: string, reason: string) => void): Promise<OutputFile[]> {
  const { maxBytes, movable, isPartial = false } = collection;
  const { files, missing, emptyFolders } = await findOutputs(collection, leaveOut);
  const links: string[] = [];
  const privateFiles: string[] = [];
  const hardLinks: { readonly name: string; readonly ino: number }[] = [];
  if (!isPartial && missing[0] !== undefined) throw notWritten(missing[0]);
  const entries: OutputFile[] = [];
  const folders = new Set<string>();
  const unchanged: string[] = [];
  const linkTargets = new Set(files.flatMap(({ isLinked, location }) => (isLinked ? location : [])));
  let bytes = 0;
  let listingBytes = LISTING_BYTES_PER_FILE;
  const checkSize = (size: number): void => {
    if (size <= maxBytes) return;
    collection.tooLarge?.();
    throw new BadOutput(`the outputs exceed their limit of ${maxBytes / MIB} MiB: ${raiseAdvice('outputMiB', Math.floor(maxBytes / MIB))}`);
  };
  for (const { name, location, original, time, isNamed, isLinked, isOptional, isOuter } of files) {
    const { size, mtimeMs, mode, nlink, ino } = await explainReadErrors(name, () => lstatSync(location));
    if (collection.capture !== undefined && isStandIn({ size, mtimeMs })) {
      if (isLinked) leaveOut(name, 'is a link to a file that was not sent');
      else if (isNamed && !isPartial) throw notWritten(name);
      continue;
    }
    const mayBeUnchanged = original?.type === 'file' && original.size === size && hasTime(mtimeMs, time);
    const entryListingBytes = LISTING_BYTES_PER_FILE + Buffer.byteLength(JSON.stringify(name));
    const newFolders = parentsOf(name).filter((folder) => !folders.has(folder));
    const isTooMany = entries.length + folders.size + newFolders.length >= MAX_FILE_SET_ENTRIES;
    if ((isOptional || isPartial) && (bytes + size + listingBytes + entryListingBytes > maxBytes || isTooMany)) {
      const limit = isTooMany ? `${MAX_FILE_SET_ENTRIES} files and folders` : 'the outputs (--max-output)';
      if (!mayBeUnchanged) leaveOut(name, `${isOptional ? 'is the copy of a linked file, and ' : ''}would exceed the limit of ${limit}`);
      continue;
    }
    // The size is checked before hashing, because a sparse file can claim any size.
    if (!mayBeUnchanged) checkSize(bytes + size);
    const entry = await explainReadErrors(name, () => describeFile(location, name, { hashes: mayBeUnchanged }));
    if (mayBeUnchanged && original.sha256 === entry.sha256) {
      if (!isNamed) continue;
      unchanged.push(name);
    }
    const problem = outputPathProblem(name);
    if (problem !== null && isPartial) {
      leaveOut(name, `cannot be collected: ${problem}`);
      continue;
    }
    if (problem !== null) throw new BadOutput(`the output ${quoted(name)} cannot be collected: ${problem}`);
    bytes += size;
    listingBytes += entryListingBytes;
    for (const folder of newFolders) folders.add(folder);
    // Through a hard or symbolic link, a later command could change the file after it is hashed.
    const isMoved = movable !== undefined && !isOuter && size >= MIN_PART_BYTES && nlink === 1 && !linkTargets.has(location);
    entries.push({ ...entry, location, moveFrom: isMoved ? path.join(movable, name) : undefined });
    if (isLinked) links.push(name);
    else if (nlink > 1) hardLinks.push({ name, ino });
    // Neither the group nor others may read the file.
    if ((mode & 0o044) === 0) privateFiles.push(name);
  }
  const converted = Object.entries({
    'symbolic links arrive as copies': links,
    'hard links arrive as separate files': [...Map.groupBy(hardLinks, ({ ino }) => ino).values()].flatMap((same) =>
      same.length > 1 ? same.map(({ name }) => name) : [],
    ),
    'private files arrive with the default mode': privateFiles,
    'empty folders are left out': emptyFolders,
  }).flatMap(([what, names]) =>
    names.length === 0 ? [] : `${what} (${names.sort().slice(0, 3).map(quoted).join(', ')}${names.length > 3 ? ', …' : ''})`,
  );
  if (converted.length > 0)
    collection.warn?.({
      code: 'converted',
      text: `among the outputs, ${converted.join('; ')}. To keep them as they are, pack them with tar`,
    });
  if (unchanged.length > 0) {
    const text = `the uploaded ${unchanged.map(quoted).join(', ')} came back unchanged, because the command did not write to it. Only the first such shard is named`;
    collection.warn?.({ code: 'unchanged', text });
  }
  const sorted = sortEntries(entries);
  checkSize(bytes + encodeListing(sorted).length);
  return sorted;
}

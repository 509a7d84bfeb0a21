import { lstat, readdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { Layer } from '#agent/drivers/driver.ts';
import { planLayers } from '#agent/drivers/process/working-directory.ts';
import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import { MIB } from '#contract/primitives.ts';
import { encodeListing, type Entry, type FileEntry, FileSetError, MAX_FILE_SET_ENTRIES, sortEntries } from '#runtime/files/file-set.ts';
import { describeFile, fileSetBytes } from '#runtime/files/file-set-disk.ts';
import { globMatcher, literalOf } from '#runtime/files/glob.ts';
import { outputPathProblem, parentsOf } from '#runtime/files/relative-path.ts';

export interface Collection {
  /** As the program left it, without the files that were mounted. No process writes to it any more. */
  readonly workdir: string;
  /** What the working directory started with. */
  readonly layers: readonly Layer[];
  readonly patterns: readonly string[];
  readonly maxBytes: number;
  /** The file to write the file set to. */
  readonly outputPath: string;
}

/** The attempt fails with this message. */
class BadOutput extends Error {}

interface Given {
  readonly entry: Entry;
  readonly layer: Layer;
}

/** Deeper paths cannot be outputs. */
const MAX_DEPTH = 64;

const quoted = (name: string): string => JSON.stringify(name.slice(0, 300));

/**
 * Writes a shard's declared outputs as a file set. A wildcard takes only files that the program created or wrote to. A pattern without
 * wildcards must match. Returns null, or the reason why the attempt fails. Rejects only on a fault of the machine.
 */
export async function collectOutputs(collection: Collection): Promise<string | null> {
  try {
    const { entries, locations } = await describeOutputs(collection);
    await writeFile(
      collection.outputPath,
      fileSetBytes(entries, (entry) => locations.get(entry.path) ?? ''),
    );
    return null;
  } catch (error) {
    if (error instanceof BadOutput) return error.message;
    if (error instanceof FileSetError) return `the outputs cannot be collected: ${error.message}`;
    throw error;
  }
}

async function describeOutputs(collection: Collection): Promise<{ entries: FileEntry[]; locations: ReadonlyMap<string, string> }> {
  const { workdir, layers, patterns, maxBytes } = collection;
  const given = new Map<string, Given>(layers.flatMap((layer) => layer.entries.map((entry) => [entry.path, { entry, layer }] as const)));
  const literals = new Set(patterns.flatMap((pattern) => literalOf(pattern) ?? []));
  const { files, folders } = await findMatches(workdir, patterns, given);
  const locations = new Map(files.map((name) => [name, path.join(workdir, name)]));
  for (const name of literals) {
    const original = given.get(name);
    if (locations.has(name) || folders.has(name)) continue;
    // A copy that is missing was deleted by the program.
    const wasMounted =
      original?.entry.type === 'file' && (original.layer.readOnly || planLayers([original.layer]).entries.get(name)?.kind !== 'copy');
    if (wasMounted) locations.set(name, path.join(original.layer.folder, name));
    else
      throw new BadOutput(
        `the program did not write the declared output ${quoted(name)}: check its path, or use a wildcard if it is optional`,
      );
  }
  const entries: FileEntry[] = [];
  let bytes = 0;
  const checkSize = (size: number): void => {
    if (size <= maxBytes) return;
    throw new BadOutput(`the outputs exceed their limit of ${maxBytes / MIB} MiB: raise it with --max-output or limits.outputMiB`);
  };
  for (const [name, location] of locations) {
    const original = literals.has(name) ? undefined : given.get(name)?.entry;
    const { size, mtimeMs } = await readable(name, lstat(location));
    const mayBeUnchanged = original?.type === 'file' && original.size === size && mtimeMs === FILE_TIME * 1000;
    // Before hashing: a sparse file can claim any size.
    if (!mayBeUnchanged) checkSize(bytes + size);
    const entry = await readable(name, describeFile(location, name));
    if (mayBeUnchanged && original.sha256 === entry.sha256) continue;
    const problem = outputPathProblem(name);
    if (problem !== null) throw new BadOutput(`the output ${quoted(name)} cannot be collected: ${problem}`);
    bytes += size;
    entries.push(entry);
  }
  const sorted = sortEntries(entries);
  checkSize(bytes + encodeListing(sorted).length);
  return { entries: sorted, locations };
}

/** The program chooses the names and the modes of its files. */
async function readable<T>(name: string, read: Promise<T>): Promise<T> {
  return read.catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'EACCES') throw new BadOutput(`the output ${quoted(name)} is not readable: do not remove its read permission`);
    if (error.code === 'ENOENT' || error.code === 'ENAMETOOLONG')
      throw new BadOutput(`the name of the output ${quoted(name)} is too long or not UTF-8`);
    throw error;
  });
}

/** The regular files that match, or lie in a folder that matches. Follows no link. */
async function findMatches(
  workdir: string,
  patterns: readonly string[],
  given: ReadonlyMap<string, Given>,
): Promise<{ files: string[]; folders: ReadonlySet<string> }> {
  const matches = globMatcher(patterns);
  const files: string[] = [];
  const folders = new Set<string>();

  async function visit(folder: string, isTaken: boolean): Promise<void> {
    if (isTaken) folders.add(folder);
    const listing = readdir(path.join(workdir, folder), { withFileTypes: true });
    for (const entry of await (isTaken ? readable(folder, listing) : listing.catch(ignoreUnreadable))) {
      const name = folder === '' ? entry.name : `${folder}/${entry.name}`;
      const isMatch = isTaken || matches(name);
      const original = given.get(name);
      if (entry.isDirectory()) {
        if (isMatch || parentsOf(name).length < MAX_DEPTH) await visit(name, isMatch);
        continue;
      }
      if (!isMatch || original?.layer.readOnly === true || (entry.isSymbolicLink() && original?.entry.type === 'link')) continue;
      if (!entry.isFile()) {
        const kind = entry.isSymbolicLink() ? 'a symbolic link' : entry.isFIFO() ? 'a FIFO' : 'a socket or a device';
        throw new BadOutput(`the output ${quoted(name)} is ${kind}: only regular files are collected, so copy its contents instead`);
      }
      if (files.push(name) > MAX_FILE_SET_ENTRIES)
        throw new BadOutput(`there are more than ${MAX_FILE_SET_ENTRIES} output files: pack them into an archive`);
    }
  }

  await visit(
    '',
    patterns.some((pattern) => literalOf(pattern) === ''),
  );
  return { files, folders };
}

function ignoreUnreadable(error: NodeJS.ErrnoException): never[] {
  if (error.code === 'EACCES' || error.code === 'ENOENT' || error.code === 'ENAMETOOLONG') return [];
  throw error;
}

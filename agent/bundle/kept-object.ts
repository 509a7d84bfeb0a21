import { createReadStream } from 'node:fs';
import { access, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { type ByteFile, bytesFile, concatFiles } from '#contract/gguf/gguf-writer.ts';
import { ChunkList } from '#runtime/chunks/chunk-list.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { encodeListing, readFileSet } from '#runtime/files/file-set.ts';
import { rename } from '#runtime/os/rename.ts';

import type { Listed } from './fetch-listed.ts';

/**
 * Reads an entry of the bundle cache as the object that it was made from, so that its chunks need no storage of their own. An entry may
 * be incomplete or damaged, and its reader verifies each chunk. `KEPT` names the files and folders in an entry's folder.
 */
export const KEPT = {
  /** The object's scope (its tenant and pools) as a line of JSON, and the chunk list. It is written before the download. */
  chunkList: 'chunks',
  /** The bytes of an object that is not extracted. */
  object: 'object',
  /** A folder with a shard's own input file at its path in the working directory. `object` is then a symbolic link to it. */
  own: 'own',
  /** The tree of a file set, and its listing. The listing is named `partialListing` until the tree is complete. */
  files: 'files',
  listing: 'listing',
  partialListing: 'listing.part',
} as const;

export function writeChunkList(entryFolder: string, { scope, list }: Listed): Promise<void> {
  return writeFile(path.join(entryFolder, KEPT.chunkList), [`${JSON.stringify(scope)}\n`, list.bytes], { mode: 0o600 });
}

/** Null if the entry has no valid chunk list. */
export async function readChunkList(entryFolder: string, size: number): Promise<Listed | null> {
  try {
    const bytes = await readFile(path.join(entryFolder, KEPT.chunkList));
    const end = bytes.indexOf('\n');
    return { scope: String(JSON.parse(bytes.toString('utf8', 0, end))), list: new ChunkList(bytes.subarray(end + 1), size) };
  } catch {
    return null;
  }
}

/** Moves a folder whose file `name` is a hard link to the entry's object into the entry, where the file has no other link. Returns its new path. */
export async function moveIntoEntry(entryFolder: string, folder: string, name: string): Promise<string> {
  await rename(folder, path.join(entryFolder, KEPT.own));
  await rm(path.join(entryFolder, KEPT.object));
  await symlink(path.join(KEPT.own, name), path.join(entryFolder, KEPT.object));
  return path.join(entryFolder, KEPT.own);
}

async function openKept(entryFolder: string, size: number): Promise<ByteFile> {
  const at = (...names: string[]): string => path.join(entryFolder, ...names);
  const listingIn = (name: string) => readFileSet(createReadStream(at(name)), ({ entries }) => entries);
  const isTree = await access(at(KEPT.files)).then(
    () => true,
    () => false,
  );
  if (!isTree) return diskFile(at(KEPT.object), size);
  const entries = await listingIn(KEPT.partialListing).catch(() => listingIn(KEPT.listing));
  const files = entries.flatMap((entry) => (entry.type === 'file' ? [diskFile(at(KEPT.files, entry.path), entry.size)] : []));
  return concatFiles([bytesFile(encodeListing(entries)), ...files]);
}

/** The entry's files are opened at the first read. */
export function keptFile(entryFolder: string, size: number): ByteFile {
  let opened: Promise<ByteFile> | undefined;
  return {
    size,
    async *read(start, end) {
      yield* (await (opened ??= openKept(entryFolder, size))).read(start, end);
    },
  };
}

const SAMPLED_CHUNKS = 32;

/** How many of some evenly spread chunks of `wanted` the other object has. */
export function overlapOf(wanted: ChunkList, other: ChunkList): number {
  const samples = Array.from({ length: SAMPLED_CHUNKS }, (_, n) => wanted.at(Math.floor((n * wanted.length) / SAMPLED_CHUNKS)));
  return samples.filter((chunk) => chunk !== undefined && other.offsetOf(chunk) !== null).length;
}

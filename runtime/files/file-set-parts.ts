import { type ByteFile, bytesFile, concatFiles } from '#contract/gguf/gguf-writer.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import { sha256Of } from './file-platform.ts';
import { encodeListing, type Entry, FileSetError, MAX_FILE_SET_ENTRIES, MAX_LISTING_BYTES, readFileSet } from './file-set.ts';

/** A large tree is stored as parts: file sets with consecutive ranges of its sorted entries (decision 0079). */

/** The name of the tree with these parts, and their total size. No object has that name. Votes sign it, so it must never change. */
export function refOfParts(parts: readonly ObjectRef[]): ObjectRef {
  const lines = parts.map(({ sha256, size }) => `${sha256} ${size}\n`);
  return {
    sha256: sha256Of(Buffer.from(`corpgrid.parts.v1\n${lines.join('')}`)),
    size: parts.reduce((sum, { size }) => sum + size, 0),
  };
}

export function isRefOfParts({ sha256, size }: ObjectRef, parts: readonly ObjectRef[]): boolean {
  const expected = refOfParts(parts);
  return expected.sha256 === sha256 && expected.size === size;
}

/** Returns a function to call with the entries of each part. It throws FileSetError as soon as they cannot fit one listing. */
export function listingLimit(): (entries: readonly Entry[]) => readonly Entry[] {
  let count = 0;
  let length = 0;
  return (entries) => {
    count += entries.length;
    for (const entry of entries) length += entry.path.length + (entry.type === 'link' ? entry.target.length : 0);
    if (count > MAX_FILE_SET_ENTRIES || length > MAX_LISTING_BYTES) throw new FileSetError('the list of files is too long');
    return entries;
  };
}

/** The one file set of the whole tree. Only the parts' listings are read here. @throws FileSetError */
export async function joinParts(parts: readonly ByteFile[]): Promise<ByteFile> {
  const counted = listingLimit();
  const entries: (readonly Entry[])[] = [];
  const contents: ByteFile[] = [];
  for (const part of parts) {
    const { entries: own, listingBytes } = await readFileSet(part.read(0, part.size), (reader) => reader);
    entries.push(counted(own));
    contents.push({ size: part.size - listingBytes, read: (start, end) => part.read(listingBytes + start, listingBytes + end) });
  }
  return concatFiles([bytesFile(encodeListing(entries.flat())), ...contents]);
}

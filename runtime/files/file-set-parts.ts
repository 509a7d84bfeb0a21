import type { ObjectRef } from '../objects/objects.ts';
import { sha256Of } from './file-platform.ts';
import type { Entry } from './file-entry.ts';
import { encodeListing, FileSetError, MAX_FILE_SET_ENTRIES, MAX_LISTING_BYTES, readFileSet } from './file-set.ts';

/** A large tree is stored as parts: file sets with consecutive ranges of its sorted entries (decision 0079). */

interface Placed {
  /** The folder of the tree to which the part's paths are relative. Default: the root. */
  readonly folder?: string | undefined;
}

export type PartRef = ObjectRef & Placed;

function lineOf({ sha256, size, folder }: PartRef): string {
  return `${sha256} ${size}${folder === undefined ? '' : ` ${JSON.stringify(folder)}`}\n`;
}

/** Tells the parts of a tree apart, which may have one object in two folders. It is a valid file name. */
export function keyOfPart(part: PartRef): string {
  return part.folder === undefined ? part.sha256 : sha256Of(Buffer.from(lineOf(part)));
}

/** The entries of a part with their paths in the tree. */
export function placeEntries({ folder }: Placed, entries: readonly Entry[]): readonly Entry[] {
  return folder === undefined ? entries : entries.map((entry) => ({ ...entry, path: `${folder}/${entry.path}` }));
}

/** The name of the tree with these parts, and their total size. No object has that name. Votes sign it, so it must never change. */
export function refOfParts(parts: readonly PartRef[]): ObjectRef {
  return {
    sha256: sha256Of(Buffer.from(`corpgrid.parts.v1\n${parts.map(lineOf).join('')}`)),
    size: parts.reduce((sum, { size }) => sum + size, 0),
  };
}

export function isRefOfParts({ sha256, size }: ObjectRef, parts: readonly PartRef[]): boolean {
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

interface ReadablePart extends Placed {
  readonly size: number;
  read(start: number, end: number): AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

export interface JoinedParts {
  readonly entries: readonly Entry[];
  readonly size: number;
  open(): AsyncIterable<Uint8Array>;
}

/** The one file set of the whole tree. Only the parts' listings are read here. @throws FileSetError */
export async function joinParts(parts: readonly ReadablePart[]): Promise<JoinedParts> {
  const counted = listingLimit();
  const listed: { readonly part: ReadablePart; readonly entries: readonly Entry[]; readonly listingBytes: number }[] = [];
  for (const part of parts) {
    const { entries, listingBytes } = await readFileSet(part.read(0, part.size), (reader) => reader);
    listed.push({ part, entries: counted(placeEntries(part, entries)), listingBytes });
  }
  const entries = listed.flatMap((each) => each.entries);
  const listing = encodeListing(entries);
  return {
    entries,
    size: listed.reduce((sum, { part, listingBytes }) => sum + part.size - listingBytes, listing.length),
    async *open() {
      yield listing;
      for (const { part, listingBytes } of listed) if (listingBytes < part.size) yield* part.read(listingBytes, part.size);
    },
  };
}

import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { throttledDiskWork, withPageEviction } from '#agent/bulk/paced.ts';
import { extractFileSet } from '#runtime/files/extract-file-set.ts';
import { fileSetBytes } from '#runtime/files/file-set-disk.ts';
import { keyOfPart, placeEntries, refOfParts } from '#runtime/files/file-set-parts.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { encodeListing, FileSetError, readFileSet } from '#runtime/files/file-set.ts';
import { diskOf, isOutOfSpace } from '#runtime/os/disk-space.ts';
import { rename } from '#runtime/os/rename.ts';

import { requireRoom } from './disk-room.ts';
import { receive, type WantedObject } from './fetch-listed.ts';
import type { FileSnapshot, InheritedRecords } from './file-snapshot.ts';
import { KEPT, partFolder, readPartIndex } from './kept-object.ts';
import { type Transfer, TransferError } from './transfer.ts';

/** An extracted file set, or the extracted parts of a bundle. */
export interface Tree {
  readonly folder: string;
  readonly entries: readonly Entry[];
  /** The entries of each part, by its key. */
  readonly listings?: ReadonlyMap<string, readonly Entry[]> | undefined;
  readonly snapshot: FileSnapshot;
}

/** A tree before its snapshot is taken. */
export interface Extracted extends Pick<Tree, 'entries' | 'listings'> {
  readonly inherited?: InheritedRecords | undefined;
}

/**
 * Extracts a file set into the new folder `target` while it downloads, and checks its SHA-256. After a failure the caller removes the
 * folder.
 */
export async function fetchTree(
  wanted: WantedObject,
  target: string,
  transfer: Transfer,
  onListing?: (entries: readonly Entry[]) => Promise<void>,
): Promise<readonly Entry[]> {
  await requireRoom(wanted.body.size, () => diskOf(path.dirname(target)));
  await mkdir(target, { mode: 0o755 });
  return receive(wanted, transfer, async (received) => {
    const files: string[] = [];
    const bytes = withPageEviction(transfer, received, files);
    // This view has no `return`, so a failed extraction leaves the download open.
    const view = { [Symbol.asyncIterator]: () => ({ next: () => bytes.next() }) };
    try {
      return await extractFileSet(view, target, onListing, (file) => files.push(file));
    } catch (error) {
      // Reads on to the end, where the download checks the hash and throws if the store has damaged the file set.
      if (error instanceof FileSetError) while ((await bytes.next()).done !== true);
      throw error;
    } finally {
      await bytes.return(undefined);
    }
  });
}

/** Whether what a download has written is worth keeping after this error. */
export function mayResume(error: unknown): boolean {
  const isDamaged = error instanceof FileSetError || (error instanceof TransferError && error.failure?.code === 'damaged-object');
  return !isDamaged && !isOutOfSpace(error);
}

/** `fetchTree` into the folder of a cache entry or of a part, where the listing is kept too. A part's files go `below` the root. */
export async function extractIntoEntry(wanted: WantedObject, folder: string, transfer: Transfer, below = ''): Promise<readonly Entry[]> {
  const target = path.join(folder, KEPT.files, below);
  if (below !== '') await mkdir(path.dirname(target), { recursive: true, mode: 0o755 });
  const partialListing = path.join(folder, KEPT.partialListing);
  const entries = await fetchTree(wanted, target, transfer, (all) => writeFile(partialListing, encodeListing(all)));
  await rename(partialListing, path.join(folder, KEPT.listing));
  return entries;
}

/** The contents of a cache entry if it still gives the bundle's bytes, or null. @throws if a file cannot be read */
export async function verifyEntry(entryFolder: string, sha256: string, transfer: Transfer): Promise<Extracted | null> {
  const root = path.join(entryFolder, KEPT.files);
  const parts = (await readPartIndex(entryFolder))?.parts;
  if (parts !== undefined && refOfParts(parts).sha256 !== sha256) return null;
  const listings = new Map<string, readonly Entry[]>();
  for (const part of parts ?? [{ sha256, size: 0 }]) {
    const listing = path.join(parts === undefined ? entryFolder : partFolder(entryFolder, keyOfPart(part)), KEPT.listing);
    const entries = await readFileSet(createReadStream(listing), (reader) => reader.entries);
    if ((await hashOfFiles(path.join(root, part.folder ?? ''), entries, transfer)) !== part.sha256) return null;
    listings.set(keyOfPart(part), placeEntries(part, entries));
  }
  const entries = [...listings.values()].flat();
  return (await hasOnly(root, entries)) ? { entries, listings } : null;
}

/** An overlay would also show a file that was added. */
async function hasOnly(root: string, entries: readonly Entry[]): Promise<boolean> {
  const found = (await readdir(root, { recursive: true, withFileTypes: true })).filter((each) => !each.isDirectory());
  return found.length === entries.filter(({ type }) => type !== 'folder').length;
}

async function hashOfFiles(root: string, entries: readonly Entry[], transfer: Transfer): Promise<string> {
  const hash = createHash('sha256');
  const files: string[] = [];
  const bytes = fileSetBytes(entries, (entry) => {
    files.push(path.join(root, entry.path));
    return path.join(root, entry.path);
  });
  for await (const chunk of throttledDiskWork(transfer, bytes, files)) hash.update(chunk);
  return hash.digest('hex');
}

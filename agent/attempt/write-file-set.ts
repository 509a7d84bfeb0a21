import { writeFileSync } from 'node:fs';
import { chmod, open, truncate, writeFile } from 'node:fs/promises';

import { throttledDiskWork, type Paced } from '#agent/bulk/paced.ts';
import { hashFile } from '#agent/bundle/fetch-object.ts';
import { partPath } from '#agent/bundle/output-parts.ts';
import { hashedContents } from '#runtime/files/file-set-disk.ts';
import type { FileEntry, ResultEntry } from '#runtime/files/file-entry.ts';
import { encodeListing, sortEntries } from '#runtime/files/file-set.ts';
import { writeChunks } from '#runtime/files/write-chunks.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { freeBytes } from '#runtime/chunks/free-bytes.ts';
import { MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';
import { rename } from '#runtime/os/rename.ts';

interface OutputFile extends FileEntry {
  readonly location: string;
  /** The path from which the file may be moved beside the output instead of being copied into it (output-parts.ts). */
  readonly moveFrom?: string | undefined;
}

export type OutputEntry = OutputFile | Exclude<ResultEntry, FileEntry>;

/**
 * Writes the file set of these sorted entries, whose hashes need not be known. Each file is moved or copied, and is read once. The listing
 * then gets the hashes, which does not change its length.
 *
 * @throws FileSetError if the entries are invalid, or a file has become shorter
 */
export async function writeFileSet(target: string, entries: readonly OutputEntry[], paced: Paced | undefined): Promise<void> {
  const hashed: FileEntry[] = [];
  const files = entries.filter((entry) => entry.type === 'file');
  const listing = encodeListing(entries);
  const hashedListing = (): Buffer => encodeListing(sortEntries([...entries.filter((entry) => entry.type !== 'file'), ...hashed]));
  let offset = listing.length;
  async function* bytesUntilNextMovedFile(): AsyncGenerator<Uint8Array> {
    if (hashed.length === 0) yield listing;
    for (const entry of files.slice(hashed.length)) {
      const part = partPath(target, offset);
      offset += entry.size;
      if (await move(entry, part)) return void hashed.push({ ...entry, sha256: await hashFile(part, paced) });
      hashed.push({ ...entry, sha256: yield* hashedContents(entry, entry.location) });
    }
  }
  if (files.every(({ moveFrom }) => moveFrom === undefined) && files.reduce((sum, { size }) => sum + size, offset) <= MAX_BATCH_BYTES) {
    const bytes = await joinChunks(throttledDiskWork(paced, bytesUntilNextMovedFile(), []));
    bytes.set(hashedListing());
    writeFileSync(target, bytes);
    return freeBytes(bytes);
  }
  do {
    await using file = await open(target, hashed.length === 0 ? 'w' : 'a');
    await writeChunks(file, throttledDiskWork(paced, bytesUntilNextMovedFile(), [target]), { flushesEarly: true });
    await file.truncate(offset);
  } while (hashed.length < files.length);
  await writeFile(target, hashedListing(), { flag: 'r+' });
}

async function move({ moveFrom, size }: OutputFile, part: string): Promise<boolean> {
  if (moveFrom === undefined) return false;
  try {
    await rename(moveFrom, part);
  } catch {
    // The file is an unchanged input of an overlay, or its folder is read-only or on another disk.
    return false;
  }
  // The program has chosen the mode, and may have reserved blocks beyond the end.
  await chmod(part, 0o600);
  await truncate(part, size);
  return true;
}

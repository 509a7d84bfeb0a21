import { isExecutable } from './executable.ts';
import { checkReadable, createSha256, lstatSync, open } from './file-platform.ts';
import type { FileEntry, ResultEntry } from './file-entry.ts';
import { encodeListing, FileSetError } from './file-set.ts';
import { MEDIUM_FILE_BYTES, readSmallFile, shareEventLoop } from './small-files.ts';

/** Makes file sets from files on disk. Memory use does not depend on the size of the files. */

const CHUNK_BYTES = 1024 * 1024;

/** The first `size` bytes of a regular file, or all of a shorter one. */
export async function* fileChunks(location: string, size: number): AsyncGenerator<Uint8Array> {
  if (size <= MEDIUM_FILE_BYTES) return yield await readSmallFile(location, size);
  const handle = await open(location, 'regular');
  try {
    for (let at = 0; at < size;) {
      const buffer = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, size - at));
      const { bytesRead } = await handle.read(buffer, 0, buffer.length, at);
      if (bytesRead === 0) return;
      at += bytesRead;
      yield buffer.subarray(0, bytesRead);
    }
  } finally {
    await handle.close();
  }
}

/**
 * Hashes the regular file at `location` and returns its entry under the path `name`. Without `hashes` its contents are not read, and the
 * entry has a placeholder for `writeFileSet`.
 *
 * @throws if it is a link or not a regular file
 */
export async function describeFile(location: string, name: string, { hashes = true } = {}): Promise<FileEntry> {
  await shareEventLoop();
  const stats = lstatSync(location);
  if (!stats.isFile()) throw new FileSetError(`${JSON.stringify(name)} is not a regular file`);
  checkReadable(location, stats);
  const hash = createSha256();
  if (hashes) for await (const chunk of fileChunks(location, stats.size)) hash.update(chunk);
  return { type: 'file', path: name, size: stats.size, sha256: hash.digest('hex'), executable: isExecutable(location, stats.mode) };
}

/**
 * The bytes of the file set with these sorted entries. `locate` returns the place of a file on disk.
 *
 * @throws FileSetError if the entries are invalid, or a file no longer matches its entry
 */
export async function* fileSetBytes(entries: readonly ResultEntry[], locate: (entry: FileEntry) => string): AsyncGenerator<Uint8Array> {
  yield encodeListing(entries);
  for (const entry of entries) {
    if (entry.type !== 'file' || entry.size === 0) continue;
    if ((yield* hashedContents(entry, locate(entry))) !== entry.sha256) throw changedError(entry);
  }
}

/** Yields the contents of an entry's file, and returns their SHA-256. @throws FileSetError if the file has become shorter */
export async function* hashedContents(entry: FileEntry, location: string): AsyncGenerator<Uint8Array, string> {
  const hash = createSha256();
  let missing = entry.size;
  for await (const chunk of fileChunks(location, entry.size)) {
    hash.update(chunk);
    missing -= chunk.length;
    yield chunk;
  }
  if (missing > 0) throw changedError(entry);
  return hash.digest('hex');
}

function changedError({ path }: FileEntry): FileSetError {
  return new FileSetError(`${JSON.stringify(path)} changed while it was being read`);
}

import { open, writeFile } from 'node:fs/promises';

import { hashedContents } from './file-set-disk.ts';
import { encodeListing, type FileEntry } from './file-set.ts';
import { writeChunks } from './write-chunks.ts';

/**
 * Writes the file set of these sorted files, whose hashes need not be known. Each file is read once, and hashed while it is copied. The
 * listing then gets those hashes, which does not change its length.
 *
 * @param through may delay the bytes
 * @throws FileSetError if the entries are invalid, or a file has become shorter
 */
export async function writeFileSet(
  target: string,
  files: readonly FileEntry[],
  locate: (entry: FileEntry) => string,
  through = (bytes: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> => bytes,
): Promise<void> {
  const hashed: FileEntry[] = [];
  async function* bytes(): AsyncGenerator<Uint8Array> {
    yield encodeListing(files);
    for (const entry of files) hashed.push({ ...entry, sha256: yield* hashedContents(entry, locate(entry)) });
  }
  const file = await open(target, 'w');
  try {
    await writeChunks(file, through(bytes()), { flushesEarly: true });
  } finally {
    await file.close();
  }
  await writeFile(target, encodeListing(hashed), { flag: 'r+' });
}

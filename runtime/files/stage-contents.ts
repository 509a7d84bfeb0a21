import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import { chmod, copyFile, stat } from 'node:fs/promises';
import path from 'node:path';

import type { FileEntry } from './file-entry.ts';
import { mismatchError } from './file-set.ts';
import { writeNewFile } from './write-chunks.ts';

/** A file whose contents are a range of a larger object. */
interface PackedFile extends FileEntry {
  readonly part: number;
  readonly offset: number;
}

/**
 * Writes each file to a new, numbered file in `folder`, and returns these by the files' paths. Each part is read once, from its start.
 *
 * @param mode of an executable file, less the umask
 * @throws FileSetError if a part does not have a file's contents
 */
export async function stageContents(
  files: readonly PackedFile[],
  open: (part: number) => AsyncGenerator<Uint8Array>,
  folder: string,
  mode: number,
): Promise<Map<string, string>> {
  const staged = new Map<string, string>();
  const byHash = new Map<string, string>();
  let reader: { part: number; chunks: AsyncGenerator<Uint8Array>; chunk: Uint8Array; at: number } | undefined;

  async function* contentsOf(file: PackedFile): AsyncGenerator<Uint8Array> {
    if (reader?.part !== file.part) {
      await reader?.chunks.return(undefined);
      reader = { part: file.part, chunks: open(file.part), chunk: new Uint8Array(), at: 0 };
    }
    const hash = createHash('sha256');
    const end = file.offset + file.size;
    while (file.size > 0) {
      const bytes = reader.chunk.subarray(Math.max(0, file.offset - reader.at), Math.max(0, end - reader.at));
      hash.update(bytes);
      if (bytes.length > 0) yield bytes;
      if (reader.at + reader.chunk.length >= end) break;
      const next = await reader.chunks.next();
      if (next.done === true) break;
      reader.at += reader.chunk.length;
      reader.chunk = next.value;
    }
    if (hash.digest('hex') !== file.sha256) throw mismatchError(file);
  }

  try {
    for (const [n, file] of files.toSorted((a, b) => a.part - b.part || a.offset - b.offset).entries()) {
      const location = path.join(folder, String(n));
      const equal = byHash.get(file.sha256);
      if (equal === undefined) await writeNewFile(location, contentsOf(file), mode, file.size);
      else await copyFile(equal, location, constants.COPYFILE_FICLONE);
      byHash.set(file.sha256, location);
      staged.set(file.path, location);
    }
  } finally {
    await reader?.chunks.return(undefined);
  }
  for (const location of files.flatMap((file) => (file.executable ? [] : (staged.get(file.path) ?? []))))
    await chmod(location, (await stat(location)).mode & 0o666);
  return staged;
}

import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { FileEntry } from '#runtime/files/file-entry.ts';
import { encodeListing, sortEntries } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

/** Contents by relative path. */
export type Files = Readonly<Record<string, string>>;

type Contents = Readonly<Record<string, string | Uint8Array>>;

export function entriesOf(files: Contents): FileEntry[] {
  return sortEntries(
    Object.entries(files).map(([name, text]) => {
      const bytes = Buffer.from(text);
      return { type: 'file', path: name, size: bytes.length, sha256: sha256Hex(bytes), executable: false } as const;
    }),
  );
}

export function fileSetOf(files: Contents): Buffer {
  const entries = entriesOf(files);
  return Buffer.concat([encodeListing(entries), ...entries.map((entry) => Buffer.from(files[entry.path] ?? ''))]);
}

/** A file set as a faulty or hostile device could write it: nothing is checked. */
export function uncheckedFileSet(entries: readonly unknown[], contents = ''): Buffer {
  return Buffer.from(`corpgrid.files.v1\n${JSON.stringify(entries)}\n${contents}`);
}

export async function writeFiles(folder: string, files: Readonly<Record<string, string | Uint8Array>>): Promise<void> {
  for (const [name, contents] of Object.entries(files)) {
    await mkdir(path.dirname(path.join(folder, name)), { recursive: true });
    await writeFile(path.join(folder, name), contents);
  }
}

/** The regular files below a folder, without the records of a results folder. */
export async function readFiles(folder: string): Promise<Files> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  const names = entries.filter((entry) => entry.isFile()).map((entry) => path.relative(folder, path.join(entry.parentPath, entry.name)));
  const kept = names.filter((name) => !/^(shards|receipts|partial)\.json$/.test(name));
  return Object.fromEntries(await Promise.all(kept.map(async (name) => [name, await readFile(path.join(folder, name), 'utf8')] as const)));
}

import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

/**
 * Marks the folder of a cache entry that a model server uses. Weights and their environments are larger than the caches, and a request waits
 * for their download. So they do not count towards their cache's size, and leave only for a full disk, the machine's limit or an erasure.
 */
const MARK = 'server';

export function markForServer(folder: string, bytes: number): Promise<void> {
  return writeFile(path.join(folder, MARK), String(bytes));
}

/** The size of a marked entry, or undefined for any other. */
export async function serverBytesOf(folder: string): Promise<number | undefined> {
  return Number(await readFile(path.join(folder, MARK), 'utf8').catch(() => '')) || undefined;
}

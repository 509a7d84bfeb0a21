import { statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';

/**
 * The text of a file that the agent polls and that usually does not exist; null in that case. The synchronous check uses the kernel's cache of
 * names. It costs an idle agent less CPU time than a failed read, which wakes another thread and creates an error.
 *
 * @throws if the file exists and cannot be read
 */
export async function readPolledFile(file: string): Promise<string | null> {
  if (statSync(file, { throwIfNoEntry: false }) === undefined) return null;
  return readFile(file, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw error;
  });
}

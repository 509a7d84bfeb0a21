import { readFile } from 'node:fs/promises';

/** Whether a call failed because its file, folder or program does not exist. */
export function isMissing(error: unknown): boolean {
  return (error as NodeJS.ErrnoException | null | undefined)?.code === 'ENOENT';
}

/** For `catch`: any other error is thrown again. */
export function nullIfMissing(error: unknown): null {
  if (isMissing(error)) return null;
  throw error;
}

/** The text of a file, or null if it does not exist. */
export function readIfPresent(file: string): Promise<string | null> {
  return readFile(file, 'utf8').catch(nullIfMissing);
}

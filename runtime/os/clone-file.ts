import { execFile } from 'node:child_process';
import { constants, copyFile, stat } from 'node:fs/promises';
import { promisify } from 'node:util';

/** A smaller file is copied in less time than a program takes to start. */
const MIN_CP_BYTES = 4 * 1024 * 1024;

/** Copies a file between absolute paths. Where the file system can, the copy shares its blocks until either file changes. */
export async function cloneFile(source: string, target: string): Promise<void> {
  const copy = (): Promise<void> => copyFile(source, target, constants.COPYFILE_FICLONE);
  if (process.platform !== 'darwin' || (await stat(source)).size < MIN_CP_BYTES) return copy();
  // Node does not clone on macOS.
  await promisify(execFile)('/bin/cp', ['-c', source, target]).catch(copy);
}

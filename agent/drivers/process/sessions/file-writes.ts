import { createHash } from 'node:crypto';

import { walkFolder } from '../walk-folder.ts';

/** Servers keep their own state in hidden files, and rewrite them whenever an open browser tab polls. */
const HIDDEN_PATH = /(^|\/)\./;

/** A text that changes when a file below the folder is written, renamed or deleted. Hidden files and folders do not count. */
export async function writesFingerprint(folder: string): Promise<string> {
  const hash = createHash('sha256');
  await walkFolder(folder, (name, stats) => {
    if (!stats.isDirectory() && !HIDDEN_PATH.test(name)) hash.update([name, stats.size, stats.mtimeMs, ''].join('\0'));
    return true;
  });
  return hash.digest('hex');
}

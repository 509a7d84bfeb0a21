import { createHash } from 'node:crypto';

import { walkFolder } from './walk-folder.ts';

const HIDDEN_PATH = /(^|\/)\./;

/** A text that changes when a file below the folder is written, renamed or deleted. */
export async function writesFingerprint(folder: string, { skipsHidden = false } = {}): Promise<string> {
  const hash = createHash('sha256');
  await walkFolder(folder, (name, stats) => {
    if (!stats.isDirectory() && !(skipsHidden && HIDDEN_PATH.test(name))) hash.update([name, stats.size, stats.mtimeMs, ''].join('\0'));
    return true;
  });
  return hash.digest('hex');
}

import path from 'node:path';

import { installProgram } from '#runtime/programs/programs.js';

/** Installs bubblewrap, which takes seconds, and returns its executable. Undefined if it could not be installed. */
export function installBubblewrap(): string | undefined {
  const folder = installProgram('bubblewrap');
  return folder === undefined ? undefined : path.join(folder, 'bin', 'bwrap');
}

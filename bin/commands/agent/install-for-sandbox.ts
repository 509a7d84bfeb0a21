import path from 'node:path';

import type { InstallForSandbox } from '#agent/sandbox/bubblewrap/find-bubblewrap.ts';
import { installProgram } from '#runtime/programs/programs.js';

/** Takes seconds at the first call. */
export const installForSandbox: InstallForSandbox = (name) => {
  const folder = installProgram(name);
  return folder === undefined ? undefined : path.join(folder, 'bin', name === 'bubblewrap' ? 'bwrap' : name);
};

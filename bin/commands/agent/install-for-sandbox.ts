import path from 'node:path';

import type { InstallForSandbox } from '#agent/sandbox/bubblewrap/find-bubblewrap.ts';
import { installProgram } from '#runtime/programs/programs.js';

/** Installs a program that the sandbox needs, and returns its path, or undefined on failure. An installation blocks the thread. */
export const installForSandbox: InstallForSandbox = (name) => {
  const folder = installProgram(name);
  return folder === undefined ? undefined : path.join(folder, 'bin', name === 'bubblewrap' ? 'bwrap' : name);
};

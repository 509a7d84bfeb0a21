import path from 'node:path';
import { GridError } from '#runtime/errors.ts';
import { visualCppProblem } from '#runtime/os/windows/visual-cpp.ts';
import { installProgram } from '#runtime/programs/programs.js';

/** The PostgreSQL executables. */
export interface Binaries {
  /** A relocatable folder with `bin/` and everything that those programs need. */
  readonly root: string;
  readonly postgres: string;
  readonly initdb: string;
  readonly pgCtl: string;
}

/**
 * Finds the embedded server's executables, and installs them if necessary.
 * @throws GridError DATABASE if they cannot be installed on this machine
 */
export async function findBinaries(): Promise<Binaries> {
  const root = installProgram('postgresql');
  if (root === undefined) {
    const problem = process.platform === 'win32' ? visualCppProblem() : undefined;
    if (problem !== undefined) throw new GridError('DATABASE', `PostgreSQL does not start: ${problem.reason}.`, { fix: problem.fix });
    throw new GridError('DATABASE', 'PostgreSQL could not be installed for the embedded database; the output above says why.', {
      fix: 'Install micromamba, which installs it from conda-forge, or set DATABASE_URL to a PostgreSQL 15 or newer.',
    });
  }
  return binariesIn(root);
}

export function binariesIn(root: string): Binaries {
  const program = (name: string): string => path.join(root, 'bin', process.platform === 'win32' ? `${name}.exe` : name);
  return { root, postgres: program('postgres'), initdb: program('initdb'), pgCtl: program('pg_ctl') };
}

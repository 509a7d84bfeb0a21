import { existsSync } from 'node:fs';
import { readFile, symlink } from 'node:fs/promises';
import path from 'node:path';
import { z } from 'zod';
import { GridError } from '#runtime/errors.ts';
import { bringProgram } from '#runtime/programs/programs.js';

/** The programs of PostgreSQL. */
export interface Binaries {
  /** A folder that can be moved as a whole: it has `bin/`, and all that the programs there need. */
  readonly root: string;
  readonly postgres: string;
  readonly initdb: string;
  readonly pgCtl: string;
}

const LinksSchema = z.array(z.object({ source: z.string(), target: z.string() }));

/**
 * The programs that the embedded server is made of; they are brought when they are not there yet.
 * @throws GridError DATABASE when they cannot be had on this machine
 */
export async function findBinaries(): Promise<Binaries> {
  const root = bringProgram('postgresql');
  if (root === undefined) {
    throw new GridError('DATABASE', 'There is no PostgreSQL for the embedded database; the lines above say why.', {
      fix: 'Install micromamba, which installs it from conda-forge, or set DATABASE_URL to a PostgreSQL 15 or newer.',
    });
  }
  await completeLinks(root);
  return binariesIn(root);
}

export function binariesIn(root: string): Binaries {
  const program = (name: string): string => path.join(root, 'bin', process.platform === 'win32' ? `${name}.exe` : name);
  return { root, postgres: program('postgres'), initdb: program('initdb'), pgCtl: program('pg_ctl') };
}

/**
 * Packages of npm hold no symbolic links: the one of PostgreSQL lists those that its libraries need, for an install script that we do not run.
 * Makes the ones that are missing and answers how many. Two processes may do it at once.
 */
export async function completeLinks(root: string): Promise<number> {
  const list = path.join(root, 'pg-symlinks.json');
  if (!existsSync(list)) return 0;
  let made = 0;
  for (const { source, target } of LinksSchema.parse(JSON.parse(await readFile(list, 'utf8')))) {
    const link = path.join(root, '..', target);
    if (existsSync(link)) continue;
    try {
      await symlink(path.relative(path.dirname(link), path.join(root, '..', source)), link);
      made += 1;
    } catch (error) {
      if (!(error instanceof Error && 'code' in error && error.code === 'EEXIST')) throw error;
    }
  }
  return made;
}

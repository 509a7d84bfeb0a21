import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { clusterFolder } from '#runtime/database/embedded/cluster-folder.ts';

import { madeOnce } from './made-once.ts';

/** The fixtures that depend on the sources. Each is made once in a run of the test commands, which then remove this folder. */
const FOLDER = process.env['TEST_FIXTURES'];

const run = promisify(execFile);

/** Unlike Node's copy, this one keeps the owner of a database's files. */
export const copy = (...sourcesAndTarget: string[]): Promise<unknown> => run('cp', ['-a', ...sourcesAndTarget]);

/**
 * Puts a migrated database into a data folder, which saves its first start initdb and the migrations. The grid still creates its own keys
 * and chooses its own port. Outside the test commands this does nothing, so benchmarks measure a real first start.
 */
export async function addMigratedDatabase(dataFolder: string): Promise<void> {
  if (FOLDER === undefined || process.platform === 'win32') return;
  const migrate = (folder: string) => run(process.execPath, [path.join(import.meta.dirname, 'migrate-database.main.ts'), folder]);
  const { data, secret } = clusterFolder(await madeOnce(path.join(FOLDER, 'database'), migrate));
  // Under root, the cluster may have been relocated.
  if (!existsSync(data)) return;
  await mkdir(dataFolder, { recursive: true, mode: 0o700 });
  await copy(data, secret, dataFolder);
}

/** Writes the modules of the npm package to `dist`. */
export async function addCompiledModules(dist: string): Promise<void> {
  const { compileModules } = await import('../../scripts/package/compile.ts');
  if (FOLDER === undefined) return compileModules(dist);
  await mkdir(dist, { recursive: true });
  await copy(`${await madeOnce(path.join(FOLDER, 'package'), compileModules)}/.`, dist);
}

import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import path from 'node:path';

import { GridError } from '#runtime/errors.ts';

import type { DatabaseLog } from '../database-log.ts';
import { isFree } from './free-port.ts';
import { readPostmasterPid } from './postmaster-pid.ts';
import { postgresIn } from './processes.ts';

/**
 * Removes an unreadable `postmaster.pid`, which keeps PostgreSQL from starting, unless a server still runs. Outside Linux, only a port in
 * use can show that one does.
 */
export async function removeDamagedLock(dataFolder: string, port: number | null, log?: DatabaseLog): Promise<void> {
  const file = path.join(dataFolder, 'postmaster.pid');
  if (!existsSync(file) || (await readPostmasterPid(dataFolder)) !== null || (await postgresIn(dataFolder)).length > 0) return;
  if (process.platform !== 'linux' && port !== null && !(await isFree(port))) {
    throw new GridError('DATABASE', `The lock file ${file} is damaged.`, { fix: `Stop the program on port ${port}, and start again.` });
  }
  log?.warn({ file }, 'Removing a damaged lock file of the database.');
  await rm(file, { force: true });
}

import { readdir, readFile, readlink, realpath } from 'node:fs/promises';
import { uptime } from 'node:os';

import { isAlive } from '#runtime/os/processes.ts';

import type { PostmasterPid } from './postmaster-pid.ts';

/** Inspects PostgreSQL processes that need not be our children. Most of this works only on Linux. */

/** Whether the process is a PostgreSQL with this working directory, as a server and all its children have. Null if unknown. */
export async function isPostgresIn(pid: number, dataFolder: string): Promise<boolean | null> {
  if (process.platform !== 'linux') return null;
  try {
    // Check the name first: it is world-readable, but the working directory is not.
    if ((await readFile(`/proc/${pid}/comm`, 'utf8')).trim() !== 'postgres') return false;
    return (await readlink(`/proc/${pid}/cwd`)) === (await realpath(dataFolder));
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    return code === 'ENOENT' || code === 'ESRCH' ? false : null;
  }
}

/** Whether the server that wrote a lock file may still be running. After a power failure, its pid often belongs to another program. */
export async function mayBeRunning(lock: PostmasterPid, dataFolder: string): Promise<boolean> {
  if (!isAlive(lock.pid) || belongsToAnotherUser(lock.pid)) return false;
  return (await isPostgresIn(lock.pid, dataFolder)) ?? !isBeforeBoot(lock.startedAt ?? Infinity, Date.now(), uptime());
}

/** Whether the process belongs to another user. Only root runs its server as another user, and root can signal any process. */
function belongsToAnotherUser(pid: number): boolean {
  if (process.getuid?.() === 0) return false;
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

const BOOT_TIME_TOLERANCE_SECONDS = 60;

/** Whether a time, in seconds since 1970, is before the machine's last boot. */
export function isBeforeBoot(seconds: number, nowMs: number, uptimeSeconds: number): boolean {
  return seconds < nowMs / 1_000 - uptimeSeconds - BOOT_TIME_TOLERANCE_SECONDS;
}

/** The pids of all PostgreSQL processes in this folder. Empty outside Linux. */
export async function postgresIn(dataFolder: string): Promise<number[]> {
  if (process.platform !== 'linux') return [];
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name)).map(Number);
  const found = await Promise.all(pids.map((pid) => isPostgresIn(pid, dataFolder)));
  return pids.filter((_, index) => found[index] === true);
}

/** Sends a signal, and ignores a process that has already exited. */
export function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'ESRCH')) throw error;
  }
}

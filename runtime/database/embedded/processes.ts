import { readdir, readFile, readlink, realpath } from 'node:fs/promises';
import { uptime } from 'node:os';

import { isAlive } from '#runtime/os/processes.ts';

import type { PostmasterPid } from './postmaster-pid.ts';

/** The processes of PostgreSQL, which need not be our children. Only Linux answers. */

/** Whether the process is a PostgreSQL at work in this folder (a server and all its children live in it). Null: cannot tell. */
export async function isPostgresIn(pid: number, dataFolder: string): Promise<boolean | null> {
  if (process.platform !== 'linux') return null;
  try {
    // The name first: everybody may read it, and only few where another one works.
    if ((await readFile(`/proc/${pid}/comm`, 'utf8')).trim() !== 'postgres') return false;
    return (await readlink(`/proc/${pid}/cwd`)) === (await realpath(dataFolder));
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    return code === 'ENOENT' || code === 'ESRCH' ? false : null;
  }
}

/** Whether the server that wrote a lock file can still be at work there. After a power cut its pid is often that of another program. */
export async function mayBeAtWork(lock: PostmasterPid, dataFolder: string): Promise<boolean> {
  if (!isAlive(lock.pid) || isOfAnother(lock.pid)) return false;
  return (await isPostgresIn(lock.pid, dataFolder)) ?? !isBeforeBoot(lock.startedAt ?? Infinity, Date.now(), uptime());
}

/** Only root has its server run as somebody else, and he may send signals to everybody. */
function isOfAnother(pid: number): boolean {
  if (process.getuid?.() === 0) return false;
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

const SLACK_S = 60;

/** Whether that moment, in seconds since 1970, lies before the machine's last start. */
export function isBeforeBoot(seconds: number, nowMs: number, uptimeSeconds: number): boolean {
  return seconds < nowMs / 1_000 - uptimeSeconds - SLACK_S;
}

/** The pids of all PostgreSQL processes in this folder. Empty where nobody can say. */
export async function postgresIn(dataFolder: string): Promise<number[]> {
  if (process.platform !== 'linux') return [];
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name)).map(Number);
  const found = await Promise.all(pids.map((pid) => isPostgresIn(pid, dataFolder)));
  return pids.filter((_, index) => found[index] === true);
}

/** Sends a signal; a process that is gone already is no error. */
export function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'ESRCH')) throw error;
  }
}

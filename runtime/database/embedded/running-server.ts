import { rm } from 'node:fs/promises';
import path from 'node:path';

import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import { GridError } from '#runtime/errors.ts';
import { isAlive } from '#runtime/os/processes.ts';

import { isConnectionLost } from '../connection-errors.ts';
import type { DatabaseLog } from '../database-log.ts';
import type { Cluster } from './cluster.ts';
import { removeDamagedLock } from './damaged-lock.ts';
import { connectToOwn } from './identity.ts';
import { readPostmasterPid } from './postmaster-pid.ts';
import { mayBeRunning, postgresIn, signal } from './processes.ts';
import { adoptServer, type ServerProcess } from './server-process.ts';

/** A running server and its port. It may have been started by an earlier process. */
export interface RunningServer {
  readonly process: ServerProcess;
  readonly port: number;
}

/** The timeout for a server that reports `ready` but does not respond. */
const SILENT_MS = 10_000;
/** The timeout for a server that is starting or stopping, which can involve much writing. */
const SETTLE_MS = 60_000;
const POLL_MS = 50;
const SIGKILL_AFTER_MS = 3_000;
const LEFTOVER_TIMEOUT_MS = 10_000;

/**
 * Looks for a server that still runs in the cluster's folder after the process that started it has exited.
 *
 * - If it is running and is verified as ours, it is returned, and this process supervises it from then on.
 * - If it is starting or stopping, this waits for it.
 * - If it is gone, or its pid now belongs to another program, its remains are cleaned up and the result is null.
 * @throws GridError DATABASE if a server in the folder is not ours or does not respond
 */
export async function findRunning(cluster: Cluster, host: Host, log: DatabaseLog): Promise<RunningServer | null> {
  const begin = host.clock.now();
  for (;;) {
    const lock = await readPostmasterPid(cluster.data);
    if (lock === null || !isAlive(lock.pid)) break;
    if (!(await mayBeRunning(lock, cluster.data))) {
      log.warn({ pid: lock.pid }, 'Removing a stale lock file of the database.');
      await rm(path.join(cluster.data, 'postmaster.pid'), { force: true });
      break;
    }
    if (lock.port !== null && lock.status !== 'stopping' && (await responds(cluster, lock.port))) {
      return { process: adoptServer(lock.pid, cluster, host), port: lock.port };
    }
    if (host.clock.now() - begin > (lock.status === 'ready' ? SILENT_MS : SETTLE_MS)) throw unresponsiveError(cluster, lock.pid);
    await pause(host, POLL_MS);
  }
  await stopLeftovers(cluster.data, host, log);
  await removeDamagedLock(cluster.data, cluster.state.port, log);
  return null;
}

/** Whether our own server responds on the port. @throws GridError if another one does */
async function responds(cluster: Cluster, port: number): Promise<boolean> {
  try {
    await (await connectToOwn(cluster, port)).close();
    return true;
  } catch (error) {
    if (isConnectionLost(error)) return false;
    throw error;
  }
}

/**
 * Stops the children of a server whose main process was killed. They hold its shared memory, which keeps PostgreSQL from starting, and a
 * busy child notices late that it is an orphan.
 */
export async function stopLeftovers(dataFolder: string, host: Host, log: DatabaseLog): Promise<void> {
  const begin = host.clock.now();
  const reported = new Set<string>();
  for (;;) {
    const pids = await postgresIn(dataFolder);
    if (pids.length === 0) return;
    const waited = host.clock.now() - begin;
    if (waited > LEFTOVER_TIMEOUT_MS) throw leftoversError(pids);
    const name = waited < SIGKILL_AFTER_MS ? 'SIGQUIT' : 'SIGKILL';
    for (const pid of pids) {
      if (reported.has(`${name} ${pid}`)) continue;
      reported.add(`${name} ${pid}`);
      log.warn({ pid, signal: name }, 'Stopping a leftover PostgreSQL process.');
      signal(pid, name);
    }
    await pause(host, POLL_MS);
  }
}

function leftoversError(pids: readonly number[]): GridError {
  return new GridError('DATABASE', `Leftover PostgreSQL processes did not exit: ${pids.join(', ')}.`, {
    fix: 'Stop them, then start again.',
  });
}

function unresponsiveError(cluster: Cluster, pid: number): GridError {
  return new GridError('DATABASE', `A PostgreSQL server (process ${pid}) is using ${cluster.data}, but does not respond.`, {
    path: cluster.data,
    fix:
      `Stop it ("kill -INT ${pid}") and start again. If that process is not PostgreSQL, delete ` +
      `${path.join(cluster.data, 'postmaster.pid')} instead.`,
  });
}

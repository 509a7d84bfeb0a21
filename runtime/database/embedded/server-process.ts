import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';

import type { Host } from '#runtime/actor/host.ts';
import { pause, settlesWithin } from '#runtime/actor/pause.ts';
import { GridError } from '#runtime/errors.ts';
import { diskOf } from '#runtime/os/disk-space.ts';
import { isAlive } from '#runtime/os/processes.ts';

import { type Cluster, RESTORE_ADVICE } from './cluster.ts';
import { readPostmasterPid } from './postmaster-pid.ts';
import { signal } from './processes.ts';
import { runProgram, serverEnvironment } from './run-program.ts';
import { openServerLog } from './server-log.ts';
import { serverSettings } from './settings.ts';

/** A server process that has become ready. */
export interface ServerProcess {
  readonly pid: number;
  /** Resolves with a description of how the process exited. */
  readonly ended: Promise<string>;
  /** Shuts the server down: it rolls back open transactions, closes connections and flushes its data. */
  stop(): Promise<void>;
  /** Lets this process exit while the server runs. The server's exit may then go unnoticed. */
  unref(): void;
}

export interface LaunchOptions {
  readonly cluster: Cluster;
  readonly port: number;
  readonly host: Host;
  /** The command prefix from `parentDeathGuard`. */
  readonly guard: readonly string[];
}

const POLL_MS = 20;
/** WAL replay after a crash can be slow. */
const READY_MS = 120_000;
const FAST_SHUTDOWN_MS = 30_000;
const IMMEDIATE_SHUTDOWN_MS = 5_000;
const ADOPTED_POLL_MS = 250;

/**
 * Starts the server and waits until it accepts connections.
 * @throws GridError DATABASE with the last lines of its log if it exits first
 */
export async function launchServer({ cluster, port, host, guard }: LaunchOptions): Promise<ServerProcess> {
  if (process.platform === 'win32') return launchWithPgCtl({ cluster, port, host });
  const { binaries, data, folder, state, runAs } = cluster;
  const log = await openServerLog(folder.log);
  try {
    const settings = serverSettings(port, state.token, (await diskOf(data)).total);
    const [program = '', ...args] = [...runAs.prefix, ...guard, binaries.postgres, '-D', data, ...settings];
    const child = spawn(program, args, {
      ...runAs.ids,
      env: serverEnvironment(),
      stdio: ['ignore', log.fd, log.fd],
      // A separate process group keeps Ctrl-C from reaching PostgreSQL, because the coordinator still writes during its shutdown.
      detached: true,
    });
    const running = childProcess(child, cluster, host);
    let exitDescription: string | undefined;
    void running.ended.then((how) => (exitDescription = how));
    const deadline = host.clock.now() + READY_MS;
    for (;;) {
      const found = await readPostmasterPid(data);
      if (found?.pid === running.pid && found.status === 'ready') return running;
      if (exitDescription !== undefined) throw startError(cluster, exitDescription, await log.tail());
      if (host.clock.now() > deadline) {
        await running.stop();
        throw startError(cluster, `it was not ready after ${READY_MS / 1_000} s`, await log.tail());
      }
      await pause(host, POLL_MS);
    }
  } finally {
    await log.close();
  }
}

/**
 * On Windows the server refuses to run with an administrator's rights, which `pg_ctl` drops. It also gets a hidden console of its own that
 * way, so that Ctrl-C does not reach it.
 */
export async function launchWithPgCtl({ cluster, port, host }: Omit<LaunchOptions, 'guard'>): Promise<ServerProcess> {
  const { binaries, data, folder, state, runAs } = cluster;
  const log = await openServerLog(folder.log);
  // pg_ctl redirects the output through cmd.exe, which cannot open a file that is open for writing.
  await log.close();
  const settings = serverSettings(port, state.token, (await diskOf(data)).total).map((word) => `"${word}"`);
  const start = ['start', '-s', '-w', '-t', String(READY_MS / 1_000), '-D', data, '-l', folder.log, '-o', settings.join(' ')];
  const [program = '', ...args] = [...runAs.prefix, binaries.pgCtl, ...start];
  const child = spawn(program, args, { ...runAs.ids, env: serverEnvironment(), stdio: ['ignore', 'ignore', 'pipe'], windowsHide: true });
  let stderr = '';
  child.stderr?.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
  // The server may inherit the pipe, which then never ends.
  const [status] = await once(child, 'exit').catch((error: Error) => [error.message]);
  const found = await readPostmasterPid(data);
  child.stderr?.destroy();
  if (status === 0 && found !== null) return adoptServer(found.pid, cluster, host);
  throw startError(cluster, stderr.trim().split(/\r?\n/)[0] || `pg_ctl ended with ${status}`, await log.tail());
}

function startError(cluster: Cluster, how: string, tail: string): GridError {
  return new GridError('DATABASE', `PostgreSQL did not start: ${how}.${tail === '' ? '' : `\n${tail}`}`, {
    path: cluster.folder.log,
    fix: `See the log ${cluster.folder.log} for details, or set DATABASE_URL to a PostgreSQL 15 or newer. If its files are damaged, ${RESTORE_ADVICE}.`,
  });
}

function childProcess(child: ChildProcess, cluster: Cluster, host: Host): ServerProcess {
  const ended = new Promise<string>((resolve) => {
    child.once('error', (error) => resolve(error.message));
    child.once('exit', (code, name) => resolve(name === null ? `it exited with status ${code}` : `it was killed by ${name}`));
  });
  const pid = child.pid ?? 0;
  return { pid, ended, stop: () => stopServer({ pid, ended, cluster, host }), unref: () => child.unref() };
}

/** Adopts a server that an earlier process started. It is not our child, so its exit is detected by polling. */
export function adoptServer(pid: number, cluster: Cluster, host: Host): ServerProcess {
  const end = Promise.withResolvers<string>();
  let polling = true;
  const poll = (): void => {
    if (!isAlive(pid)) end.resolve('it exited');
    else if (polling) host.scheduler.after(ADOPTED_POLL_MS, poll);
  };
  poll();
  return {
    pid,
    ended: end.promise,
    stop() {
      polling = true;
      poll();
      return stopServer({ pid, ended: end.promise, cluster, host });
    },
    unref: () => void (polling = false),
  };
}

type Stopping = Pick<ServerProcess, 'pid' | 'ended'> & Pick<LaunchOptions, 'cluster' | 'host'>;

/** Escalates through PostgreSQL's shutdown modes: fast, then immediate (the next start recovers), then SIGKILL. */
async function stopServer({ pid, ended, cluster, host }: Stopping): Promise<void> {
  if (process.platform === 'win32') {
    // Windows has no signals, so pg_ctl stops the server.
    await runProgram([cluster.binaries.pgCtl, 'stop', '-D', cluster.data, '-m', 'fast', '-w', '-t', String(FAST_SHUTDOWN_MS / 1_000)]);
  } else if (pid !== 0) {
    signal(pid, 'SIGINT');
    if (await settlesWithin(host, FAST_SHUTDOWN_MS, ended)) return;
    signal(pid, 'SIGQUIT');
  }
  if (await settlesWithin(host, IMMEDIATE_SHUTDOWN_MS, ended)) return;
  signal(pid, 'SIGKILL');
  await ended;
}

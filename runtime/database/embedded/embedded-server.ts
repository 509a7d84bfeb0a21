import { mkdir } from 'node:fs/promises';

import { type BackoffOptions, backoffMs } from '#runtime/actor/backoff.ts';
import type { Host } from '#runtime/actor/host.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { adjustReserve } from '#runtime/os/disk-reserve.ts';
import { claimFolder } from '#runtime/os/folder-owner.ts';

import type { DatabaseLog } from '../database-log.ts';
import type { SqlClient } from '../sql-client.ts';
import { clusterFolder } from './cluster-folder.ts';
import { writeClusterState } from './cluster-state.ts';
import { type Cluster, type ClusterOptions, prepareCluster } from './cluster.ts';
import { removeDamagedLock } from './damaged-lock.ts';
import { choosePort, isFree } from './free-port.ts';
import { connectToOwn, serverUrl } from './identity.ts';
import { parentDeathGuard } from './run-as.ts';
import { stopLeftovers, findRunning, type RunningServer } from './running-server.ts';
import { type LaunchOptions, launchServer, type ServerProcess } from './server-process.ts';

/**
 * The embedded PostgreSQL and its supervisor.
 *
 * States: `running` → (the process exits unexpectedly) → `down` → (backoff, then a successful start on the same port) → `running`. A failed
 * start returns to `down` with a longer delay, without a limit. `stop` leads from both to `stopped`. Persisted: the cluster's files, its
 * state file (token, port, location) and, while this process runs, the folder's owner.
 *
 * The port never changes during a run, so the URL stays valid.
 */
export interface EmbeddedServer {
  readonly url: string;
  /** Opens a connection and verifies that it leads to this cluster. Rejects while the server is down. */
  connect(): Promise<SqlClient>;
  unref(): void;
  stop(): Promise<void>;
}

export interface EmbeddedOptions extends ClusterOptions {
  readonly dataFolder: string;
  readonly log: DatabaseLog;
  readonly host: Host;
  /** False leaves the server running if this process is killed, which is always the case outside Linux. */
  readonly dieWithParent?: boolean;
}

const BACKOFF: BackoffOptions = { minMs: 100, maxMs: 5_000, jitter: 0.2 };
/** A server that ran this long was healthy, so its exit resets the backoff. */
const HEALTHY_MS = 30_000;
const PORT_TRIES = 3;

/** @throws GridError DATABASE with the cause and the fix */
export async function startEmbedded(options: EmbeddedOptions): Promise<EmbeddedServer> {
  const { dataFolder, log, host } = options;
  const folder = clusterFolder(dataFolder);
  await mkdir(folder.root, { recursive: true, mode: 0o700 });
  await adjustReserve(folder.root, 'start');
  const release = await claimFolder(folder.owner, (who) => inUseError(folder.root, who));
  try {
    const cluster = await prepareCluster(folder, options);
    if (cluster.data !== folder.data) log.warn({ folder: cluster.data }, 'The database is outside the data folder: keep and back up both.');
    const guard = options.dieWithParent === false ? [] : await parentDeathGuard();
    const alreadyRunning = await findRunning(cluster, host, log);
    if (alreadyRunning !== null)
      log.info({ pid: alreadyRunning.process.pid, port: alreadyRunning.port }, 'PostgreSQL is already running; using that server.');
    const first = alreadyRunning ?? (await firstStart(cluster, host, guard));
    await storePort(cluster, first.port);
    log.info({ pid: first.process.pid, port: first.port, way: cluster.runAs.way, folder: cluster.data }, 'PostgreSQL is ready.');
    return superviseServer({ cluster, first, guard, host, log, release });
  } catch (error) {
    await release();
    throw error;
  }
}

/** Another program may take the port between our check and the server's start. Only then is another port tried. */
async function firstStart(cluster: Cluster, host: Host, guard: readonly string[]): Promise<RunningServer> {
  for (let tries = 1; ; tries += 1) {
    const port = await choosePort(host, cluster.state.port);
    try {
      return { process: await launchServer({ cluster, port, host, guard }), port };
    } catch (error) {
      if (tries === PORT_TRIES || (await isFree(port))) throw error;
    }
  }
}

async function storePort({ folder, state }: Cluster, port: number): Promise<void> {
  if (state.port !== port) await writeClusterState(folder.state, { ...state, port });
}

interface Supervised extends Pick<LaunchOptions, 'cluster' | 'guard' | 'host'> {
  readonly first: RunningServer;
  readonly log: DatabaseLog;
  readonly release: () => Promise<void>;
}

function superviseServer({ cluster, first, guard, host, log, release }: Supervised): EmbeddedServer {
  const { port } = first;
  let current: ServerProcess | undefined;
  let restartTimer: { cancel(): void } | undefined;
  let starting: Promise<void> = Promise.resolve();
  let failures = 0;
  let stopping = false;
  let referenced = true;

  const run = (server: ServerProcess): void => {
    const began = host.clock.now();
    current = server;
    if (!referenced) server.unref();
    void server.ended.then((how) => {
      current = undefined;
      if (stopping) return;
      failures = host.clock.now() - began > HEALTHY_MS ? 1 : failures + 1;
      log.error({ pid: server.pid, how }, 'PostgreSQL exited unexpectedly; restarting it.');
      startLater();
    });
  };
  const startLater = (): void => {
    restartTimer = host.scheduler.after(
      backoffMs(failures, BACKOFF, () => host.random()),
      () => {
        starting = startAgain();
      },
    );
  };
  const startAgain = async (): Promise<void> => {
    try {
      await stopLeftovers(cluster.data, host, log);
      await removeDamagedLock(cluster.data, port, log);
      run(await launchServer({ cluster, port, host, guard }));
      log.info({ pid: current?.pid, port }, 'PostgreSQL is ready again.');
    } catch (error) {
      failures += 1;
      log.error({ error: messageOf(error) }, 'PostgreSQL could not be restarted; retrying.');
      if (!stopping) startLater();
    }
  };
  const stop = async (): Promise<void> => {
    stopping = true;
    restartTimer?.cancel();
    await starting;
    await current?.stop();
    // The children of a killed server may still be exiting.
    await stopLeftovers(cluster.data, host, log);
    await release();
  };

  run(first.process);
  let stopped: Promise<void> | undefined;
  return {
    url: serverUrl(cluster, port),
    connect: () => connectToOwn(cluster, port),
    unref() {
      referenced = false;
      current?.unref();
    },
    stop: () => (stopped ??= stop()),
  };
}

function inUseError(root: string, who: string): GridError {
  return new GridError('DATABASE', `The data folder ${root} is in use by ${who}.`, {
    path: root,
    fix: 'Stop that one first, or use another data folder; several coordinators share one database through DATABASE_URL.',
  });
}

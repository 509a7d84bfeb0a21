import { globSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { openDatabase } from '#runtime/database/open-database.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type Grid, type GridProcess, startGrid } from '#tests/support/grid.ts';
import { startRedis } from '#tests/support/redis-server.ts';
import { readKernelFile } from '#runtime/os/processes.ts';
import { simulatedDesk } from '#tests/support/laptop.ts';

import { untilLoaded } from '../failover-stream/failover-stream-fleet.ts';
import { withRetries } from './with-retries.ts';

export const MODEL = 'tiny';
const CONTEXT = 512;
const SILENT = { info() {}, warn() {}, error() {} };

export interface Fault {
  readonly name: string;
  /** Resolves when the process is back. @param ms the duration of the fault */
  run(ms: number): Promise<void>;
}

/** Two coordinators, three agents, Redis and PostgreSQL. The first coordinator and agent are never killed, so that a leak would show. */
export interface SoakCluster {
  readonly grid: Grid;
  readonly urls: readonly [string, string];
  readonly survivors: Readonly<Record<'coordinator' | 'agent', GridProcess>>;
  readonly faults: readonly Fault[];
  /** When the second coordinator was killed, by `performance.now()`. */
  readonly coordinatorKills: readonly number[];
  readonly query: <Row extends object>(sql: string) => Promise<readonly Row[]>;
}

/** @param stack receives everything that has to be stopped */
export async function startServers(stack: AsyncDisposableStack) {
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-soak-'));
  stack.defer(() => rm(folder, { recursive: true, force: true }));
  // The embedded server restarts by itself when it is killed.
  const database = stack.adopt(await openDatabase({ dataFolder: folder, log: SILENT }), (opened) => opened.close());
  const redis = stack.adopt(await startRedis(), (started) => started.end());
  return { folder, database, redis, environment: { DATABASE_URL: database.url, REDIS_URL: redis.url } };
}

export async function startSoakCluster(stack: AsyncDisposableStack): Promise<SoakCluster> {
  const { folder, database, redis, environment } = await startServers(stack);
  const grid = stack.adopt(await startGrid({ environment }), (started) => started.end());
  let second = await grid.joinCoordinator();
  const urls = [grid.url, second.url] as const;
  const file = path.join(folder, `${MODEL}.gguf`);
  writeTinyLlama(file, { contextLength: CONTEXT });
  const desk = await simulatedDesk(path.join(folder, 'desk'));
  const startAgent = (name: string): Promise<AgentProcess> =>
    grid.startAgent(name, {
      url: (name === 'a' ? urls : urls.toReversed()).join(),
      ...(name === 'c' && desk.options),
      ...(name !== 'c' && { models: [file], contextSize: CONTEXT, sequences: 2, threads: 1 }),
    });
  const [a, b, c] = await Promise.all([startAgent('a'), startAgent('b'), startAgent('c')]);
  const killable = { b, c };
  await Promise.all([a, b].map(({ device }) => untilLoaded(grid, device, MODEL)));
  const coordinatorKills: number[] = [];

  const query = <Row extends object>(sql: string): Promise<readonly Row[]> =>
    withRetries('a query', async () => {
      const client = await connectSql(database.url, 10_000);
      try {
        return await client.query<Row>(sql);
      } finally {
        await client.close();
      }
    });

  async function postmaster(): Promise<number> {
    await query('select 1');
    return Number.parseInt(await readFile(path.join(folder, 'pg18', 'postmaster.pid'), 'utf8'), 10);
  }

  async function whileDatabaseIsFrozen(work: () => Promise<void>): Promise<void> {
    const backends = await query<{ pid: number }>('select pid from pg_stat_activity where pid <> pg_backend_pid()');
    const pids = [await postmaster(), ...backends.map(({ pid }) => pid)];
    signalAll(pids, 'SIGSTOP');
    await work().finally(() => signalAll(pids, 'SIGCONT'));
  }

  function killSecond(): Promise<void> {
    coordinatorKills.push(performance.now());
    return second.kill();
  }

  async function restartSecond(): Promise<void> {
    second = await withRetries('the start of a coordinator', () => grid.joinCoordinator({ port: new URL(urls[1]).port }));
  }

  const freezing = (name: string, target: () => Pick<GridProcess, 'freeze' | 'thaw'>): Fault => ({
    name: `${name} frozen`,
    async run(ms) {
      target().freeze();
      await sleep(ms);
      target().thaw();
    },
  });
  const killing = (name: string, kill: () => Promise<unknown>, restart: () => Promise<unknown>): Fault => ({
    name: `${name} killed`,
    async run(ms) {
      await kill();
      await sleep(ms);
      await restart();
    },
  });

  const faults: Fault[] = [
    freezing('first coordinator', () => grid.coordinator),
    freezing('second coordinator', () => second),
    killing('second coordinator', killSecond, restartSecond),
    freezing('agent a', () => a),
    freezing('agent b', () => killable.b),
    ...(['b', 'c'] as const).map((name) =>
      killing(
        `agent ${name}`,
        () => killable[name].kill(),
        async () => (killable[name] = await startAgent(name)),
      ),
    ),
    {
      name: 'the user of c present',
      run: (ms) =>
        desk
          .user('present')
          .then(() => sleep(ms))
          .then(() => desk.user('away')),
    },
    { name: 'machine c asleep', run: (ms) => stopMachine(killable.c, ms) },
    freezing('Redis', () => redis),
    killing(
      'Redis',
      () => redis.kill(),
      () => redis.restart(),
    ),
    { name: 'PostgreSQL frozen', run: (ms) => whileDatabaseIsFrozen(() => sleep(ms)) },
    killing('PostgreSQL', async () => signalAll([await postmaster()], 'SIGKILL'), postmaster),
    {
      name: 'second coordinator killed while PostgreSQL is frozen',
      run: (ms) => whileDatabaseIsFrozen(() => sleep(ms).then(killSecond)).then(restartSecond),
    },
  ];
  return { grid, urls, survivors: { coordinator: grid.coordinator, agent: a }, faults, coordinatorKills, query };
}

/** Stops an agent and its work for a while. */
export async function stopMachine(agent: GridProcess, ms: number): Promise<void> {
  const pids = runningTree(agent.pid);
  signalAll(pids, 'SIGSTOP');
  await sleep(ms);
  signalAll(pids, 'SIGCONT');
}

export function killTree(pid: number): void {
  signalAll(runningTree(pid), 'SIGKILL');
}

/** A process and its descendants, without those that are suspended. */
function runningTree(pid: number): number[] {
  const children = globSync(`/proc/${pid}/task/*/children`).flatMap((file) => readKernelFile(file).match(/\d+/g) ?? []);
  return [...(readKernelFile(`/proc/${pid}/stat`).includes(') T ') ? [] : [pid]), ...children.map(Number).flatMap(runningTree)];
}

function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal);
    } catch (error) {
      // A backend ends with its connection.
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }
}

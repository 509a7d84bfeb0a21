import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout } from 'node:timers/promises';

import { connectSql, type SqlClient } from '#runtime/database/sql-client.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import type { Grid } from '#tests/support/grid.ts';

import { treeCpuMs } from '../support/process-usage.ts';
import { addCompletions, repeatJob } from './age-grid.ts';

/** A grid with several tenants and devices that can be given a history, and whose work can be measured. */

export const TENANTS = ['north', 'south', 'west'];
/** Of 100 shards, 7 are jobs of their own, and 30 have a stored output. */
const SEEDS = [
  { name: 'single', shards: 1, times: 7, run: 'echo $CORPGRID_JOB' },
  { name: 'lines', shards: 63, times: 1, run: 'echo $$ {index}' },
  { name: 'stored', shards: 30, times: 1, run: 'head -c 5000 /dev/urandom' },
];

export interface Cost {
  /** Rows of tables and entries of indexes. */
  readonly rows: number;
  /** Of the coordinator and the database. */
  readonly cpuMs: number;
  /** The coordinator's peak resident memory. */
  readonly peakMb: number;
}

export interface Member {
  readonly tenant: string;
  readonly keyId: string;
  readonly key: string;
  readonly client: GridClient;
  /** In the order of `SEEDS`. */
  readonly jobs: readonly string[];
}

export async function runJob(client: GridClient, name: string, run: string, count = 1): Promise<string> {
  const id = randomUUID();
  await client.post('/api/jobs', { id, spec: { version: 1, name, run, shards: { count } } });
  const { state } = await followJob(client, id);
  if (state !== 'done') throw new Error(`the job ${name} is ${state}`);
  return id;
}

export async function addMembers(grid: Grid): Promise<Member[]> {
  const members: Member[] = [];
  for (const tenant of TENANTS) {
    await grid.client.put(`/api/tenants/${tenant}`, { storageBytes: 2 ** 50 });
    const { id: keyId, key } = (await grid.client.post('/api/keys', { name: `${tenant}-user`, tenant })) as { id: string; key: string };
    const client = createGridClient({ url: grid.url, key });
    const jobs = [];
    for (const { name, run, shards } of SEEDS) jobs.push(await runJob(client, name, run, shards));
    members.push({ tenant, keyId, key, client, jobs });
  }
  return members;
}

export function connectToDatabaseOf({ folder }: Grid): Promise<SqlClient> {
  const read = (file: string): string => readFileSync(path.join(folder, 'data', file), 'utf8');
  const port = read('pg18/postmaster.pid').split('\n')[3];
  return connectSql(`postgres://corpgrid:${encodeURIComponent(read('pg18.secret').trim())}@127.0.0.1:${port}/postgres`, 10_000);
}

/** Adds that many shards, and a tenth as many completions. */
export async function addHistory(grid: Grid, db: SqlClient, members: readonly Member[], shards: number): Promise<void> {
  const hundreds = Math.round(shards / 100 / members.length);
  for (const { tenant, keyId, jobs } of members) {
    for (const [n, { times }] of SEEDS.entries()) await repeatJob(db, path.join(grid.folder, 'data'), jobs[n] ?? '', hundreds * times);
    await addCompletions(db, { tenant, key: keyId, device: grid.agents[0]?.device ?? '' }, hundreds * 10);
  }
  await db.query('analyze');
}

/** A server process reports what it has read up to ten seconds late, or when it ends. The coordinator replaces idle connections that end. */
async function rowsRead(db: SqlClient): Promise<number> {
  const ending = await db.query<{ pid: number }>(`
    select pid, pg_terminate_backend(pid) from pg_stat_activity
    where state = 'idle' and backend_type = 'client backend' and query !~* '^listen' and pid not in (select pid from pg_locks where locktype = 'advisory')
  `);
  while (ending.some(({ pid }) => existsSync(`/proc/${pid}`))) await setTimeout(2);
  await db.query('select pg_stat_force_next_flush()');
  const [read] = await db.query<{ rows: string }>(`
    select (select sum(seq_tup_read) from pg_stat_user_tables) + (select sum(idx_tup_read) from pg_stat_user_indexes) as rows
  `);
  return Number(read?.rows);
}

/** What one run costs, on average over the `most` that start within two seconds. It includes what the grid's timers do meanwhile. */
export async function costOf(grid: Grid, db: SqlClient, work: () => Promise<unknown>, most = 1): Promise<Cost> {
  const { pid } = grid.coordinator;
  const rows = await rowsRead(db);
  // Resets the peak.
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
  const cpuMs = treeCpuMs(pid);
  let times = 0;
  for (const until = performance.now() + 2_000; times < most && performance.now() < until; times++) await work();
  const used = treeCpuMs(pid) - cpuMs;
  const peakMb = Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1e3;
  return { rows: ((await rowsRead(db)) - rows) / times, cpuMs: used / times, peakMb };
}

import { fork, type ChildProcess } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { partitionOfEntity } from '#runtime/cluster/assignment.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { connectSql, type SqlClient } from '#runtime/database/sql-client.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { readCounter } from '#tests/support/counter-entity.ts';

import { BENCH_PARTITIONS } from './failover/bench-partitions.ts';
import { type Benchmark, rounded, type Target } from './benchmark.ts';
import type { Order, Report } from './failover/cluster-process.ts';
import { ENTITY_SCHEMA } from './failover/entity-store.ts';

const ENTITIES = Array.from({ length: 200 }, (_, n) => `entity-${n}`);
const PROCESS = path.join(import.meta.dirname, 'failover', 'cluster-process.ts');
const quiet = { info: () => undefined, warn: () => undefined, error: () => undefined };

/** How a node ends, and the size of its cluster. */
interface Scenario {
  readonly name: string;
  readonly nodes: number;
  readonly end: 'stop' | 'kill' | 'freeze';
  readonly watchMs: number;
  readonly targetMs: number;
}

const SCENARIOS: readonly Scenario[] = [
  { name: 'stopOfTwo', nodes: 2, end: 'stop', watchMs: 3_000, targetMs: 400 },
  { name: 'stopOfThree', nodes: 3, end: 'stop', watchMs: 3_000, targetMs: 400 },
  { name: 'killOfTwo', nodes: 2, end: 'kill', watchMs: 4_000, targetMs: 1_500 },
  { name: 'killOfThree', nodes: 3, end: 'kill', watchMs: 4_000, targetMs: 1_500 },
  { name: 'freezeOfThree', nodes: 3, end: 'freeze', watchMs: 6_000, targetMs: 3_000 },
  { name: 'freezeOfTwo', nodes: 2, end: 'freeze', watchMs: 9_000, targetMs: 7_000 },
];

/** One scenario for each way to end. */
const QUICK = new Set(['stopOfTwo', 'killOfTwo', 'freezeOfThree']);

/** A node's process. */
class Node {
  readonly id: string;
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown>;
  constructor(id: string, databaseUrl: string) {
    this.id = id;
    this.#child = fork(PROCESS, [id, databaseUrl], { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
    this.#ended = new Promise((resolve) => this.#child.once('exit', resolve));
  }

  async hear<K extends Report['report']>(kind: K, order?: Order): Promise<Extract<Report, { report: K }>> {
    const received = new Promise<Extract<Report, { report: K }>>((resolve, reject) => {
      const listen = (report: Report): void => {
        if (report.report !== kind) return;
        this.#child.off('message', listen);
        resolve(report as Extract<Report, { report: K }>);
      };
      this.#child.on('message', listen);
      void this.#ended.then(() => reject(new Error(`node ${this.id} ended`)));
    });
    if (order !== undefined) this.tell(order);
    return received;
  }

  tell(order: Order): void {
    this.#child.send(order);
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  async end(signal: NodeJS.Signals): Promise<void> {
    this.#child.kill(signal);
    await this.#ended;
  }
}

/** The outage of each entity that the victim owned: the time from the fault to the first reply at a new epoch. */
function outages(
  times: Extract<Report, { report: 'times' }>['times'],
  victims: readonly string[],
  startedAt: number,
  graceful: boolean,
): number[] {
  return victims.map((entity) => {
    const answers = times[entity] ?? [];
    const before = answers.findLast(({ at }) => at < startedAt);
    const first = answers.find(({ at, epoch }) => at >= startedAt && epoch > (before?.epoch ?? 0));
    if (first === undefined) return Number.POSITIVE_INFINITY;
    // A node that stops gracefully keeps replying until it hands the entity over.
    const from = graceful ? (answers.findLast(({ at, epoch }) => at < first.at && epoch < first.epoch)?.at ?? startedAt) : startedAt;
    return first.at - Math.max(from, startedAt);
  });
}

function percentile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.POSITIVE_INFINITY;
}

/** Records each entity write that the database accepts, with the epochs of its writer and of the entity's owner at that time. */
const AUDIT = `
  create table bench_writes (writer bigint not null, owner bigint not null);
  create function bench_audit() returns trigger language plpgsql as $$ begin
    insert into bench_writes values ((convert_from(new.state, 'utf8')::jsonb ->> 'epoch')::bigint, old.epoch); return new;
  end $$;
  create trigger bench_audit after update of state on cluster_entities for each row execute function bench_audit();`;
const STALE = 'select count(*)::int as stale from bench_writes where writer <> owner';
/**
 * A node rarely has a write in flight when it ends, so this simulates one for each of its entities. It has the previous epoch and the right
 * version, so only the fence can refuse it.
 */
const lateWritesTo = (ids: readonly string[]): string => `
  select cluster_write(kind, id, epoch - 1, version,
    convert_to((convert_from(state, 'utf8')::jsonb || jsonb_build_object('epoch', epoch - 1))::text, 'utf8'))
  from cluster_entities where id = any('{${ids.join(',')}}') and state is not null`;

async function staleWrites(sql: SqlClient): Promise<number> {
  const [row] = await sql.query<{ stale: number }>(STALE);
  return row?.stale ?? Number.NaN;
}

export const failover: Benchmark = {
  about: 'the downtime of 200 cluster entities when a node is stopped, killed or frozen, and stale writes in the database',
  async run({ quick, note }) {
    const folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-failover-'));
    const server = await openDatabase({ dataFolder: folder, url: undefined, log: quiet });
    const orm = await openOrm({ url: server.url, entities, migrations, log: quiet });
    await migrate(orm);
    await orm.close();
    const sql = await connectSql(server.url, 10_000);
    await sql.query(ENTITY_SCHEMA + AUDIT);
    const nodes = new Set<Node>();
    let started = 0;
    const figures: Record<string, number> = {};
    const targets: Record<string, Target> = {};
    let lostAcknowledged = 0;
    let lateWrites = 0;

    async function startNode(): Promise<Node> {
      const node = new Node(`node-${(started += 1)}-${process.pid}`, server.url);
      nodes.add(node);
      await node.hear('ready');
      return node;
    }

    async function round({ nodes: count, end, watchMs, name }: Scenario): Promise<number[]> {
      const alive = [await startNode()];
      while (alive.length < count) alive.push(await startNode());
      const [observer, victim] = alive;
      if (observer === undefined || victim === undefined) throw new Error('a scenario needs two nodes');
      await sleep(1_500);
      observer.tell({ order: 'load', ids: ENTITIES });
      await sleep(3_000);
      const owned = new Set((await victim.hear('owned', { order: 'owned' })).partitions);
      const victims = ENTITIES.filter((entity) => owned.has(partitionOfEntity(entity, BENCH_PARTITIONS)));
      const startedAt = performance.timeOrigin + performance.now();
      if (end === 'stop') void victim.end('SIGTERM');
      else victim.signal(end === 'kill' ? 'SIGKILL' : 'SIGSTOP');
      await sleep(watchMs);
      if (end === 'freeze') {
        // The node wakes with writes in flight, and learns that it was declared dead.
        victim.signal('SIGCONT');
        await sleep(2_000);
      }
      const { times, counted } = await observer.hear('times', { order: 'times' });
      const gone = outages(times, victims, startedAt, end === 'stop');
      note(`${name}: ${victims.length} entities, p50 ${percentile(gone, 0.5).toFixed(0)} ms, max ${Math.max(...gone).toFixed(0)} ms`);
      await Promise.all(alive.map((node) => node.end('SIGKILL')));
      for (const node of alive) nodes.delete(node);
      lateWrites += (await sql.query(lateWritesTo(victims))).length;
      const rows = await sql.query<{ id: string; state: Buffer | null }>('select id, state from cluster_entities');
      for (const { id, state } of rows) if ((readCounter(state).last[observer.id] ?? 0) < (counted[id] ?? 0)) lostAcknowledged += 1;
      return gone;
    }

    try {
      for (const scenario of SCENARIOS.filter(({ name }) => !quick || QUICK.has(name))) {
        const gone: number[] = [];
        for (let n = 0; n < (quick ? 1 : 5); n++) gone.push(...(await round(scenario)));
        figures[`${scenario.name}P50Ms`] = rounded(percentile(gone, 0.5));
        figures[`${scenario.name}P99Ms`] = rounded(percentile(gone, 0.99));
        targets[`${scenario.name}P99Ms`] = { atMost: scenario.targetMs };
      }
      const [writes] = await sql.query<{ n: number }>('select count(*)::int as n from bench_writes');
      figures['writes'] = writes?.n ?? 0;
      figures['staleWrites'] = await staleWrites(sql);
      figures['lostAcknowledgedWrites'] = lostAcknowledged;
      figures['staleWritesTried'] = lateWrites;
      targets['staleWritesTried'] = { atLeast: 1 };
      targets['staleWrites'] = { atMost: 0 };
      targets['lostAcknowledgedWrites'] = { atMost: 0 };
    } finally {
      await Promise.all([...nodes].map((node) => node.end('SIGKILL')));
      await sql.close();
      await server.close();
      await rm(folder, { recursive: true, force: true });
    }
    return { figures, ratios: {}, targets, absent: {} };
  },
};

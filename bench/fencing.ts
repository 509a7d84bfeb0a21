import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { DummyDriver, Kysely, PostgresAdapter, PostgresIntrospector, PostgresQueryCompiler } from 'kysely';

import { createSystem } from '#runtime/actor/system.ts';
import { createCluster } from '#runtime/cluster/cluster.ts';
import { createMemoryCluster } from '#runtime/cluster/memory/memory-cluster.ts';
import { createPostgresEntityStore } from '#runtime/cluster/postgres/entity-store.ts';
import { sliceHost } from '#runtime/cluster/slices.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { connectSql, type SqlClient } from '#runtime/database/sql-client.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { holdEpochs } from '#store/postgres/hold-epochs.ts';

import { type Benchmark, median, rounded } from './benchmark.ts';
import { type Compared, compareWrites } from './fencing/fenced-writes.ts';

const ROWS = 2_000;
const SECONDS = 120;
const SILENT: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => SILENT };
const quiet = { info: () => undefined, warn: () => undefined, error: () => undefined };

/** Captures the exact statements that a store sends for one call, so that the benchmark measures those. */
async function statementsOf(call: (db: Kysely<unknown>) => Promise<unknown>): Promise<readonly string[]> {
  const statements: string[] = [];
  const db = new Kysely<unknown>({
    dialect: {
      createAdapter: () => new PostgresAdapter(),
      createDriver: () => new DummyDriver(),
      createIntrospector: (of) => new PostgresIntrospector(of),
      createQueryCompiler: () => new PostgresQueryCompiler(),
    },
    log: ({ query }) => void statements.push(query.sql.trim()),
  });
  await call(db);
  return statements;
}

const FENCE = ' and epoch = at_epoch and version = at_version';
/** The parameters, in the order of the entity store's statement. */
const PARAMETERS = `'k', (1 + n % ${ROWS})::text, 5::bigint, expected, '\\x01'::bytea`;

interface Kind {
  readonly plain: string;
  readonly fenced: string;
}

const execute = (statement: string, parameters: string): string => `execute '${statement.replaceAll("'", "''")}' using ${parameters};`;

/**
 * One row per transaction. The `plain` variants are the same function without its fence, and a bare statement. Each is planned on every
 * execution, as it would be from the driver.
 */
async function entityWrites(sql: SqlClient): Promise<{ function: Kind; statement: Kind }> {
  const [fenced = ''] = await statementsOf((db) =>
    createPostgresEntityStore(db).write({ kind: 'k', id: '1', partition: 1 }, { epoch: 5, version: 0 }, new Uint8Array(1)),
  );
  const [source] = await sql.query<{ text: string }>("select pg_get_functiondef('cluster_write'::regproc) as text");
  const plainSource = source?.text.replace('cluster_write', 'plain_write').replace(FENCE, '') ?? '';
  if (!fenced.includes('cluster_write') || plainSource.length + FENCE.length + 2 !== source?.text.length)
    throw new Error('the write statement of the entity store has changed: its fence condition was not found');
  await sql.query(plainSource);
  const run = (statement: string): string => `for n in 1..${ROWS} loop ${execute(statement, PARAMETERS)} commit; end loop;`;
  const bare = 'update cluster_entities set version = version + 1, state = $5 where kind = $1 and id = $2';
  return {
    function: { plain: run(fenced.replace('cluster_write', 'plain_write')), fenced: run(fenced) },
    statement: { plain: run(bare), fenced: run(fenced) },
  };
}

const SETUP = [
  'delete from cluster_entities',
  `insert into cluster_entities (kind, id, partition, epoch, version, state)
     select 'k', n::text, n % 256, 5, 0, '\\x00'::bytea from generate_series(1, ${ROWS}) n`,
  'alter table cluster_entities set (autovacuum_enabled = off)',
  'vacuum analyze cluster_entities',
  // Measure the CPU cost of a commit, not the disk.
  'set synchronous_commit = off',
];

/** The server's microseconds per write. The loop runs inside one statement, which excludes the client. */
async function measure(sql: SqlClient, loop: string, version: number): Promise<number> {
  await sql.query(`do $$ declare begun timestamptz; n int; expected bigint := ${version}; begin
    begun := clock_timestamp();
    ${loop}
    perform set_config('bench.us', (extract(epoch from clock_timestamp() - begun) * 1000000)::text, false);
  end $$`);
  const [row] = await sql.query<{ us: string; wrong: string }>(
    `select current_setting('bench.us') as us, (select count(*) from cluster_entities where version <> ${version + 1}) as wrong`,
  );
  // Checks that writes succeed, because a fence that refused everything would also be fast.
  if (Number(row?.wrong) !== 0) throw new Error(`${row?.wrong} of ${ROWS} writes did not happen`);
  return Number(row?.us) / ROWS;
}

/** Measures short runs in consecutive pairs, so that noise affects both sides, and takes the median of the ratios. */
async function compare(sql: SqlClient, kind: Kind, pairs: number): Promise<Compared> {
  await sql.query('update cluster_entities set version = 0');
  const plain: number[] = [];
  const fenced: number[] = [];
  const ratios: number[] = [];
  let version = 0;
  const run = (loop: string): Promise<number> => measure(sql, loop, version++);
  for (let pair = 0; pair < pairs; pair++) {
    await sql.query('vacuum cluster_entities');
    const order = pair % 2 === 0;
    const first = await run(order ? kind.plain : kind.fenced);
    const second = await run(order ? kind.fenced : kind.plain);
    const [p, f] = order ? [first, second] : [second, first];
    plain.push(p);
    fenced.push(f);
    ratios.push(f / p);
  }
  return { plain: median(plain), fenced: median(fenced), ratio: median(ratios) };
}

/** The statements per second with which one node renews its lease, for this many partitions. It runs the real code in virtual time. */
async function leaseStatements(partitions: number): Promise<number> {
  const host = virtualHost(1);
  const slices = sliceHost(host);
  const system = createSystem({ name: 'bench', host: slices.host });
  const { store } = createMemoryCluster(host.clock, partitions);
  let renewals = 0;
  const cluster = createCluster({
    host,
    slices,
    system,
    store: {
      ...store,
      renew(incarnation, ttlMs) {
        renewals += 1;
        return store.renew(incarnation, ttlMs);
      },
    },
    node: { id: 'a', address: 'a', host: 'bench', weight: 1 },
    key: generateKeyPair(),
    partitions,
    hosts: new Map(),
    protocols: [],
    log: SILENT,
    dial() {
      throw new Error('this benchmark has no peer to connect to');
    },
  });
  const started = cluster.start();
  await host.advance(SECONDS * 1_000);
  await started;
  if (cluster.owned.size !== partitions) throw new Error('the node does not own the expected partitions');
  const perSecond = renewals / SECONDS;
  const ended = cluster.stop().then(() => system.shutdown());
  await host.advance(5_000);
  await ended;
  return perSecond;
}

export const fencing: Benchmark = {
  about: 'the database cost of an epoch check in a write, and of a lease with few and with many partitions',
  async run({ quick, note }) {
    const folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-fencing-'));
    const server = await openDatabase({ dataFolder: folder, url: undefined, log: quiet });
    const orm = await openOrm({ url: server.url, entities, migrations, log: SILENT });
    await migrate(orm);
    const sql = await connectSql(server.url, 10_000);
    try {
      for (const statement of SETUP) await sql.query(statement);
      const pairs = quick ? 40 : 200;
      note(`${pairs} pairs of ${ROWS} entity writes, each its own transaction`);
      const kinds = await entityWrites(sql);
      const entity = await compare(sql, kinds.function, pairs);
      const statement = await compare(sql, kinds.statement, pairs);
      note(`${pairs / 2} pairs of moves and commits of jobs`);
      const [fence = ''] = await statementsOf((db) => holdEpochs(db, [[1, 5]]).catch(() => undefined));
      const writes = await compareWrites(orm.em.fork().getKysely<unknown>(), fence, pairs / 2);
      const few = await leaseStatements(16);
      const many = await leaseStatements(256);
      return {
        figures: {
          plainWriteMicroseconds: rounded(entity.plain),
          fencedWriteMicroseconds: rounded(entity.fenced),
          plainStatementMicroseconds: rounded(statement.plain),
          plainMoveMicroseconds: rounded(writes.move.plain),
          fencedMoveMicroseconds: rounded(writes.move.fenced),
          plainCommitMicroseconds: rounded(writes.commit.plain),
          fencedCommitMicroseconds: rounded(writes.commit.fenced),
          plainBatchCommitMicroseconds: rounded(writes.batch.plain),
          fencedBatchCommitMicroseconds: rounded(writes.batch.fenced),
          leaseStatementsPerSecondOf16Partitions: rounded(few),
          leaseStatementsPerSecondOf256Partitions: rounded(many),
        },
        ratios: {
          fencedToPlain: rounded(entity.ratio),
          /** Compared with a bare update that is planned each time, as the store would send it without a fence. */
          fencedToPlainStatement: rounded(statement.ratio),
          /** With and without `holdEpochs`: a job's state change, a commit of one vote, and a commit of 50. */
          fencedToPlainMove: rounded(writes.move.ratio),
          fencedToPlainCommit: rounded(writes.commit.ratio),
          fencedToPlainBatchCommit: rounded(writes.batch.ratio),
          leaseOf256To16: rounded(many / few),
        },
        targets: {
          fencedToPlain: { atMost: 1.1 },
          // Moves and single votes have no target. docs/internals/dispatch.md explains what their lock costs and why it stays.
          fencedToPlainBatchCommit: { atMost: 1.1 },
          leaseOf256To16: { atMost: 1 },
          leaseStatementsPerSecondOf256Partitions: { atMost: 0.5 },
        },
        absent: {},
      };
    } finally {
      await orm.close();
      await sql.close();
      await server.close();
      await rm(folder, { recursive: true, force: true });
    }
  },
};

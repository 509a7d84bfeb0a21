import { type DatabaseConnection, type Kysely, type QueryResult, sql } from 'kysely';

import { JobSpec } from '#contract/jobs/job-spec.ts';
import { createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { claim } from '#store/postgres/claims/claim.ts';
import { commit } from '#store/postgres/shards/commit.ts';
import { createJob } from '#store/postgres/jobs/create-job.ts';
import { moveJob } from '#store/postgres/jobs/move-job.ts';
import type { Change } from '#store/changes.ts';
import type { Lease } from '#store/claims.ts';
import { takePartitions } from '#tests/support/take-partitions.ts';

import { median } from '../benchmark.ts';

/**
 * Measures what `holdEpochs` adds to the store's job writes, by running them with and without it on one connection. It counts the CPU time
 * of the server's process, which excludes the client, the disk and other load.
 */

type Database = Kysely<unknown>;
type Epochs = ReadonlyMap<number, number>;

const JOBS = 40;
/** The number of votes in the larger commits. */
const BATCH = 50;
const OBJECT = { sha256: 'a'.repeat(64), size: 3 };
const DEVICE = 'device';
const CLASSES = new Map([[DEVICE, { cpu: 'x', gpu: null }]]);
const idOf = (n: number): string => `c0ffee00-0000-4000-8000-${n.toString().padStart(12, '0')}`;
const epochOf = (epochs: Epochs, id: string): number => epochs.get(partitionOf(id)) ?? 0;

export interface Compared {
  readonly plain: number;
  readonly fenced: number;
  readonly ratio: number;
}

/** `fence`: the statement that `holdEpochs` sends. */
export async function compareWrites(db: Database, fence: string, pairs: number): Promise<Record<'move' | 'commit' | 'batch', Compared>> {
  const epochs = await takePartitions(createPostgresClusterStore(db), 'bench');
  for (let n = 1; n <= JOBS; n++) await submit(db, epochs, idOf(n), 1);
  const work = idOf(0);
  await submit(db, epochs, work, pairs * 2 * (JOBS + BATCH * 2));

  return db.connection().execute(async (one) => {
    const plain = withoutFence(one, fence, epochs);
    await sql`set synchronous_commit = off`.execute(one);
    await sql`analyze`.execute(one);
    const move = await compare(one, pairs, (isFenced) => moveAll(isFenced ? one : plain, epochs));
    const leases = [...(await claimAll(one, epochs, work))];
    await sql`analyze`.execute(one);
    const commits = (times: number, size: number) => async (isFenced: boolean) => {
      for (let n = 0; n < times; n++) await vote(isFenced ? one : plain, leases.splice(-size));
      return times;
    };
    return { move, commit: await compare(one, pairs, commits(JOBS, 1)), batch: await compare(one, pairs, commits(2, BATCH)) };
  });
}

async function submit(db: Database, epochs: Epochs, id: string, shards: number): Promise<void> {
  // Shards that are restricted to one class of machines have their own rows, so a single vote takes the general write path.
  const trust = { quorum: 1, homogeneous: 'cpu' };
  const spec = JobSpec.parse({ version: 1, name: 'bench', kind: 'wasm', module: OBJECT, shards: { count: shards }, trust });
  const epoch = epochOf(epochs, id);
  await createJob(db, { id, tenant: 'bench', submittedBy: 'bench', spec, at: 0 }, epoch);
  await moveJob(db, { id, epoch, from: ['queued'], to: 'running', reason: null, at: 0 });
}

/** Moves each job to another state and back, and returns the number of moves. */
async function moveAll(db: Database, epochs: Epochs): Promise<number> {
  for (const [from, to] of [['running', 'paused'] as const, ['paused', 'running'] as const]) {
    for (let n = 1; n <= JOBS; n++) {
      const isMoved = await moveJob(db, { id: idOf(n), epoch: epochOf(epochs, idOf(n)), from: [from], to, reason: null, at: 0 });
      if (!isMoved) throw new Error('a job was not moved');
    }
  }
  return 2 * JOBS;
}

function claimAll(db: Database, epochs: Epochs, job: string): Promise<readonly Lease[]> {
  const limit = 1_000_000;
  return claim(db, {
    epochs,
    devices: [DEVICE],
    classes: CLASSES,
    limit,
    draws: [{ jobs: [job], limit }],
    at: 1,
    place: (candidates) => candidates.map(({ shardId }) => ({ shardId, device: DEVICE })),
  });
}

async function vote(db: Database, leases: readonly Lease[]): Promise<void> {
  const outcomes = await commit(db, leases.map(voteOn));
  if (outcomes.length === 0 || !outcomes.every(({ applied }) => applied)) throw new Error('a vote was not written');
}

function voteOn({ fence, job, partition, shardId, index, device }: Lease): Change {
  const signature = `${fence.seq}`.padStart(128, '0');
  const fields = { fence, job, shardId, index, device, output: OBJECT, bytes: new Uint8Array(3), signature, refusal: null, at: 2 };
  return { type: 'vote', partition, epoch: fence.epoch, decision: 'accept', vote: fields };
}

/** Wraps the connection so that fence queries never reach the server. They are answered locally, with all partitions held. */
function withoutFence(db: Database, fence: string, epochs: Epochs): Database {
  const held = [...epochs].map(([id, epoch]) => ({ id, epoch }));
  const executor = db.getExecutor();
  const plain = (connection: DatabaseConnection): DatabaseConnection => ({
    executeQuery: <Row>(query: Parameters<DatabaseConnection['executeQuery']>[0]): Promise<QueryResult<Row>> =>
      query.sql.trim() === fence ? Promise.resolve({ rows: held as Row[] }) : connection.executeQuery<Row>(query),
    streamQuery: (query, size) => connection.streamQuery(query, size),
  });
  const getExecutor = () =>
    executor.withConnectionProvider({ provideConnection: (use) => executor.provideConnection((connection) => use(plain(connection))) });
  return Object.create(db, { getExecutor: { value: getExecutor } }) as Database;
}

/** Measures in consecutive pairs, so that changes in the tables affect both sides, and takes the median of the ratios. */
async function compare(db: Database, pairs: number, run: (isFenced: boolean) => Promise<number>): Promise<Compared> {
  const measure = async (isFenced: boolean): Promise<number> => {
    const startedAt = await microseconds(db);
    const writes = await run(isFenced);
    return ((await microseconds(db)) - startedAt) / writes;
  };
  const plain: number[] = [];
  const fenced: number[] = [];
  await measure(true);
  await measure(false);
  for (let pair = 1; pair < pairs; pair++) {
    const isFencedFirst = pair % 2 === 0;
    const first = await measure(isFencedFirst);
    const second = await measure(!isFencedFirst);
    fenced.push(isFencedFirst ? first : second);
    plain.push(isFencedFirst ? second : first);
  }
  return { plain: median(plain), fenced: median(fenced), ratio: median(fenced.map((f, n) => f / (plain[n] ?? f))) };
}

/** The CPU time that this connection's server process has used, from Linux's scheduler statistics. */
async function microseconds(db: Database): Promise<number> {
  const { rows } = await sql<{ text: string }>`select pg_read_file('/proc/self/schedstat') as text`.execute(db);
  return Number(rows[0]?.text.split(' ')[0]) / 1_000;
}

import { randomUUID } from 'node:crypto';

import { io, type Socket } from 'socket.io-client';

import type { Answer, JobSummary } from '#contract/api/live.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { startGrid } from '#tests/support/grid.ts';

import { type Benchmark, type Findings, median, rounded } from './benchmark.ts';
import { databaseOf, openCommitRate, type CommitRate } from './support/commit-rate.ts';
import { bareSql } from './dispatch/bare-sql.ts';
import { bullMq } from './dispatch/bullmq.ts';
import { graphileWorker } from './dispatch/graphile.ts';
import { uploadWordCount } from './support/examples.ts';
import { startInstantAgent, type InstantAgent } from './fleet/instant-agent.ts';

const DEVICES = 100;
const SLOTS = 16;
const CONNECTIONS = 32;
const QUORUMS = [1, 2] as const;
/** A warm-up job that runs every code path. */
const TRIAL_SHARDS = 2_000;
const JOB_LIMIT_MS = 120_000;

/** The numerator and the denominator of each ratio. */
const RATIOS = {
  'dispatch/bareSql': ['quorum1ShardsPerSecond', 'bareSqlQuorum1PerSecond'],
  'dispatchQuorum2/bareSql': ['quorum2ShardsPerSecond', 'bareSqlQuorum2PerSecond'],
  'dispatch/graphile': ['quorum1ShardsPerSecond', 'graphilePerSecond'],
  'dispatch/graphileConsume': ['quorum1ShardsPerSecond', 'graphileConsumePerSecond'],
  'dispatch/bullMq': ['quorum1ShardsPerSecond', 'bullMqPerSecond'],
  'dispatch/bullMqConsume': ['quorum1ShardsPerSecond', 'bullMqConsumePerSecond'],
  'dispatch/commit32': ['quorum1ShardsPerSecond', 'commit32PerSecond'],
  'dispatchQuorum2/commit32': ['quorum2ShardsPerSecond', 'commit32PerSecond'],
} as const;

const TARGETS = {
  'dispatch/bareSql': { atLeast: 0.45 },
  'dispatchQuorum2/bareSql': { atLeast: 0.27 },
  'dispatch/graphile': { atLeast: 0.2 },
  'dispatch/bullMq': { atLeast: 0.7 },
};

/** A round's figures, by their names. */
type Round = Record<string, number>;

/**
 * Measures shards per second from submission to seal, through a real coordinator process: the commit queue, the actors, links over loopback, and
 * embedded PostgreSQL with fsync. The devices run in this process and vote at once, each on its own WebSocket. Their votes are signed, and
 * the coordinator verifies every signature.
 *
 * The baselines alternate with it on the same server and disk, with the same number of shards or jobs: one-row commits; the same work in
 * bare SQL; graphile-worker at its fastest; and BullMQ on a Redis with fsync. Each is timed from the first submission to the last
 * completion.
 */
export const dispatch: Benchmark = {
  about: 'shards per second from submission to receipt, beside bare SQL, graphile-worker and BullMQ on the same disk',
  async run({ quick, note }) {
    const rounds = quick ? 1 : 3;
    const seconds = quick ? 1.5 : 3;
    const shards = quick ? 5_000 : 20_000;
    note(`starting a grid and ${DEVICES} devices with ${SLOTS} slots each`);
    const grid = await startGrid();
    const agents: InstantAgent[] = [];
    const socket = io(grid.url, { auth: { key: grid.adminKey }, transports: ['websocket'] });
    let commits: CommitRate | null = null;
    const absent: Record<string, string> = {};
    try {
      const { token } = (await grid.client.post('/api/tokens', { name: 'bench', uses: DEVICES })) as { token: string };
      for (let n = 0; n < DEVICES; n++) agents.push(await startInstantAgent({ url: grid.url, token, name: `bench-${n}`, slots: SLOTS }));
      commits = await openCommitRate(await databaseOf(grid), CONNECTIONS).catch((error: unknown) => {
        absent['commit rate'] = error instanceof Error ? error.message : String(error);
        return null;
      });
      const module = await uploadWordCount(grid.client);
      for (const quorum of QUORUMS) await shardsPerSecond(socket, module, { shards: TRIAL_SHARDS, quorum });
      const url = await databaseOf(grid);

      const measured: Round[] = [];
      for (let n = 1; n <= rounds; n++) {
        const round: Round = { shards };
        const baseline = async (name: string, measure: () => Promise<Round>): Promise<void> => {
          try {
            Object.assign(round, await measure());
          } catch (error) {
            absent[name] = error instanceof Error ? error.message : String(error);
          }
        };
        const rate = commits;
        if (rate !== null) {
          await baseline('commit rate', async () => ({
            commit1PerSecond: await rate.measure(1, seconds),
            commit32PerSecond: await rate.measure(CONNECTIONS, seconds),
          }));
        }
        for (const quorum of QUORUMS) {
          round[`quorum${quorum}ShardsPerSecond`] = await shardsPerSecond(socket, module, { shards, quorum });
          await baseline('bare SQL', async () => ({ [`bareSqlQuorum${quorum}PerSecond`]: await bareSql(url, shards, quorum) }));
        }
        await baseline('graphile-worker', async () => {
          const { endToEnd, consume } = await graphileWorker(url, shards);
          return { graphilePerSecond: endToEnd, graphileConsumePerSecond: consume };
        });
        await baseline('BullMQ', async () => {
          const { endToEnd, consume } = await bullMq(shards);
          return { bullMqPerSecond: endToEnd, bullMqConsumePerSecond: consume };
        });
        note(
          `round ${n} of ${rounds}: ${Object.entries(round)
            .map(([name, value]) => `${name} ${Math.round(value)}`)
            .join(', ')}`,
        );
        measured.push(round);
      }
      const refused = agents.flatMap((agent) => agent.refused);
      if (refused.length > 0) throw new Error(`${refused.length} votes were refused, the first one: ${refused[0]}`);
      return findingsOf(measured, absent);
    } finally {
      socket.disconnect();
      await commits?.close();
      for (const agent of agents) await agent.close();
      await grid.end();
    }
  },
};

/** Submits a job over socket.io and waits until the feed reports that it is sealed. */
async function shardsPerSecond(socket: Socket, module: ObjectRef, { shards, quorum }: { shards: number; quorum: number }): Promise<number> {
  const id = randomUUID();
  const spec = JobSpec.parse({
    version: 1,
    name: `bench of ${shards}`,
    kind: 'wasm',
    module,
    args: ['{shard}'],
    shards: { count: shards },
    quorum,
  });
  const over = Promise.withResolvers<void>();
  const limit = setTimeout(() => over.reject(new Error(`the job was not sealed within ${JOB_LIMIT_MS} ms`)), JOB_LIMIT_MS);
  const changed = (job: JobSummary): void => {
    if (job.id !== id) return;
    if (job.state === 'done') over.resolve();
    if (job.state === 'failed' || job.state === 'cancelled') over.reject(new Error(`the job is ${job.state}: ${job.reasons[0]?.reason}`));
  };
  socket.on('jobs:changed', changed);
  try {
    const started = performance.now();
    const answer = (await socket.timeout(JOB_LIMIT_MS).emitWithAck('submit', { id, spec })) as Answer<JobSummary>;
    if (!answer.ok) throw new Error(`the grid refused the job: ${answer.error.message}`);
    await over.promise;
    return shards / ((performance.now() - started) / 1_000);
  } finally {
    clearTimeout(limit);
    socket.off('jobs:changed', changed);
  }
}

function findingsOf(rounds: readonly Round[], absent: Record<string, string>): Findings {
  const figures: Record<string, number> = { devices: DEVICES, slots: DEVICES * SLOTS, rounds: rounds.length };
  for (const name of Object.keys(rounds[0] ?? {})) figures[name] = rounded(median(rounds.map((round) => round[name] ?? Number.NaN)));
  const ratios: Record<string, number> = {};
  for (const [name, [ours, theirs]] of Object.entries(RATIOS)) {
    // Divide within each round, because a temporarily busy disk slows both sides.
    const quotients = rounds.map((round) => (round[ours] ?? Number.NaN) / (round[theirs] ?? Number.NaN));
    if (quotients.every(Number.isFinite)) ratios[name] = rounded(median(quotients));
  }
  return { figures, ratios, targets: TARGETS, absent };
}

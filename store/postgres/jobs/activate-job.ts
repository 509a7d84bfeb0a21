import { type RawBuilder, sql } from 'kysely';

import { SHARD_STATES } from '#contract/jobs/job-states.ts';
import { quorumOf } from '#contract/jobs/spec/trust.ts';

import { partitionOf } from '../../rules/partition.ts';
import { STARTED_SHARD_STATES, OPEN_SHARD_STATES, VOTING_ATTEMPT_STATES } from '../../rules/shard-rules.ts';
import type { ActiveJob } from '../../rows.ts';
import { byTime } from '../../rules/vote-order.ts';
import { chunkedAttempts, chunkedShards, chunkedVotes } from '../shards/chunks.ts';
import { holdEpochs } from '../hold-epochs.ts';
import { shardStates } from '../shards/read-shards.ts';
import { readVotes } from '../shards/read-votes.ts';
import {
  ATTEMPT_COLUMNS,
  type AttemptRecord,
  attemptRow,
  isJobId,
  JOB_COLUMNS,
  type JobRecord,
  jobRow,
  shardColumns,
  type ShardRecord,
  shardRow,
  stateList,
} from '../rows.ts';
import { type Database, inTransaction, type Tx } from '../transaction.ts';
import { interruptionsJson } from './interruptions.ts';

/** Reads a job for its actors in one snapshot: a concurrent claim or commit is either fully included or not at all. */
export async function activateJob(db: Database, id: string, epoch: number): Promise<ActiveJob | null> {
  if (!isJobId(id)) return null;
  return inTransaction(
    db,
    async (tx) => {
      await holdEpochs(tx, [[partitionOf(id), epoch]]);
      const jobs = await sql<JobRecord>`update jobs j set epoch = ${epoch} where j.id = ${id} returning ${JOB_COLUMNS}`.execute(tx);
      const [job] = jobs.rows;
      if (!job) return null;
      const states = await shardStates(tx, id);
      const startedInChunks = sql`c.job_id = ${id} and c.state in (${stateList(STARTED_SHARD_STATES)})`;
      // The undecided shards that differ from a new one in the attempts that they need.
      const touched = await sql<ShardRecord>`
      select ${shardColumns()} from job_shards s
      where s.job_id = ${id} and s.state in (${stateList([...OPEN_SHARD_STATES, 'blocked'])})
        and (s.wanted <> ${quorumOf(job.spec)}::int or s.core_only)
      union all
      select ${shardColumns()} from (${chunkedShards(startedInChunks)}) s
      order by id
    `.execute(tx);
      const hasStarted = STARTED_SHARD_STATES.some((state) => states.includes(SHARD_STATES.indexOf(state)));
      const counted = await sql<{ votes: number; sums: ActiveJob['interruptions'] }>`
      select (select count(*) from shard_attempts where job_id = ${id} and state = 'voted')
        + (${chunkedVotes(sql`c.job_id = ${id}`)}) as votes, ${interruptionsJson(sql`${id}::uuid`)} as sums
    `.execute(tx);
      return {
        job: jobRow(job),
        states,
        touched: touched.rows.map(shardRow),
        ...(hasStarted ? await readStarted(tx, id, startedInChunks) : { attempts: [], votes: [] }),
        voteCount: counted.rows[0]?.votes ?? 0,
        interruptions: counted.rows[0]?.sums ?? null,
      };
    },
    'repeatable read',
  );
}

/** The attempts and votes of the shards that have started and are still open. */
async function readStarted(tx: Tx, id: string, startedInChunks: RawBuilder<unknown>): Promise<Pick<ActiveJob, 'attempts' | 'votes'>> {
  const attempts = await sql<AttemptRecord>`
    select ${ATTEMPT_COLUMNS} from job_shards s join shard_attempts a on a.shard_id = s.id
    where s.job_id = ${id} and s.state in (${stateList(STARTED_SHARD_STATES)}) and a.state in (${stateList(VOTING_ATTEMPT_STATES)})
    union all
    select ${ATTEMPT_COLUMNS} from (${chunkedAttempts(sql`${startedInChunks} and d.state = 'leased'`)}) a
    order by seq
  `.execute(tx);
  const votes = await readVotes(tx, {
    attempts: sql`shard_attempts a join job_shards s on s.id = a.shard_id
        where a.job_id = ${id} and s.state in (${stateList(STARTED_SHARD_STATES)})`,
    chunked: startedInChunks,
  });
  return { attempts: attempts.rows.map(attemptRow), votes: [...votes].sort(byTime) };
}

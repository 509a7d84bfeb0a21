import { sql } from 'kysely';

import { SHARD_STATES } from '#contract/jobs/job-states.ts';

import type { AttemptRow, ShardRange, ShardRow } from '../../rows.ts';
import { chunkedAttempts, chunkedIn, chunkedShards } from './chunks.ts';
import { inRange } from '../in-range.ts';
import {
  ATTEMPT_COLUMNS,
  type AttemptRecord,
  attemptRow,
  isJobId,
  sealedState,
  shardColumns,
  type ShardRecord,
  shardRow,
} from '../rows.ts';
import type { Queryable } from '../transaction.ts';

/** In index order. */
export async function shardsOf(db: Queryable, job: string, range: ShardRange = null): Promise<readonly ShardRow[]> {
  if (!isJobId(job)) return [];
  const { rows } = await sql<ShardRecord>`
    select ${shardColumns(stateIn(job))} from (${shardsIn(job, range)}) s order by s.shard_index
  `.execute(db);
  return rows.map(shardRow);
}

/** Includes shards that share a row of `shard_chunks`, and shards that have no row yet. */
function shardsIn(job: string, range: ShardRange) {
  const { from, to } = typeof range === 'number' ? { from: range, to: range + 1 } : (range ?? { from: 0, to: Number.MAX_SAFE_INTEGER });
  return sql`
    select ${shardColumns()} from job_shards s where s.job_id = ${job} ${inRange(sql.ref('s.shard_index'), range)}
    union all
    select ${shardColumns()} from (${chunkedShards(chunkedIn(job, range))}) s
    union all
    select u.first_id + i, i::int, 'pending', u.wanted, 0, null, null, false, null, null, null
    from unbegun_shards u cross join generate_series(greatest(u.begun, ${from}::bigint), least(u.total, ${to}::bigint) - 1) i
    where u.job_id = ${job}
  `;
}

/** The job's row is read once for all of its shards. */
function stateIn(job: string) {
  return sealedState(sql`s.state`, sql`(select state from jobs where id = ${job})`);
}

/** By shard, then in lease order. */
export async function attemptsOf(db: Queryable, job: string, range: ShardRange): Promise<readonly AttemptRow[]> {
  if (!isJobId(job)) return [];
  const { rows } = await sql<AttemptRecord>`
    select ${ATTEMPT_COLUMNS} from job_shards s join shard_attempts a on a.shard_id = s.id
    where s.job_id = ${job} ${inRange(sql.ref('s.shard_index'), range)}
    union all
    select ${ATTEMPT_COLUMNS} from (${chunkedAttempts(chunkedIn(job, range))}) a
    order by shard_index, seq
  `.execute(db);
  return rows.map(attemptRow);
}

/** The number of shard states that one statement reads. */
const STATES_PER_QUERY = 100_000;

/** Reads one character per shard, a window at a time. A million rows would be a hundred times as large. */
export async function shardStates(db: Queryable, job: string): Promise<Uint8Array> {
  if (!isJobId(job)) return new Uint8Array();
  const windows: Uint8Array[] = [];
  for (let from = 0; ; from += STATES_PER_QUERY) {
    const { rows } = await sql<{ states: string | null }>`
      select string_agg(array_position(${[...SHARD_STATES]}::text[], ${stateIn(job)})::text, '' order by shard_index) as states
      from (${shardsIn(job, { from, to: from + STATES_PER_QUERY })}) s
    `.execute(db);
    const states = Buffer.from(rows[0]?.states ?? '', 'latin1');
    windows.push(states.map((letter) => letter - FIRST_STATE_DIGIT));
    if (states.length < STATES_PER_QUERY) return Buffer.concat(windows);
  }
}

/** Each state arrives as the digit of its position in `SHARD_STATES`, which PostgreSQL counts from 1. */
const FIRST_STATE_DIGIT = '1'.charCodeAt(0);

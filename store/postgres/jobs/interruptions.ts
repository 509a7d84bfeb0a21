import { type RawBuilder, sql } from 'kysely';

import { DEFAULT_RUN_MIB } from '#contract/agent/auto-memory.ts';
import type { JobInterruptions } from '#contract/api/live.ts';

import { DISPLACED, type GrownShard, NOT_NEEDED, RECLAIMED } from '../../history.ts';
import type { Database } from '../transaction.ts';

/** An SQL expression for a job's `JobInterruptions`. Null if no attempt has a reason, is a copy or was suspended. */
export function interruptionsJson(job: RawBuilder<unknown>): RawBuilder<unknown> {
  const others = sql`select from shard_attempts b where b.shard_id = a.shard_id`;
  const isSuspended = sql`a.state = 'leased' and not exists (${others} and b.state = 'leased' and b.suspended_at is null)`;
  return sql`(
    select json_strip_nulls(json_build_object(
      'suspended', count(distinct a.shard_id) filter (where ${isSuspended}),
      'displaced', nullif(count(distinct a.shard_id) filter (where a.reason = ${DISPLACED} and ${isSuspended}), 0),
      'requeued', count(distinct a.shard_id) filter (
        where (select wanted > 0 from job_shards s where s.id = a.shard_id) and not exists (${others} and b.state = 'leased')),
      'copies', count(a.copy_of),
      'restarts', count(*) filter (where a.copy_of is null and a.reason not in (${NOT_NEEDED}, ${RECLAIMED}, ${DISPLACED})
        and exists (${others} and b.copy_of is null and (b.seq > a.replaced_after or b.seq > a.seq and b.leased_at >= a.ended_at))),
      'lostSeconds', ceil(coalesce(sum(a.lost_ms) filter (where a.state not in ('voted', 'failed')), 0) / 1000),
      'suspendedSeconds', round(coalesce(sum(a.suspended_ms), 0) / 1000)
    )) from shard_attempts a
    where a.job_id = ${job} and (a.reason is not null or a.copy_of is not null or a.suspended_at is not null or a.suspended_ms is not null)
    having count(*) > 0
  )`;
}

export async function countInterruptions(db: Database, job: string): Promise<JobInterruptions | null> {
  return (await sql<{ n: JobInterruptions | null }>`select ${interruptionsJson(sql`${job}::uuid`)} as n`.execute(db)).rows[0]?.n ?? null;
}

/** The unfinished shards whose memory limit was raised above the default. The query uses the index `shard_attempts_disturbed`. */
export async function grownShards(db: Database, job: string): Promise<GrownShard[]> {
  const { rows } = await sql<GrownShard>`
    select distinct on (s.id) s.shard_index as index, s.memory_mib as "memoryMiB", s.wanted > 0 as "isWaiting",
      json_build_object('epoch', a.epoch, 'seq', a.seq) as fence
    from shard_attempts a join job_shards s on s.id = a.shard_id
    where a.job_id = ${job} and a.reason is not null and a.state in ('released', 'failed')
      and s.memory_mib > ${DEFAULT_RUN_MIB} and s.state in ('leased', 'voting')
    order by s.id, a.seq desc
  `.execute(db);
  return rows;
}

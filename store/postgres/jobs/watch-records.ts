import { type RawBuilder, sql } from 'kysely';

import { type JobWatchRecord, NO_RECORD } from '#contract/agent/watch-record.ts';

import { EXPENDABLE_KINDS, type RecordBounds, type RecordCopy } from '../../attempt-reports.ts';
import { numbers, strings } from '../arrays.ts';
import { chunkedShards } from '../shards/chunks.ts';
import { type Database, inTransaction, type Tx } from '../transaction.ts';

/** Copies the watch records (what the sandbox observed) of earlier jobs' successful attempts, with their time set to zero. */
export function copyRecords(tx: Tx, job: string, copies: readonly RecordCopy[]): void {
  if (copies.length === 0) return;
  tx.send(sql`
    insert into attempt_reports (job_id, shard_index, attempt, device, record)
    select ${job}::uuid, n.index, r.attempt, r.device, r.record || '{"seconds": 0}'
    from unnest(
      ${numbers(copies.map(({ index }) => index))}::int[],
      ${strings(copies.map(({ from }) => from.job))}::uuid[],
      ${numbers(copies.map(({ from }) => from.index))}::int[]
    ) n (index, from_job, from_index)
    cross join lateral (select * from attempt_reports where job_id = n.from_job and shard_index = n.from_index offset 0) r
    where not (r.record -> 'failed')::boolean
  `);
}

/**
 * A row for each accepted shard, and one for each report except the failed ones of accepted shards. It uses no join, because a job that has
 * just ended has no statistics, and the planner would choose nested loops.
 */
function reportsOf(job: string): RawBuilder<unknown> {
  return sql`
    select * from (
      select *, bool_or(is_result) over (partition by shard) as is_accepted from (
        select shard_index as shard, false as is_result, exit_code, seconds, record, (record -> 'failed')::boolean as failed
        from attempt_reports where job_id = ${job}
        union all select shard_index, true, null, null, null, null from job_shards where job_id = ${job} and output_sha256 is not null
        union all select shard_index, true, null, null, null, null from (${chunkedShards(sql`c.job_id = ${job} and c.accepted is not null`)}) s
      ) parts
    ) judged where not (is_accepted and failed is true)
  `;
}

/** Merges the job's records without duplicates, those of failed attempts first. An `incomplete` observation marks an exceeded bound. */
export function mergeRecords(db: Database, job: string, bounds: RecordBounds): Promise<JobWatchRecord> {
  const merge = sql<JobWatchRecord>`
    with reports as materialized (${reportsOf(job)}), records as materialized (
      select *, sum(jsonb_array_length(list)) over (order by failed desc, shard rows unbounded preceding) <= ${bounds.read}::int as fits from (
        select record -> 'observations' as list, failed, min(shard) as shard from reports where record is not null group by 1, 2
      ) equal
    ), merged as (
      select (o ->> 0) collate "C" as kind, (o ->> 1) collate "C" as subject, (o ->> 2) collate "C" as detail,
        coalesce(min(shard) filter (where failed), min(shard)) as shard, bool_or(failed) as failed
      from records, jsonb_array_elements(list) o where fits group by 1, 2, 3
    ), ranked as materialized (
      select *, row_number() over w <= ${bounds.observations}::int
        and sum(octet_length(kind || subject || detail)) over w <= ${bounds.bytes}::int as fits
      from merged window w as (
        order by array_position(${strings(EXPENDABLE_KINDS)}::text[], kind) nulls first, failed desc, shard, kind, subject, detail
      )
    ), kept as (
      select kind, subject, detail, shard, failed from ranked where fits
      union all select 'incomplete', 'bound', '', min(shard), false
      from (select shard from records where not fits union all select shard from ranked where not fits) omitted
      having count(*) > 0 and not exists (select from ranked where fits and kind = 'incomplete' and subject = 'bound')
    )
    select coalesce((select json_agg(kept order by shard, kind, subject, detail) from kept), '[]') as observations,
      (select count(*)::int from (
        select from reports group by shard having count(record) = 0 and bool_or(is_accepted or exit_code is not null)
      ) ended) as unwatched,
      coalesce(sum((record -> 'seconds')::float8), 0) as "watchSeconds", coalesce(sum(seconds), 0) as seconds
    from reports where record is not null
  `;
  return inTransaction(db, async (tx) => {
    // Compiling this query would take longer than running it.
    tx.send(sql`set local jit = off`);
    const [merged = NO_RECORD] = (await merge.execute(tx)).rows;
    return merged;
  });
}

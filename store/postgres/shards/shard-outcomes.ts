import { sql } from 'kysely';

import { MAX_INLINE_STDERR_BYTES } from '#contract/api/open-jobs.ts';
import { PREPARED } from '#runtime/database/prepared-statements.ts';

import { OUTCOME_PAGE_BYTES, type ShardOutcome } from '../../appended-shards.ts';
import { numbers } from '../arrays.ts';
import type { Database } from '../transaction.ts';

type OutcomeRecord = Omit<ShardOutcome, 'output'> & { sha256: string | null; size: number };

/** The output or failure of each finished shard among `indexes`, with the end of its stderr. One statement, because a client waits. */
export async function shardOutcomes(db: Database, job: string, indexes: readonly number[]): Promise<readonly ShardOutcome[]> {
  const { rows } = await sql<OutcomeRecord>`
    ${PREPARED}
    select index, sha256, size, bytes, reason, failure, device, "deviceName", "exitCode", seconds, stderr, "stderrSize" from (
      select w.index, a.*, (select name from devices where id = a.device) as "deviceName", r.exit_code as "exitCode", r.seconds,
        coalesce(l.stderr, '') as stderr, coalesce(l.size, 0) as "stderrSize",
        coalesce(sum(octet_length(l.stderr)) over (order by w.index rows between unbounded preceding and 1 preceding), 0) as before
      from unnest(${numbers(indexes)}::int[]) w (index)
      cross join lateral (
        (
          select a.seq, a.device, a.reason, a.failure, s.output_sha256 as sha256, s.output_size as size, a.bytes
          from job_shards s join shard_attempts a on a.shard_id = s.id
          where s.job_id = ${job} and s.shard_index = w.index
            and (s.state = 'failed' and a.state = 'failed' or a.state = 'voted' and s.state = 'provisional' and a.sha256 = s.output_sha256)
          order by a.seq desc limit 1
        ) union all (
          select c.seq + c.i * c.attempts + d.nth, d.device, null, null, encode(substring(d.sha256s from c.i * 32 + 1 for 32), 'hex'),
            d.sizes[c.i + 1], d.bytes[c.i + 1]
          from (
            select *, w.index - first_index as i from shard_chunks where job_id = ${job} and first_index <= w.index
            order by first_index desc limit 1
          ) c join chunk_attempts d on d.chunk = c.first_id and d.nth = c.accepted where c.i < c.shards
        )
      ) a
      left join lateral (
        select exit_code, seconds from attempt_reports where job_id = ${job} and shard_index = w.index and attempt = a.seq limit 1
      ) r on true
      cross join lateral (
        select max(size) as size,
          string_agg(substring(bytes from greatest(1, size - ${sql.lit(MAX_INLINE_STDERR_BYTES)} - start + 1)::int), '' order by start) as stderr
        from (
          select start, bytes, max(start + octet_length(bytes)) over () as size from attempt_logs
          where job_id = ${job} and shard_index = w.index and attempt = a.seq and stream = 'stderr'
        ) chunks where start + octet_length(bytes) > size - ${sql.lit(MAX_INLINE_STDERR_BYTES)}
      ) l
    ) sized where before < ${sql.lit(OUTCOME_PAGE_BYTES)} order by index
  `.execute(db);
  return rows.map(({ sha256, size, failure, ...row }) => ({
    ...row,
    ...(failure && { failure }),
    output: sha256 === null ? null : { sha256, size },
  }));
}

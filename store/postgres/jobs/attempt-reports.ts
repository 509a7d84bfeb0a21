import { type RawBuilder, sql } from 'kysely';

import { LOG_HEAD_BYTES, LOG_TAIL_BYTES } from '#contract/agent/attempt-report.ts';
import { NO_RECORD, type ShardRecord, type WatchRecord } from '#contract/agent/watch-record.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import {
  type AttemptReportMethods,
  type AttemptReportRow,
  LOG_PAGE,
  type LogQuery,
  type LogRow,
  mergeReport,
  type NewAttemptReport,
  type ShardTimes,
  type StoredAttemptReport,
} from '../../attempt-reports.ts';
import { ADVISORY_LOCKS } from '../advisory-locks.ts';
import { numbers, strings } from '../arrays.ts';
import { isJobId } from '../rows.ts';
import { ADVANCE_SEQUENCES_AFTER_FAILOVER } from '../lost-numbers.ts';
import { type Database, inTransaction, type Tx } from '../transaction.ts';
import { mergeRecords } from './watch-records.ts';

export function attemptReportMethods(db: Database): AttemptReportMethods {
  return {
    recordAttemptReports: (reports) => inTransaction(db, (tx) => writeReports(tx, reports)),
    async attemptReports(job, { from, to }) {
      if (!isJobId(job)) return [];
      const { rows } = await sql<Omit<AttemptReportRow, 'failedFiles'> & { failedFiles: ObjectRef | null }>`
        select shard_index as index, attempt, device, progress, exit_code as "exitCode", seconds, peak_memory_bytes as "peakMemoryBytes",
          failed_files as "failedFiles"
        from attempt_reports where job_id = ${job} and shard_index >= ${from}::bigint and shard_index < ${to}::bigint
        order by shard_index, attempt
      `.execute(db);
      return rows.map(({ failedFiles, ...row }) => ({ ...row, ...(failedFiles && { failedFiles }) }));
    },
    async shardTimes(job) {
      // The condition on `reason` selects the index `shard_attempts_disturbed`.
      const { rows } = await sql<ShardTimes>`
        with times as materialized (
          select distinct on (shard_index) shard_index, seconds from attempt_reports
          where job_id = ${job} and seconds is not null and attempt not in (
            select seq from shard_attempts where job_id = ${job} and reason is not null and state not in ('voted', 'failed')
          ) order by shard_index desc, attempt desc
        )
        select * from (select count(*)::int as shards, sum(seconds) as seconds, min(shard_index) as "firstShard" from times) sums,
          (select shard_index as "longestShard", seconds as "longestSeconds" from times order by 2 desc, 1 limit 1) longest
      `.execute(db);
      return rows[0] ?? null;
    },
    readLogs: async (job, query) => (isJobId(job) ? readLogs(db, job, query) : []),
    watchRecord: async (job, bounds) => (isJobId(job) ? mergeRecords(db, job, bounds) : NO_RECORD),
    async shardRecords(job, { from, to }) {
      if (!isJobId(job)) return [];
      const { rows } = await sql<Pick<ShardRecord, 'shard' | 'device'> & { record: Omit<WatchRecord, 'seconds'> }>`
        select shard_index as shard, device, record - 'seconds' as record from attempt_reports
        where job_id = ${job} and shard_index >= ${from}::bigint and shard_index < ${to}::bigint and record is not null
        order by shard_index, attempt
      `.execute(db);
      return rows.map(({ record, ...attempt }) => ({ ...attempt, ...record }));
    },
  };
}

export async function writeReports(tx: Tx, reports: readonly NewAttemptReport[]): Promise<void> {
  if (reports.length === 0) return;
  const jobs = await lockJobs(tx, [...new Set(reports.map(({ job }) => job))].filter(isJobId));
  const kept = reports.filter(({ job }) => jobs.has(job));
  if (kept.some(hasUsage)) tx.send(upsertUsage(kept));
  writeLogs(tx, kept);
}

/**
 * Returns the jobs that exist, and keeps them from being deleted. The advisory lock makes the writers of one job commit in the order of
 * their log rows' ids, so a reader that follows the ids misses nothing.
 */
async function lockJobs(tx: Tx, ids: readonly string[]): Promise<ReadonlySet<string>> {
  const { rows } = await sql<{ id: string }>`
    select id, pg_advisory_xact_lock(${sql.lit(ADVISORY_LOCKS.logs)}, hashtext(id::text))
    from (select id from jobs where id = any(${strings(ids)}::uuid[]) order by id for key share) held
  `.execute(tx);
  return new Set(rows.map(({ id }) => id));
}

function hasUsage({ progress, usage, record }: NewAttemptReport): boolean {
  return (progress ?? usage ?? record) !== undefined;
}

/** The statement that stores the progress and usage of these reports. Their jobs must be locked. */
export function upsertUsage(reports: readonly NewAttemptReport[], where: RawBuilder<unknown> = sql``): RawBuilder<unknown> {
  const latest = new Map<string, StoredAttemptReport & { readonly job: string }>();
  for (const report of reports.filter(hasUsage)) {
    const key = `${report.job} ${report.attempt}`;
    latest.set(key, { ...mergeReport(latest.get(key), report), job: report.job });
  }
  return sql`
    insert into attempt_reports as r (job_id, shard_index, attempt, device, progress, exit_code, seconds, peak_memory_bytes, failed_files, record)
    select * from json_to_recordset(${JSON.stringify([...latest.values()])}::json)
      n (job uuid, index int, attempt bigint, device text, progress float8, "exitCode" smallint, seconds float8, "peakMemoryBytes" bigint,
        "failedFiles" jsonb, record jsonb) ${where}
    on conflict (job_id, shard_index, attempt) do update set
      progress = coalesce(excluded.progress, r.progress), exit_code = coalesce(excluded.exit_code, r.exit_code),
      seconds = coalesce(excluded.seconds, r.seconds), peak_memory_bytes = coalesce(excluded.peak_memory_bytes, r.peak_memory_bytes),
      failed_files = coalesce(excluded.failed_files, r.failed_files),
      record = case when excluded.record -> 'isPartial' is not null and r.record -> 'isPartial' is null
        then coalesce(r.record, excluded.record) else coalesce(excluded.record, r.record) end
  `;
}

function writeLogs(tx: Tx, reports: readonly NewAttemptReport[]): void {
  const chunks = reports.flatMap(({ job, index, attempt, device, logs }) =>
    logs.map((chunk) => ({ job, index, attempt, device, ...chunk })),
  );
  if (chunks.length === 0) return;
  let next = 1;
  const bufferPositions = chunks.map(({ bytes }) => (next += bytes.length) - bytes.length);
  const rows = sql`unnest(
    ${strings(chunks.map(({ job }) => job))}::uuid[], ${numbers(chunks.map(({ index }) => index))}::int[],
    ${numbers(chunks.map(({ attempt }) => attempt))}::bigint[], ${chunks.map(({ device }) => device)}::text[],
    ${strings(chunks.map(({ stream }) => stream))}::text[], ${numbers(chunks.map(({ offset }) => offset))}::bigint[],
    ${numbers(bufferPositions)}::int[], ${numbers(chunks.map(({ bytes }) => bytes.length))}::int[]
  ) n (job, index, attempt, device, stream, start, place, size)`;
  // The condition is always true. After a failover, it moves the sequence of log ids past those that were lost.
  // One binary parameter holds all bytes: an array of bytea would travel as hexadecimal text.
  tx.send(sql`
    insert into attempt_logs (job_id, shard_index, attempt, device, stream, start, bytes)
    select job, index, attempt, device, stream, start, substring(${Buffer.concat(chunks.map(({ bytes }) => bytes))}::bytea from place for size)
    from ${rows} where ${ADVANCE_SEQUENCES_AFTER_FAILOVER} on conflict do nothing
  `);
  // Of a long stream, only the head and the tail are kept.
  if (chunks.every(({ offset, bytes }) => offset + bytes.length <= LOG_HEAD_BYTES + LOG_TAIL_BYTES)) return;
  tx.send(sql`
    delete from attempt_logs l using ${rows}
    where l.job_id = n.job and l.shard_index = n.index and l.attempt = n.attempt and l.stream = n.stream
      and l.start >= ${LOG_HEAD_BYTES}::int and l.start < n.start + n.size - ${LOG_TAIL_BYTES}::int
      and l.start + octet_length(l.bytes) <= n.start + n.size - ${LOG_TAIL_BYTES}::int
  `);
}

async function readLogs(db: Database, job: string, { index, streams, after }: LogQuery): Promise<readonly LogRow[]> {
  const order = typeof after === 'number' ? sql`id` : sql`shard_index, attempt, stream, start`;
  const cursor =
    typeof after === 'number'
      ? sql`${after}::bigint`
      : after && sql`${after.index}::int, ${after.attempt}::bigint, ${after.stream}::text, ${after.offset}::bigint`;
  const { rows } = await sql<LogRow>`
    select id, shard_index as index, attempt, device, stream, start as "offset", bytes from (
      select *, sum(octet_length(bytes)) over (order by ${order}) - octet_length(bytes) as before from (
        select * from attempt_logs
        where job_id = ${job} and stream = any(${strings(streams)}::text[]) ${index === null ? sql`` : sql`and shard_index = ${index}::int`}
          ${cursor === null ? sql`` : sql`and (${order}) > (${cursor})`}
        order by ${order} limit ${LOG_PAGE.chunks}
      ) page
    ) sized where before < ${LOG_PAGE.bytes} order by ${order}
  `.execute(db);
  return rows;
}

import { LOG_HEAD_BYTES, LOG_TAIL_BYTES } from '#contract/agent/attempt-report.ts';
import { NO_RECORD } from '#contract/agent/watch-record.ts';

import {
  type AttemptReportMethods,
  LOG_PAGE,
  type LogPosition,
  type LogRow,
  mergeReport,
  type NewAttemptReport,
} from '#store/attempt-reports.ts';
import { attemptsOfShard, type MemoryJob, type Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';
import { mergeRecords } from './watch-records.ts';

function byPosition(a: LogPosition, b: LogPosition): number {
  return a.index - b.index || a.attempt - b.attempt || a.stream.localeCompare(b.stream) || a.offset - b.offset;
}

function withLogs(tables: Tables, logs: readonly LogRow[], { index, attempt, device, logs: chunks }: NewAttemptReport): readonly LogRow[] {
  let rows = logs;
  for (const { stream, offset, bytes } of chunks) {
    const isOfStream = (row: LogRow): boolean => row.attempt === attempt && row.stream === stream;
    if (rows.some((row) => isOfStream(row) && row.offset === offset)) continue;
    const tailStart = offset + bytes.length - LOG_TAIL_BYTES;
    const kept = rows.filter((row) => !isOfStream(row) || row.offset < LOG_HEAD_BYTES || row.offset + row.bytes.length > tailStart);
    rows = [...kept, { id: (tables.logIds += 1), index, attempt, device, stream, offset, bytes: Buffer.from(bytes) }];
  }
  return rows;
}

function record(tx: Transaction, tables: Tables, job: MemoryJob, reports: readonly NewAttemptReport[]): void {
  const rows = new Map(job.reports);
  let { logs } = job;
  for (const report of reports) {
    logs = withLogs(tables, logs, report);
    if ((report.progress ?? report.usage ?? report.record) !== undefined)
      rows.set(report.attempt, mergeReport(rows.get(report.attempt), report));
  }
  tx.set<MemoryJob>(job, { logs, reports: rows });
}

export async function writeReports(tx: Transaction, tables: Tables, reports: readonly NewAttemptReport[]): Promise<void> {
  if (reports.length === 0) return;
  const byJob = Map.groupBy(reports, ({ job }) => job);
  await tx.statement();
  await tx.lock('job', [...byJob.keys()].sort(), 'key share');
  await tx.lock('logs', [...byJob.keys()].sort(), 'update');
  for (const [id, ofJob] of byJob) {
    const job = tables.jobs.get(id);
    if (job !== undefined) record(tx, tables, job, ofJob);
  }
}

export function attemptReportMethods(connection: Connection, tables: Tables): AttemptReportMethods {
  return {
    recordAttemptReports: (reports) => connection.transaction('recordAttemptReports', (tx) => writeReports(tx, tables, reports)),
    attemptReports: (job, { from, to }) =>
      connection.read('attemptReports', () =>
        [...(tables.jobs.get(job)?.reports.values() ?? [])]
          .filter(({ index }) => index >= from && index < to)
          .map(({ record: _record, ...row }) => row)
          .sort((a, b) => a.index - b.index || a.attempt - b.attempt),
      ),
    shardTimes: (id) =>
      connection.read('shardTimes', () => {
        const job = tables.jobs.get(id);
        const times = (job?.shards ?? []).flatMap((shard) =>
          attemptsOfShard(tables, shard)
            .filter(({ state, reason }) => reason === null || state === 'voted' || state === 'failed')
            .flatMap(({ fence }) => job?.reports.get(fence.seq)?.seconds ?? [])
            .slice(-1)
            .map((seconds) => ({ index: shard.index, seconds })),
        );
        const [longest] = times.toSorted((a, b) => b.seconds - a.seconds);
        if (longest === undefined) return null;
        const seconds = times.reduce((sum, time) => sum + time.seconds, 0);
        return {
          shards: times.length,
          seconds,
          firstShard: times[0]?.index ?? 0,
          longestShard: longest.index,
          longestSeconds: longest.seconds,
        };
      }),
    watchRecord: (id, bounds) =>
      connection.read('watchRecord', () => {
        const job = tables.jobs.get(id);
        return job === undefined ? NO_RECORD : mergeRecords(job, bounds);
      }),
    shardRecords: (id, { from, to }) =>
      connection.read('shardRecords', () =>
        [...(tables.jobs.get(id)?.reports.values() ?? [])]
          .sort((a, b) => a.index - b.index || a.attempt - b.attempt)
          .flatMap(({ index: shard, device, record }) =>
            record && shard >= from && shard < to
              ? { shard, device, observations: record.observations, failed: record.failed, ...(record.isPartial && { isPartial: true }) }
              : [],
          ),
      ),
    readLogs: (job, { index, streams, after }) =>
      connection.read('readLogs', () => {
        const all = (tables.jobs.get(job)?.logs ?? []).filter((row) => streams.includes(row.stream) && (index ?? row.index) === row.index);
        const rows =
          typeof after === 'number'
            ? all.filter(({ id }) => id > after)
            : all.filter((row) => after === null || byPosition(row, after) > 0).sort(byPosition);
        let size = 0;
        return rows.slice(0, LOG_PAGE.chunks).filter(({ bytes }) => (size += bytes.length) - bytes.length < LOG_PAGE.bytes);
      }),
  };
}

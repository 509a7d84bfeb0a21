import { type AttemptUsage, type LogChunk, type LogStream, usageOf } from '#contract/agent/attempt-report.ts';
import type { JobWatchRecord, ObservationKind, ShardRecord, WatchRecord } from '#contract/agent/watch-record.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import type { NewJob } from './rows.ts';

/** The logs, progress and resource usage that agents report. They are deleted with their job. */

/** `attempt` is the sequence number of the attempt's fence. */
interface OfAttempt {
  readonly index: number;
  readonly attempt: number;
  readonly device: string;
}

/** One report as the agent sent it. A chunk of stdout without bytes stands for the output of the attempt's vote. */
export interface NewAttemptReport extends OfAttempt {
  readonly job: string;
  readonly logs: readonly LogChunk[];
  readonly progress?: number | undefined;
  readonly usage?: AttemptUsage | undefined;
  /** The output files that a failed attempt left, sent only together with `usage`. The object is kept as long as the job. */
  readonly failedFiles?: ObjectRef | undefined;
  /** What the sandbox observed of the command, such as the files that it missed. Without `usage`, it is partial. */
  readonly record?: WatchRecord | undefined;
}

/** The latest reported values of an attempt. */
export interface AttemptReportRow extends OfAttempt, AttemptUsage {
  readonly progress: number | null;
  readonly failedFiles?: ObjectRef;
}

/** A report with its watch record. Records are large, so only `watchRecord` and `shardRecords` return them. */
export interface StoredAttemptReport extends AttemptReportRow {
  readonly record?: WatchRecord;
}

/** The shard `index` takes the result of a shard of an earlier job, and with it that shard's records. */
export interface RecordCopy {
  readonly index: number;
  readonly from: { readonly job: string; readonly index: number };
}

export interface RecordBounds {
  /** The most observations that are merged. Equal records count once, and those of failed attempts come first. */
  readonly read: number;
  /** The most observations in the merged record, and the most bytes of their texts. */
  readonly observations: number;
  readonly bytes: number;
}

export const RECORD_BOUNDS: RecordBounds = { read: 2_000_000, observations: 100_000, bytes: 4 * 1024 * 1024 };

/** The kinds that an oversized record drops, from the last to the first. A `listed` folder without its entries would look empty. */
export const EXPENDABLE_KINDS: readonly ObservationKind[] = ['created', 'present', 'listed'];

export interface LogRow extends OfAttempt, LogChunk {
  /** Within a job, ids grow in the order of the commits. */
  readonly id: number;
}

export type LogPosition = Pick<LogRow, 'index' | 'attempt' | 'stream' | 'offset'>;

export interface LogQuery {
  /** Null: all shards. */
  readonly index: number | null;
  readonly streams: readonly LogStream[];
  /** An id continues in the order of arrival, from 0. A position, or null for the start, continues by shard, attempt, stream and offset. */
  readonly after: number | LogPosition | null;
}

/** A page of logs ends with the chunk that reaches one of these limits. */
export const LOG_PAGE = { chunks: 2_000, bytes: 4 * 1024 * 1024 } as const;

/** The shards with a known run time: their number, the sum of their times, the lowest index, and the longest one. */
export interface ShardTimes {
  readonly shards: number;
  readonly seconds: number;
  readonly firstShard: number;
  readonly longestShard: number;
  readonly longestSeconds: number;
}

export interface AttemptReportMethods {
  /**
   * Stores the reports, and deletes log chunks that now lie entirely between the head and the tail of their stream. Idempotent. Reports
   * on a job that does not exist are dropped.
   */
  recordAttemptReports(reports: readonly NewAttemptReport[]): Promise<void>;
  /** By shard, then by attempt. Attempts that reported no progress, usage or record are missing. */
  attemptReports(job: string, range: { readonly from: number; readonly to: number }): Promise<readonly AttemptReportRow[]>;
  /** Each shard counts with its last attempt that was not stopped or lost. Null if none has reported its time. */
  shardTimes(job: string): Promise<ShardTimes | null>;
  /** One page. An empty page means that there is nothing further yet. */
  readLogs(job: string, query: LogQuery): Promise<readonly LogRow[]>;
  /** The records of the job's attempts together. A shard has run to its end if it has a result or an exit code. */
  watchRecord(job: string, bounds: RecordBounds): Promise<JobWatchRecord>;
  /** By shard, then by attempt. */
  shardRecords(job: string, range: { readonly from: number; readonly to: number }): Promise<readonly ShardRecord[]>;
}

/** Merges a report into an attempt's row. Fields that the report omits keep their values, and a partial record never replaces a whole one. */
export function mergeReport(
  before: StoredAttemptReport | undefined,
  { index, attempt, device, progress, usage, failedFiles = before?.failedFiles, record = before?.record }: NewAttemptReport,
): StoredAttemptReport {
  return {
    index,
    attempt,
    device,
    progress: progress ?? before?.progress ?? null,
    ...usageOf(usage, before),
    ...(failedFiles && { failedFiles }),
    ...(record && { record: before?.record && !before.record.isPartial && record.isPartial ? before.record : record }),
  };
}

/** The records that a retry takes with its inherited shards. */
export function inheritedRecords({ spec: { retryOf }, inherited = [] }: NewJob): RecordCopy[] {
  return retryOf === undefined ? [] : inherited.map(({ index }) => ({ index, from: { job: retryOf, index } }));
}

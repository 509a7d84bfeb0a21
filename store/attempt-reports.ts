import type { AttemptUsage, LogChunk, LogStream } from '#contract/agent/attempt-report.ts';
import type { ObjectRef } from '#contract/primitives.ts';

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
  /** Only together with `usage`. The object is kept as long as the job. */
  readonly failedFiles?: ObjectRef | undefined;
}

/** The latest reported values of an attempt. */
export interface AttemptReportRow extends OfAttempt, AttemptUsage {
  readonly progress: number | null;
  readonly failedFiles?: ObjectRef;
}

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

export interface AttemptReportMethods {
  /**
   * Stores the reports, and deletes log chunks that now lie entirely between the head and the tail of their stream. Idempotent. Reports
   * on a job that does not exist are dropped.
   */
  recordAttemptReports(reports: readonly NewAttemptReport[]): Promise<void>;
  /** By shard, then by attempt. Attempts that reported neither progress nor usage are missing. */
  attemptReports(job: string, range: { readonly from: number; readonly to: number }): Promise<readonly AttemptReportRow[]>;
  /** One page. An empty page means that there is nothing further yet. */
  readLogs(job: string, query: LogQuery): Promise<readonly LogRow[]>;
}

/** Merges a report into an attempt's row. Fields that the report omits keep their values. */
export function mergeReport(
  before: AttemptReportRow | undefined,
  { index, attempt, device, progress, usage, failedFiles = before?.failedFiles }: NewAttemptReport,
): AttemptReportRow {
  return {
    index,
    attempt,
    device,
    progress: progress ?? before?.progress ?? null,
    exitCode: usage?.exitCode ?? before?.exitCode ?? null,
    seconds: usage?.seconds ?? before?.seconds ?? null,
    peakMemoryBytes: usage?.peakMemoryBytes ?? before?.peakMemoryBytes ?? null,
    ...(failedFiles && { failedFiles }),
  };
}

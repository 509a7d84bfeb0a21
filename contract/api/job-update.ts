import type { LogStream } from '../agent/attempt-report.ts';
import type { JobSummary } from './live.ts';
import type { LogPage, ShardReport } from './shard-reports.ts';

/** The request and the response of `GET /api/jobs/ID/updates`, a long poll. */

export const MAX_UPDATE_WAIT_MS = 30_000;

export interface UpdateQuery {
  /** The `version` of the previous update. The response then waits for another, for at most `waitMs`. */
  readonly seen?: string | undefined;
  readonly waitMs?: number | undefined;
  /** The first shard whose report is wanted. Without it, `reports` is empty. */
  readonly from?: number | undefined;
  /** Asks for a page of these logs, in the order of their arrival. `logsAfter` is the `next` of the previous page. */
  readonly logs?: LogStream | 'all' | undefined;
  readonly logsAfter?: string | undefined;
}

export interface JobUpdate {
  readonly job: JobSummary;
  readonly version: string;
  /** Whether the job has receipts: it is done, or it ran to its end past failed shards. */
  readonly sealed: boolean;
  /** Consecutive shards starting at `from`. While the job runs, only those that have failed or that a fixed quorum has accepted. */
  readonly reports: readonly ShardReport[];
  /** With the last reports of a sealed job: the SHA-256 of the `outputLine` of all its shards, in order. */
  readonly outputsDigest?: string;
  /** Like `outputsDigest`, over each `attachmentLine`. Absent if no result has an attachment. */
  readonly attachmentsDigest?: string;
  /** Read after `job`. Absent unless the query asks for logs. */
  readonly logs?: LogPage;
}

/** What a shard adds to `outputsDigest`. */
export function outputLine(shard: number, output: { readonly sha256: string } | null): string {
  return output === null ? '' : `${shard} ${output.sha256}\n`;
}

/** What the attachment of a shard with an output adds to `attachmentsDigest`. */
export function attachmentLine(shard: number, { sha256, unverified }: { readonly sha256: string; readonly unverified?: boolean }): string {
  return `${shard} ${sha256}${unverified === true ? ' unverified' : ''}\n`;
}

import { isSuspended } from '#contract/api/interruptions.ts';
import { isOver, queueLines } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';

import { type FollowListener, retrying } from './follow.ts';
import type { GridClient } from './grid-client.ts';
import { jobUpdates, type UpdateOptions } from './job-updates.ts';

export { isOver };

/** A new job waits briefly anyway, so the reason is requested only after this time. */
const EXPLAIN_AFTER_MS = 2_000;
const EXPLAIN_EVERY_MS = 1_000;

export interface JobProgress {
  readonly job: JobSummary;
  /** Why no shard is running; null if one is running or none is due. */
  readonly why: string | null;
  /** Lines on what the devices lack for the job and how to supply it, or on its place in the queue. */
  readonly lacks: readonly string[];
}

export interface JobListener extends FollowListener<JobProgress>, Pick<UpdateOptions, 'logs'> {
  /** Receives the reports of all shards in order, in batches, while the job runs and after its end. */
  readonly onReports?: ((reports: readonly ShardReport[], job: JobSummary) => Promise<void>) | undefined;
}

/** A shard whose attempt was released still counts as leased. Only `waiting` shows that it does not run. */
function isWaiting({ state, counts, waiting }: JobSummary): boolean {
  if (waiting !== undefined) return true;
  return (state === 'queued' || state === 'running') && counts.leased === 0 && counts.pending + counts.blocked + counts.voting > 0;
}

type Explanation = Omit<JobProgress, 'job'>;
const NOT_WAITING: Explanation = { why: null, lacks: [] };

/** Explains why no shard of a job is running, in one or more lines. Returns null if one is running or none is due. */
export async function whyWaiting(client: Pick<GridClient, 'why'>, job: JobSummary): Promise<string | null> {
  const { why, lacks } = await explainWait(client, job);
  return why === null ? null : [why, ...lacks].join('\n    ');
}

async function explainWait(client: Pick<GridClient, 'why'>, job: JobSummary): Promise<Explanation> {
  if (!isWaiting(job) || job.isRestricted === true) return NOT_WAITING;
  const { shard, text, lacks = [], queue } = await client.why(job.id);
  // A shard that has one vote may have other attempts running. The coordinator names no shard in that case.
  return shard === null && job.counts.pending + job.counts.blocked === 0 && !isSuspended(job)
    ? NOT_WAITING
    : { why: text, lacks: [...lacks.map((lack) => lack.text), ...queueLines(queue)] };
}

/** Waits until a job is done, failed or cancelled, and returns its last summary. Errors are those of `jobUpdates`. */
export async function followJob(client: GridClient, id: string, listener: JobListener = {}, signal?: AbortSignal): Promise<JobSummary> {
  const { onProgress, onReports, onUnreachable, logs } = listener;
  const explains = (job: JobSummary): boolean => onProgress !== undefined && isWaiting(job);
  const waitMs = (job: JobSummary): number | undefined => (explains(job) ? EXPLAIN_EVERY_MS : undefined);
  let waitingSince = Number.POSITIVE_INFINITY;
  let explained: { readonly explanation: Explanation; readonly at: number } | undefined;
  let last: JobSummary | undefined;
  for await (const { job, reports } of jobUpdates(client, id, { reports: onReports !== undefined, logs, waitMs, onUnreachable, signal })) {
    waitingSince = explains(job) ? Math.min(waitingSince, Date.now()) : Number.POSITIVE_INFINITY;
    if (Date.now() - waitingSince < EXPLAIN_AFTER_MS) explained = undefined;
    else if (explained === undefined || Date.now() - explained.at >= EXPLAIN_EVERY_MS)
      explained = { explanation: await retrying(() => explainWait(client, job), signal, onUnreachable), at: Date.now() };
    if (reports.length > 0) await onReports?.(reports, job);
    onProgress?.({ job, ...(explained?.explanation ?? NOT_WAITING) });
    last = job;
  }
  return last ?? client.job(id);
}

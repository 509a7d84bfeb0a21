import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';

import { type FollowListener, retrying } from './follow.ts';
import type { GridClient } from './grid-client.ts';
import { jobUpdates } from './job-updates.ts';

export { isOver };

/** A new job waits briefly anyway, so the reason is requested only after this time. */
const EXPLAIN_AFTER_MS = 2_000;
const EXPLAIN_EVERY_MS = 1_000;

export interface JobProgress {
  readonly job: JobSummary;
  /** Why no shard is running; null if one is running or none is due. */
  readonly why: string | null;
}

export interface JobListener extends FollowListener<JobProgress> {
  /** Receives the reports of all shards in order, in batches, while the job runs and after its end. */
  readonly onReports?: ((reports: readonly ShardReport[], job: JobSummary) => Promise<void>) | undefined;
}

/** A shard whose attempt was released still counts as leased. Only `waiting` shows that it does not run. */
function isWaiting({ state, counts, waiting }: JobSummary): boolean {
  if (waiting !== undefined) return true;
  return (state === 'queued' || state === 'running') && counts.leased === 0 && counts.pending + counts.blocked + counts.voting > 0;
}

/** Explains why no shard of a job is running. Returns null if one is running or none is due. */
export async function whyWaiting(client: Pick<GridClient, 'why'>, job: JobSummary): Promise<string | null> {
  if (!isWaiting(job)) return null;
  const { shard, text } = await client.why(job.id);
  // A shard that has one vote may have other attempts running. The coordinator names no shard in that case.
  return shard === null && job.counts.pending + job.counts.blocked === 0 ? null : text;
}

/** Waits until a job is done, failed or cancelled, and returns its last summary. Errors are those of `jobUpdates`. */
export async function followJob(client: GridClient, id: string, listener: JobListener = {}, signal?: AbortSignal): Promise<JobSummary> {
  const { onProgress, onReports, onUnreachable } = listener;
  const explains = (job: JobSummary): boolean => onProgress !== undefined && isWaiting(job);
  const waitMs = (job: JobSummary): number | undefined => (explains(job) ? EXPLAIN_EVERY_MS : undefined);
  let waitingSince = Number.POSITIVE_INFINITY;
  let explained: { readonly why: string | null; readonly at: number } | undefined;
  let last: JobSummary | undefined;
  for await (const { job, reports } of jobUpdates(client, id, { reports: onReports !== undefined, waitMs, onUnreachable, signal })) {
    waitingSince = explains(job) ? Math.min(waitingSince, Date.now()) : Number.POSITIVE_INFINITY;
    if (Date.now() - waitingSince < EXPLAIN_AFTER_MS) explained = undefined;
    else if (explained === undefined || Date.now() - explained.at >= EXPLAIN_EVERY_MS)
      explained = { why: await retrying(() => whyWaiting(client, job), signal, onUnreachable), at: Date.now() };
    if (reports.length > 0) await onReports?.(reports, job);
    onProgress?.({ job, why: explained?.why ?? null });
    last = job;
  }
  return last ?? client.job(id);
}

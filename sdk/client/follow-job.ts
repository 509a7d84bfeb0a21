import type { JobSummary } from '#contract/api/live.ts';

import { follow, type FollowListener } from './follow.ts';
import type { GridClient } from './grid-client.ts';

/** A new job waits briefly anyway, so the reason is requested only after this time. */
const EXPLAIN_AFTER_MS = 2_000;
const EXPLAIN_EVERY_MS = 1_000;
/** The end of a short job is noticed this soon. */
export const JOB_POLL_MS = 200;

export interface JobProgress {
  readonly job: JobSummary;
  /** Why no shard is running; null if one is running or none is due. */
  readonly why: string | null;
}

export function isOver(job: JobSummary): boolean {
  return job.state === 'done' || job.state === 'failed' || job.state === 'cancelled';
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

/** Waits until a job is done, failed or cancelled, and returns its last summary. Errors are those of `follow`. */
export async function followJob(
  client: GridClient,
  id: string,
  listener?: FollowListener<JobProgress>,
  signal?: AbortSignal,
): Promise<JobSummary> {
  let waitingSince = Number.POSITIVE_INFINITY;
  let explained: { readonly why: string | null; readonly at: number } | null = null;
  const poll = async (): Promise<JobProgress> => {
    const job = await client.job(id);
    waitingSince = isWaiting(job) ? Math.min(waitingSince, Date.now()) : Number.POSITIVE_INFINITY;
    if (Date.now() - waitingSince < EXPLAIN_AFTER_MS) explained = null;
    else if (explained === null || Date.now() - explained.at >= EXPLAIN_EVERY_MS)
      explained = { why: await whyWaiting(client, job), at: Date.now() };
    return { job, why: explained?.why ?? null };
  };
  return (await follow(poll, ({ job }) => isOver(job), listener, { longestPollMs: JOB_POLL_MS, signal })).job;
}

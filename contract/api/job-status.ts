import type { JobState } from '../jobs/job-states.ts';
import type { QueuePlace } from '../jobs/why-pending.ts';
import { interruptionsText, isSuspended } from './interruptions.ts';
import type { JobSummary } from './live.ts';
import { uploadText } from './upload-status.ts';

/** The word for a job in lists. It is the job's `state`, except for a `running` job of which no shard runs, and a skipped one. */
export type JobStatus = JobState | 'waiting' | 'unplaceable' | 'suspended' | 'skipped';

export function jobStatus(job: Pick<JobSummary, 'state' | 'waiting' | 'counts' | 'votes' | 'skipped' | 'interruptions'>): JobStatus {
  const { state, waiting, counts, votes, skipped } = job;
  if (state !== 'running') return skipped ? 'skipped' : state;
  if (isSuspended(job)) return 'suspended';
  if (waiting !== undefined) return waiting.status;
  // The coordinator needs about two seconds to explain a wait.
  const hasStarted = votes + counts.leased + counts.voting + counts.failed > 0;
  return hasStarted || counts.pending === 0 ? 'running' : 'waiting';
}

export function isOver(job: JobSummary): boolean {
  return job.state === 'done' || job.state === 'failed' || job.state === 'cancelled';
}

/** Whether the job is an open job that may get further shards, so that `shards` is no total. */
export function isGrowing({ open, finishedAt }: Pick<JobSummary, 'open' | 'finishedAt'>): boolean {
  return open?.closed === false && finishedAt === null;
}

/** The suffix for a shard count that may still grow, as in "12 shards so far". */
export function soFar(job: Pick<JobSummary, 'open' | 'finishedAt'>): string {
  return isGrowing(job) ? ' so far' : '';
}

/** Why the job does not run, or why it failed; null if there is nothing to say. */
export function jobStatusNote(job: JobSummary): string | null {
  const { state, waiting, reasons, counts, shards } = job;
  if (state === 'running' && isGrowing(job) && counts.provisional + counts.failed === shards)
    return 'open: waits for shards from its client';
  return waiting?.text ?? reasons[0]?.reason ?? uploadText(job) ?? interruptionsText(job.interruptions);
}

/** How long the job has run nothing. It is 0 for an unplaceable job, and for one that waits for other jobs of the same person. */
export function waitedSeconds({ waiting, waitingSince }: JobSummary, now: number): number {
  if (waiting?.status !== 'waiting' || waiting.queue?.isBehindOwn === true) return 0;
  return Math.max(0, now - (waitingSince ?? now)) / 1_000;
}

/** Labelled texts on a job's place in the queue. */
export function queueFacts({ place, ahead, holders, start, obstacles }: QueuePlace): [label: string, text: string][] {
  return [
    ['Place in the queue', ahead === undefined ? '1, so no waiting job is ahead' : `${place}, after ${ahead}`],
    ['Machines held by', holders],
    ['Start', start],
    ...obstacles.map(({ text }): [string, string] => ['No room is made', text]),
  ];
}

export function queueLines(queue: QueuePlace | undefined): string[] {
  return queue === undefined ? [] : queueFacts(queue).map(([label, text]) => `${label.toLowerCase()}: ${text}`);
}

export const NO_MATCH = 'no new or changed file matched the declared outputs';

export function hasResultsInBucket({ state, buckets, warnings = [] }: JobSummary): boolean {
  return state === 'done' && buckets?.out !== undefined && !warnings.some(({ code }) => code === 'no-results');
}

import { type JobSummary, restsOnTrusted } from '#contract/api/live.ts';
import { followJob, isOver, type JobProgress } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { showFollowing } from './progress.ts';

/** "agreed" would be wrong for a shard that one trusted device decided alone. */
export function decidedWord(job: JobSummary): string {
  return restsOnTrusted(job) ? 'settled' : 'agreed';
}

export function progressLine(job: JobSummary, why: string | null): string {
  const { name, state, shards, counts } = job;
  const decided = `${counts.provisional + counts.sealed} of ${shards} ${decidedWord(job)}`;
  // The remaining shards of a failed or cancelled job neither run nor wait.
  const [started, untouched] = isOver(job) && state !== 'done' ? ['stopped', 'not run'] : ['running', 'waiting'];
  const failed = counts.failed > 0 ? `${counts.failed} failed, ` : '';
  const line = `${name}: ${state}, ${decided}, ${failed}${counts.leased + counts.voting} ${started}, ${counts.pending + counts.blocked} ${untouched}`;
  return why === null ? line : `${line}: ${why}`;
}

/** Follows a job to its end and shows its progress on stderr. */
export function showJobProgress(client: GridClient, id: string): Promise<JobSummary> {
  return showFollowing<JobProgress, JobSummary>(
    ({ job, why }) => progressLine(job, why),
    (listener) => followJob(client, id, listener),
  );
}

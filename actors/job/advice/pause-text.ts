import { isInteractive } from '#actors/services/scheduling/job-rules.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';

/** What `pause --now` has done to a job's running shards. */
export function pauseText(spec: JobSpec, { suspended, continuing }: { suspended: number; continuing: number }): string {
  const done = `${suspended} ${suspended === 1 ? 'shard is' : 'shards are'} suspended`;
  return continuing === 0 ? done : `${done}; ${continuing} ${continuing === 1 ? 'continues' : 'continue'}, because ${obstacleOf(spec)}`;
}

function obstacleOf(spec: JobSpec): string {
  if (isInteractive(spec) || spec.build !== undefined) return 'callers or other jobs wait for this job';
  if (policyOf(spec).interruptionBar === 'session') return 'a session is never interrupted; `corpgrid cancel` saves its files and ends it';
  return 'a job with a network or secrets is interrupted only if it has --retries';
}

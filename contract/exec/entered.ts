import type { JobSpec } from '../jobs/job-spec.ts';
import { isVerified } from '../jobs/spec/trust.ts';

/** An attempt in whose sandbox a user has run a command. `attempt` is the sequence number of its fence. */
export type EnteredAttempt = Readonly<Record<'shard' | 'attempt', number>>;

/** The reason with which an agent releases an entered attempt of a verified job. Such an attempt neither votes nor fails. */
export const ENTERED = 'it was entered with `corpgrid exec`, so its result does not count';

/** Whether this attempt was entered, or may have resumed from the checkpoint of one that was. */
export function wasEntered(job: { spec: JobSpec; entered?: readonly EnteredAttempt[] }, index: number, { seq }: { seq: number }): boolean {
  const resumes = job.spec.checkpoint !== undefined && !isVerified(job.spec);
  return job.entered?.some(({ shard, attempt }) => shard === index && (resumes ? attempt <= seq : attempt === seq)) === true;
}

export const REPLACED = 'the session has continued on another machine';

/**
 * Whether the user of a session (a job with `publish`) has entered a later attempt. The files of this attempt must not overwrite that work.
 */
export function isReplaced(job: { spec: JobSpec; entered?: readonly EnteredAttempt[] }, { seq }: { seq: number }): boolean {
  return job.spec.publish !== undefined && job.entered?.some(({ attempt }) => attempt > seq) === true;
}

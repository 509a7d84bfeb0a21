import type { JobSpec } from '../jobs/job-spec.ts';
import { maxErrorOf, quorumOf } from '../jobs/spec/trust.ts';

/** An attempt in whose sandbox a user has run a command. `attempt` is the sequence number of its fence. */
export type EnteredAttempt = Readonly<Record<'shard' | 'attempt', number>>;

/** The reason with which an agent releases an entered attempt that must run again, in place of its vote or its failure. */
export const ENTERED = 'it was entered with `corpgrid exec`, so its result does not count';

/** A job that verifies its results takes none from an entered attempt, so such an attempt earns no reputation either. */
export const runsAgainIfEntered = (spec: JobSpec): boolean => quorumOf(spec) > 1 || maxErrorOf(spec) !== null;

/** Whether this attempt was entered, or may have resumed from the checkpoint of one that was. */
export function wasEntered(job: { spec: JobSpec; entered?: readonly EnteredAttempt[] }, index: number, { seq }: { seq: number }): boolean {
  const resumes = job.spec.checkpoint !== undefined && !runsAgainIfEntered(job.spec);
  return job.entered?.some(({ shard, attempt }) => shard === index && (resumes ? attempt <= seq : attempt === seq)) === true;
}

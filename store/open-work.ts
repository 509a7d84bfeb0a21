import type { JobState } from '#contract/jobs/job-states.ts';

import type { AttemptRow } from './rows.ts';

export interface OpenJob {
  readonly id: string;
  readonly partition: number;
  readonly state: JobState;
}

export type LeasedAttempt = Pick<AttemptRow, 'fence' | 'job' | 'device'>;

/**
 * What is under way, by the record.
 *
 * Coordinators tell each other at once what begins and what ends, and any such word may be lost. So whoever has to act on it also
 * looks here every few seconds, and mends the difference between the record and what it knows: the owner of a job wakes it,
 * placement opens and closes it, and a lease that no device holds is given back.
 */
export interface OpenWorkVerbs {
  /** Jobs that are not done, failed or cancelled, in these partitions; as they were submitted. */
  openJobs(partitions: readonly number[]): Promise<readonly OpenJob[]>;
  /** Attempts that are leased to these devices, or to one that is absent or revoked; the oldest first. */
  leasedAttempts(devices: readonly string[]): Promise<readonly LeasedAttempt[]>;
}

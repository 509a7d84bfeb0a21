import type { AttemptRow, JobRow } from './rows.ts';

export interface UnfinishedJob extends Pick<JobRow, 'id' | 'partition' | 'state'> {
  readonly priority: number;
}

export type LeasedAttempt = Pick<AttemptRow, 'fence' | 'job' | 'device'> & {
  /** The attempt's job is an interactive session (it publishes ports), and its device is absent. */
  readonly awaitsDevice?: boolean;
};

/**
 * Queries for reconciliation.
 *
 * Coordinators notify each other when work starts and ends, but any notification can be lost. So the actors also poll these queries every
 * few seconds and fix the difference: a job's coordinator starts its actor, placement starts or stops considering the job, and a lease that
 * no device holds is released.
 */
export interface OpenWorkMethods {
  /** The jobs of these partitions that are not done, failed or cancelled, in submission order. */
  unfinishedJobs(partitions: readonly number[]): Promise<readonly UnfinishedJob[]>;
  /** The attempts that are leased to these devices or to any absent or revoked device, oldest first. */
  leasedAttempts(devices: readonly string[]): Promise<readonly LeasedAttempt[]>;
}

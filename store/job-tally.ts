import type { JobInterruptions } from '#contract/api/live.ts';
import type { ShardState } from '#contract/jobs/job-states.ts';

/** A job's progress: its shards by state, and the number of counted votes. */
export interface JobTally {
  readonly counts: Record<ShardState, number>;
  votes: number;
  /** The number of shards that a trusted device decided, as of the last review of the results; absent if there are none. */
  byTrusted?: number;
  interruptions?: JobInterruptions;
}

/** The `interruptions` field of a tally, to be spread into it. It is omitted if all counts other than `requeued` are zero. */
export function interruptionsField(sums: JobInterruptions | null | undefined): Pick<JobTally, 'interruptions'> {
  return sums && Object.values({ ...sums, requeued: 0 }).some((sum = 0) => sum > 0) ? { interruptions: sums } : {};
}

export function emptyTally(): JobTally {
  return { counts: { pending: 0, leased: 0, voting: 0, provisional: 0, sealed: 0, failed: 0, blocked: 0 }, votes: 0 };
}

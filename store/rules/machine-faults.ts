import type { AttemptRow, DoubtState } from '../rows.ts';

/** A failure that its machine may have caused (doubted) or did cause (overruled); see decision 0091. `at` is the attempt's end. */
export interface DisputedFailure extends Pick<AttemptRow, 'fence' | 'index' | 'device' | 'failure'> {
  readonly doubt: DoubtState;
  readonly reason: string;
  readonly at: number;
  /** The time from the attempt's lease to its end. */
  readonly seconds: number;
}

export interface FaultEvidence {
  /** The time of each device's last vote. */
  readonly lastResults: ReadonlyMap<string, number>;
  /** Oldest first. */
  readonly failures: readonly DisputedFailure[];
}

/** The overruled failures of one device in one job. `at` is the time of the last one. */
export interface OverruledCount {
  readonly device: string;
  readonly job: string;
  readonly tenant: string;
  readonly isRunning: boolean;
  readonly failures: number;
  readonly at: number;
}

export interface MachineFaultMethods {
  faultEvidence(job: string): Promise<FaultEvidence>;
  /** Counts the failures from this time on. Newest first. */
  overruledFailures(since: number): Promise<readonly OverruledCount[]>;
}

export function disputedFailure({ fence, index, device, failure, doubt, reason, leasedAt, endedAt }: AttemptRow): DisputedFailure[] {
  if (doubt === undefined || endedAt === null) return [];
  return [{ fence, index, device, failure, doubt, reason: reason ?? '', at: endedAt, seconds: (endedAt - leasedAt) / 1_000 }];
}

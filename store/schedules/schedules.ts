import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ScheduleSummary } from '#contract/schedules/schedules.ts';

import type { NoticeRow, StoredTarget } from '../notices.ts';

/** One job of every run. The steps name each other by `id`. */
export type ScheduleStep = Readonly<{ id: string; spec: JobSpec; targets: readonly StoredTarget[] }>;

export interface ScheduleRow extends Omit<ScheduleSummary, 'notify' | 'lastRun' | 'state' | 'warnings'> {
  /** Secret, because the ids of its jobs follow from it. */
  readonly id: string;
  readonly revision: number;
  readonly state: Exclude<ScheduleSummary['state'], 'paused'>;
  /** Separate from `state`, because a paused schedule can be run on request. */
  readonly isPaused?: boolean;
  /** Its jobs run as they were stored, without `{date}` and `TZ`. A migration has set this for the schedules of version 0.1.0. */
  readonly isLiteral?: true;
  /** The due time of the latest run whose delay was reported. */
  readonly delayedRun?: number;
  /** Old runs beyond the number `keep` may have to be deleted once the latest run has ended. */
  readonly needsTrim?: boolean;
  /** How often a backward jump of the clock has made `nextAt` earlier, and the value of `nextAt` before the latest jump. */
  readonly rewound?: Readonly<{ times: number; from: number }> | undefined;
  readonly warnings?: readonly string[];
  readonly targets: readonly StoredTarget[];
  readonly lastRun: { readonly dueAt: number; readonly jobs: readonly string[] } | null;
}

export interface ScheduleMethods {
  /** Saves the row and the notice atomically. Returns false unless `revision` is the stored one plus 1, or 1 for a new name. */
  saveSchedule(row: ScheduleRow, also: { steps?: ScheduleStep[]; notice?: Pick<NoticeRow, 'type' | 'reason' | 'at'> }): Promise<boolean>;
  /** By tenant and name. `dueAt` selects those that have not stopped, and are starting, due, in need of a trim, or without a valid key. */
  listSchedules(query: { tenant?: string | null; dueAt?: number }): Promise<readonly ScheduleRow[]>;
  /** Null if the schedule has changed since it was read. */
  scheduleSteps(row: ScheduleRow): Promise<readonly ScheduleStep[] | null>;
  deleteSchedule(tenant: string, name: string): Promise<boolean>;
}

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
  /** Apart from `state`, because a paused schedule can be run on request. */
  readonly isPaused?: boolean;
  /** The schedule's runs get `{date}` and `TZ`. Absent in schedules of version 0.1.0, whose jobs run as they were stored. */
  readonly isDated?: boolean;
  /** The schedule may have more runs than `keep` once the last one has ended. */
  readonly needsTrim?: boolean;
  /** How often the clock has gone back behind its runs, and its `nextAt` before the last time. */
  readonly rewound?: Readonly<{ times: number; from: number }> | undefined;
  readonly warnings?: readonly string[];
  readonly targets: readonly StoredTarget[];
  readonly lastRun: { readonly dueAt: number; readonly jobs: readonly string[] } | null;
}

export interface ScheduleMethods {
  /** False unless the row follows the stored revision, or is revision 1 of a new name. The notice is stored in the same transaction. */
  saveSchedule(row: ScheduleRow, also: { steps?: ScheduleStep[]; notice?: Pick<NoticeRow, 'type' | 'reason' | 'at'> }): Promise<boolean>;
  /** By tenant and name. `dueAt` selects those that have not stopped, and are starting, due, in need of a trim, or without a valid key. */
  listSchedules(query: { tenant?: string | null; dueAt?: number }): Promise<readonly ScheduleRow[]>;
  /** Null if the schedule has changed since it was read. */
  scheduleSteps(row: ScheduleRow): Promise<readonly ScheduleStep[] | null>;
  deleteSchedule(tenant: string, name: string): Promise<boolean>;
}

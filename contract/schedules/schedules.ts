import { z } from 'zod';

import type { JobStatus } from '../api/job-status.ts';
import type { NoticeTarget } from '../api/notices.ts';
import type { JobFiles } from '../api/retry.ts';
import { MAX_JOBS } from '../jobs/job-file.ts';
import { Submission } from '../jobs/job-spec.ts';

export const MAX_SCHEDULES = 200;
export const MAX_KEPT_RUNS = 1_000;

/** A schedule submits `jobs` at the times of a cron expression (docs/jobs/schedules.md). */
export const NewSchedule = z.strictObject({
  cron: z.string().trim().min(1).max(200).describe('five fields, or a word such as @daily'),
  timeZone: z.string().max(100).optional().describe('an IANA name; default: that of a leading CRON_TZ=ZONE in `cron`, or UTC'),
  missed: z
    .enum(['once', 'skip', 'all'])
    .optional()
    .describe('how many of the missed times get a run; default: all if a job has {date} and `overlap` is not skip, otherwise once'),
  overlap: z.enum(['skip', 'wait', 'allow']).optional().describe('while the last run is going; default: skip, or wait with `missed: all`'),
  keep: z
    .number()
    .int()
    .min(1)
    .max(MAX_KEPT_RUNS)
    .optional()
    .describe('delete all but this many finished runs and the last successful one'),
  replace: z.boolean().default(false).describe('replace a schedule of this name'),
  jobs: z.array(Submission).min(1).max(MAX_JOBS).describe('each after those that it needs; every run gives them new ids'),
});
export type NewSchedule = z.output<typeof NewSchedule>;
export type ScheduleOptions = Omit<z.input<typeof NewSchedule>, 'jobs'> & { tenant?: string | undefined };

/** Changes the settings that it names. Without `jobs`, the schedule keeps its jobs, its files and its key. */
export const ScheduleChange = NewSchedule.pick({ cron: true })
  .extend({
    timeZone: NewSchedule.shape.timeZone.unwrap(),
    missed: NewSchedule.shape.missed.unwrap(),
    overlap: NewSchedule.shape.overlap.unwrap(),
    keep: NewSchedule.shape.keep.nullable().describe('null keeps all runs'),
    jobs: NewSchedule.shape.jobs.describe('replace its jobs; the schedule then acts for the caller’s key'),
    replaces: z.string().describe('the id of the only job that `jobs` replace; CONFLICT if someone has replaced it meanwhile'),
  })
  .partial()
  .refine(({ jobs, replaces }) => jobs !== undefined || replaces === undefined, {
    path: ['jobs'],
    error: 'is missing, although `replaces` is given',
  });
export type ScheduleChange = z.output<typeof ScheduleChange>;

/** Times are milliseconds since 1970. */
export interface ScheduleSummary extends Record<'name' | 'tenant' | 'cron' | 'timeZone', string>, Pick<NewSchedule, 'overlap' | 'keep'> {
  readonly missed: NonNullable<NewSchedule['missed']>;
  /** The API key that it acts for. Its name is that of the schedule's owner. */
  readonly key: {
    readonly id: string;
    readonly name: string;
    readonly expiresAt: number | null;
    /** A submitter wrote the schedule before it was handed over, so its jobs never count as an admin's. */
    readonly isBySubmitter?: boolean;
  };
  /** A `waiting` schedule is due, but its last run is still going. One whose key has ended is `stopped`. */
  readonly state: 'active' | 'waiting' | 'starting' | 'stopped' | 'paused';
  /** How its runs may differ from what its author expects. */
  readonly warnings: readonly string[];
  /** What has gone wrong since a run last started. */
  readonly reason: string | null;
  readonly nextAt: number;
  readonly notify: readonly NoticeTarget[];
  readonly lastRun: ScheduleRun | null;
}

export interface ScheduleRun {
  readonly dueAt: number;
  readonly jobs: readonly string[];
  /** The status of the run's first unfinished job, or else of its first job that is not done. Null if no job exists. */
  readonly status: JobStatus | null;
}

export interface ScheduleDetail extends ScheduleSummary {
  /** The jobs of every run, before `{date}` is filled in. Empty for a colleague of the owner. */
  readonly steps: readonly {
    readonly name: string;
    readonly commandLine: string;
    readonly reads: readonly string[];
    readonly out: string | null;
  }[];
  /** The schedule's latest 20 runs, newest first, with the warnings of their jobs. */
  readonly runs: readonly (ScheduleRun & { readonly warnings: readonly string[] })[];
}

/** A job of a schedule, as it was submitted. */
export interface ScheduledJob extends JobFiles, Pick<Submission, 'id' | 'spec'> {}

/** A time as the schedule's own clock shows it. */
export function dueText(at: number, timeZone: string): string {
  return new Date(at).toLocaleString('sv-SE', { timeZone, dateStyle: 'short', timeStyle: 'short' });
}

import type { JobService } from '#actors/job/jobs.protocol.ts';
import { MAX_SKEW_MS } from '#actors/retention/retention.protocol.ts';
import { buildJobId } from '#actors/services/environments/build-job.ts';
import { MAX_JOBS } from '#contract/jobs/job-file.ts';
import { isFinal } from '#contract/jobs/job-states.ts';
import { SKIPPED } from '#contract/jobs/needs.ts';
import { statusOf } from '#runtime/errors.ts';
import type { ListedJob } from '#store/job-list.ts';
import type { ScheduleRow } from '#store/schedules/schedules.ts';
import type { Store } from '#store/store.ts';

/** Finds the runs of a schedule among its tenant's jobs, and deletes those beyond `keep`. */

export interface ScheduleContext {
  readonly store: Store;
  /** The service must apply the admission checks of a client's submission. */
  readonly jobs: Pick<JobService, 'submit' | 'control' | 'remove'>;
  readonly now: number;
  /** The wall clock without its recent jumps, so that runs that a jump has started do not replace earlier ones. */
  readonly retentionTime?: (() => number) | undefined;
}

const PAGE_JOBS = 200;
/** The runs that one trim deletes at most, so that it does not delay other schedules. */
const TRIM_BATCH = 50;
const STEPS = Array.from({ length: MAX_JOBS }, (_, n) => n);

/**
 * The deterministic job id of one step of a run. It includes the number of backward clock jumps that have reset the schedule, so a due time
 * that comes a second time gets new ids.
 */
export function jobIdOf({ id, rewound }: ScheduleRow, dueAt: number, step: number, rewinds = rewound?.times ?? 0): string {
  return buildJobId(`${id} ${dueAt} ${step}${rewinds === 0 ? '' : ` ${rewinds}`}`);
}

const dueOf = (job: ListedJob): number => job.outline.schedule?.dueAt ?? 0;

/** A deleted schedule may have had the same name, so only a job whose id `jobIdOf` can produce belongs to this one. */
function belongsToSchedule(job: ListedJob, row: ScheduleRow): boolean {
  const rewindCounts = Array.from({ length: 1 + (row.rewound?.times ?? 0) }, (_, n) => n);
  return STEPS.some((step) => rewindCounts.some((rewinds) => jobIdOf(row, dueOf(job), step, rewinds) === job.id));
}

/** The latest `count` runs, newest first. */
export async function latestRuns(
  { store, now }: ScheduleContext,
  row: ScheduleRow,
  count: number,
  until = now,
): Promise<[dueAt: number, jobs: ListedJob[]][]> {
  const runs = new Map<number, ListedJob[]>();
  // Skips jobs with a future date, which would otherwise stay the newest. The cursor's id is a placeholder.
  let before: Pick<ListedJob, 'id' | 'submittedAt'> | undefined = { id: jobIdOf(row, 0, 0), submittedAt: until + MAX_SKEW_MS };
  while (runs.size <= count) {
    const page = await store.listJobs({ tenant: row.tenant, schedule: row.name, limit: PAGE_JOBS, before }, now);
    const own = page.filter((job) => belongsToSchedule(job, row));
    for (const job of own) runs.set(dueOf(job), [...(runs.get(dueOf(job)) ?? []), job]);
    if (own.length < PAGE_JOBS) break;
    before = page.at(-1);
  }
  return [...runs].sort(([a], [b]) => b - a).slice(0, count);
}

/** The last successful run always stays, and so does a job that another one needs. Returns whether another trim may find more. */
export async function trimRuns(parts: ScheduleContext, row: ScheduleRow): Promise<boolean> {
  if (row.keep === undefined) return false;
  const runs = (await latestRuns(parts, row, row.keep + TRIM_BATCH, parts.retentionTime?.())).map(([, jobs]) => jobs);
  const ended = runs.filter((jobs) => jobs.every(({ state }) => isFinal(state)));
  const successful = ended.find((jobs) => jobs.every(({ state, reason }) => state === 'done' || reason === SKIPPED));
  let deleted = 0;
  for (const { id } of ended.slice(row.keep).flatMap((jobs) => (jobs === successful ? [] : jobs)))
    deleted += await parts.jobs.remove(id, row.tenant).then(
      () => 1,
      // Skips a job that is gone or still needed, but passes on overload and server errors.
      (error: unknown) => (statusOf(error) < 429 ? 0 : Promise.reject(error)),
    );
  return ended.length < runs.length || (deleted > 0 && runs.length === row.keep + TRIM_BATCH);
}

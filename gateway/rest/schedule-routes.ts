import { shareObjects } from '#actors/job/job-objects.ts';
import { readJobFiles } from '#actors/job/views/job-files.ts';
import { listedSummary } from '#actors/job/views/job-view.ts';
import { advanceSchedule, controlSchedule } from '#actors/schedule/advance-schedule.ts';
import { type ScheduleContext, latestRuns } from '#actors/schedule/schedule-runs.ts';
import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import { isOver, type JobStatus, jobStatus } from '#contract/api/job-status.ts';
import { shownTargets } from '#contract/api/notices.ts';
import { type Caller, mayChange, mayRead } from '#contract/api/owner-check.ts';
import { awaitedUrls } from '#contract/jobs/job-sources.ts';
import type { ScheduleSummary } from '#contract/schedules/schedules.ts';
import { GridError } from '#runtime/errors.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { commandLineOf, type ListedJob } from '#store/job-list.ts';
import type { ScheduleRow, ScheduleStep } from '#store/schedules/schedules.ts';
import type { Store } from '#store/store.ts';

import type { GatewayArgs } from '../context.ts';
import type { Checked, Serve } from '../http/router.ts';
import { changeSchedule, replaceJobs, saveSchedule } from './save-schedule.ts';
import { existingTenantOf, tenantOf } from './secret-routes.ts';

const SHOWN_RUNS = 20;

/** @param listed the jobs of a run, newest first */
function statusOfRun(listed: readonly ListedJob[]): JobStatus | null {
  const jobs = listed.map(listedSummary);
  const decidingJob = jobs.findLast((job) => !isOver(job)) ?? jobs.findLast((job) => job.state !== 'done' && !job.skipped) ?? jobs.at(-1);
  return decidingJob ? jobStatus(decidingJob) : null;
}

type ByName = Omit<Checked<'GET /api/schedules/:name'>, 'body'>;

async function requireSchedule(store: Store, { by, params: { name }, query }: ByName, check = mayChange): Promise<ScheduleRow> {
  const tenant = tenantOf(by, query.tenant);
  const row = (await store.listSchedules({ tenant })).find((each) => each.name === name);
  if (row === undefined)
    throw new GridError('NOT_FOUND', `the tenant ${tenant} has no schedule ${name}`, { fix: '`corpgrid schedules` lists them' });
  requireOwner(by, row.key.name, `the schedule ${name}`, check);
  return row;
}

/** For a caller who may replace the schedule. @throws GridError NOT_FOUND, FORBIDDEN */
export async function stepsOf(store: Store, checked: ByName): Promise<(ScheduleStep & { tenant: string })[]> {
  const row = await requireSchedule(store, checked);
  return (await store.scheduleSteps(row))?.map((step) => ({ ...step, tenant: row.tenant })) ?? stepsOf(store, checked);
}

export function scheduleRoutes(serve: Serve, { jobs, services, host: { clock }, randomId }: GatewayArgs): void {
  const { store } = services;
  const parts = (): ScheduleContext => ({ store, jobs, now: clock.wall() });

  async function summaryOf(row: ScheduleRow, by: Caller): Promise<ScheduleSummary> {
    const {
      id: _id,
      revision: _revision,
      isLiteral: _literal,
      delayedRun: _delayed,
      needsTrim: _trim,
      rewound: _rewound,
      isPaused,
      targets,
      lastRun,
      ...shown
    } = row;
    const last = await store.listJobs({ tenant: row.tenant, ids: lastRun?.jobs ?? [], limit: 1_000 }, clock.wall());
    const state = isPaused === true && row.state === 'active' ? 'paused' : row.state;
    const warnings = row.warnings ?? [];
    // Warnings and reasons quote commands, paths and URLs.
    const details = mayRead(by, row.key.name) ? { warnings, notify: shownTargets(targets) } : { warnings: [], notify: [], reason: null };
    return { ...shown, state, ...details, lastRun: lastRun && { ...lastRun, status: statusOfRun(last) } };
  }

  const rowOf = (checked: ByName, check = mayChange): Promise<ScheduleRow> => requireSchedule(store, checked, check);

  serve('GET /api/schedules', async ({ query: { tenant }, by, scope }) => {
    return mapBounded(await store.listSchedules({ tenant: tenant === undefined ? scope : tenantOf(by, tenant) }), 2, (row) =>
      summaryOf(row, by),
    );
  });

  serve('PUT /api/schedules/:name', async ({ params, query, body, by }) => {
    const tenant = await existingTenantOf(store, by, query.tenant);
    const order = { ...params, ...body, id: randomId(), tenant };
    return summaryOf(await saveSchedule(services, order, by, clock.wall()), by);
  });

  serve('PUT /api/schedules/:name/settings', async (checked) => {
    const { body, by } = checked;
    const old = await rowOf(checked);
    const row = await (body.jobs ? replaceJobs(services, old, body, by, clock.wall()) : changeSchedule(services, old, body, clock.wall()));
    return summaryOf(row, by);
  });

  serve('GET /api/schedules/:name', async (checked) => {
    const read = (): Promise<ScheduleRow> => rowOf(checked, () => true);
    let row = await read();
    let stored;
    while ((stored = await store.scheduleSteps(row)) === null) row = await read();
    const isReadable = mayRead(checked.by, row.key.name);
    const steps = (isReadable ? stored : []).map(({ spec }) => ({
      name: spec.name,
      commandLine: commandLineOf(spec),
      reads: awaitedUrls(spec),
      out: spec.buckets?.out ?? null,
    }));
    const runs = (await latestRuns(parts(), row, SHOWN_RUNS)).map(([dueAt, listed]) => {
      const readable = listed.filter((job) => mayRead(checked.by, job.submittedBy));
      const warnings = readable.flatMap((job) => listedSummary(job).warnings ?? []).map(({ text }) => text);
      return { dueAt, jobs: listed.map(({ id }) => id).toReversed(), status: statusOfRun(listed), warnings };
    });
    return { ...(await summaryOf(row, checked.by)), steps, runs };
  });

  serve('GET /api/schedules/:name/job', async (checked) => {
    const step = (await stepsOf(store, checked))[checked.query.step];
    if (step === undefined) throw new GridError('NOT_FOUND', `the schedule ${checked.params.name} has no such step`, { path: 'step' });
    await shareObjects(store, step, checked.by, clock.wall());
    return { id: step.id, spec: step.spec, ...(await readJobFiles(services.objects, step.spec)) };
  });

  for (const action of ['run', 'pause', 'resume'] as const) {
    serve(`POST /api/schedules/:name/${action}`, async (checked) => {
      let row: ScheduleRow | null = null;
      while (row === null) row = await controlSchedule(parts(), await rowOf(checked), action);
      if (action !== 'run') return summaryOf(row, checked.by);
      // The actor of any coordinator may make this transition first, and makes it later if this request fails.
      while (row.state === 'starting') row = (await advanceSchedule(parts(), row)) ?? (await rowOf(checked));
      if (row.lastRun?.jobs.length === 0) throw new GridError('CONFLICT', row.reason ?? 'the run did not start');
      return summaryOf(row, checked.by);
    });
  }

  serve('DELETE /api/schedules/:name', async (checked) => {
    const { tenant, name } = await rowOf(checked);
    await store.deleteSchedule(tenant, name);
    return { tenant, name };
  });
}

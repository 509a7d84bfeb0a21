import { shareObjects } from '#actors/job/job-objects.ts';
import { checkPools } from '#actors/job/job-pools.ts';
import { admitSpec } from '#actors/job/submission-service.ts';
import { firstDue, withVixieDays } from '#actors/schedule/due-times.ts';
import { stepWarnings, usesDate, withStepIds } from '#actors/schedule/run-spec.ts';
import type { Services } from '#actors/services.ts';
import { storeTargets } from '#actors/services/notices/targets.ts';
import { claimingOf } from '#actors/services/ownership/claim-objects.ts';
import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { mayChange } from '#contract/api/owner-check.ts';
import { needsOf } from '#contract/jobs/job-spec.ts';
import { CRON_ZONE } from '#contract/schedules/cron-zone.ts';
import { MAX_SCHEDULES, type NewSchedule, type ScheduleChange } from '#contract/schedules/schedules.ts';
import { GridError } from '#runtime/errors.ts';
import type { ScheduleRow, ScheduleStep } from '#store/schedules/schedules.ts';

interface Order extends NewSchedule, Pick<ScheduleRow, 'id' | 'tenant' | 'name'> {
  /** The revision from which the order was derived. */
  readonly basedOn?: number;
  /** The jobs keep commands or files that a submitter wrote. */
  readonly isBySubmitter?: boolean;
}

/** Checks a schedule as a submission of its jobs would be checked, and stores it. @throws GridError also BAD_REQUEST, CONFLICT */
export async function saveSchedule(services: Services, order: Order, by: Principal, at: number): Promise<ScheduleRow> {
  const { store } = services;
  const { jobs, replace: _replace, basedOn, isBySubmitter, ...settings } = order;
  // No later run does the work of a dropped one if each works on its own day.
  const missed = order.missed ?? (order.overlap !== 'skip' && jobs.some(({ spec }) => usesDate(spec)) ? 'all' : 'once');
  const overlap = order.overlap ?? (missed === 'all' ? 'wait' : 'skip');
  const { tenant, name } = order;
  const others = await store.listSchedules({ tenant });
  const old = others.find((row) => row.name === name);
  if (basedOn !== undefined && basedOn !== old?.revision) throw busy(name);
  const before = { cron: basedOn === undefined ? undefined : old?.cron, timeZone: 'UTC' };
  const { cron, timeZone, first } = checkTimes({ ...order, missed, overlap }, before, at);
  const stored = (old && (await store.scheduleSteps(old))) ?? [];
  // The stored times and the stored jobs' ids are a repetition of the request that created them.
  const hasSameJobs = stored.length === jobs.length && jobs.every(({ id }, n) => id === stored[n]?.id);
  const replace = order.replace || (hasSameJobs && cron === old?.cron && timeZone === old.timeZone);
  const steps = await checkSteps(services, order, by, at, stored);
  let found = await store.findApiKey(by.keyId);
  // A session from a sign-in link stands for the key that asked for the link, so that the schedule outlasts the session.
  while (found?.session === true && found.issuedBy !== undefined) found = await store.findApiKey(found.issuedBy);
  const key = {
    id: found?.id ?? by.keyId,
    name: found?.name ?? by.name,
    expiresAt: found?.expiresAt ?? null,
    ...(isBySubmitter && { isBySubmitter }),
  };
  if (old === undefined && others.length >= MAX_SCHEDULES)
    throw new GridError('CONFLICT', `the tenant ${tenant} has ${MAX_SCHEDULES} schedules, which is the limit`, { fix: 'delete one' });
  if (old !== undefined && !(replace && mayChange(by, old.key.name))) {
    const fix = `choose another name${mayChange(by, old.key.name) ? ', or add --replace' : ''}`;
    throw new GridError(replace ? 'FORBIDDEN' : 'CONFLICT', `the schedule ${name} exists, and belongs to ${old.key.name}`, { fix });
  }
  // Of equal notification targets the last is kept. Those with `on: 'end'` also cover failures, so they are sorted last.
  const named = steps.flatMap((step) => step.targets).toSorted((a, b) => Number(a.on === 'end') - Number(b.on === 'end'));
  const targets = [...new Map(named.map((each) => [each.digest, each])).values()];
  // If the cron expression and its time zone are unchanged, a run that is already due still starts.
  const isKept = old?.cron === cron && old.timeZone === timeZone && old.state !== 'stopped';
  const { state, nextAt } = isKept ? old : { state: 'active' as const, nextAt: first };
  const { id = order.id, revision = 0, lastRun = null, isPaused = false } = old ?? {};
  const warnings = steps.flatMap(({ spec }) => stepWarnings(spec, timeZone));
  if (old?.isLiteral)
    warnings.push(`unlike the schedule that it replaced, it fills in {date}, and its commands have the time zone ${timeZone}`);
  const derived = { cron, timeZone, missed, warnings, isPaused, needsTrim: order.keep !== undefined, rewound: old?.rewound };
  const row = { ...settings, ...derived, id, revision: revision + 1, overlap, key, targets, state, nextAt, reason: null, lastRun };
  if (old?.state !== 'starting' && (await store.saveSchedule(row, { steps }))) return row;
  throw busy(name);
}

/** Replaces all jobs, or the one that `replaces` names. The other jobs, and the settings that the change omits, stay. @throws GridError */
export async function replaceJobs(
  services: Services,
  old: ScheduleRow,
  change: ScheduleChange,
  by: Principal,
  at: number,
): Promise<ScheduleRow> {
  const { jobs: given = [], replaces, cron = old.cron, missed = old.missed, overlap = old.overlap, keep = old.keep } = change;
  const { id, tenant, name } = old;
  const steps = replaces === undefined ? [] : await services.store.scheduleSteps(old);
  if (steps === null) throw busy(name);
  if (replaces !== undefined && !steps.some((step) => step.id === replaces)) {
    const fix = 'reload the page, or read the schedule again, and make your change to the present job';
    throw new GridError('CONFLICT', `someone has changed this job of the schedule ${name} meanwhile`, { fix });
  }
  const others = steps.filter((step) => step.id !== replaces);
  for (const step of others) await shareObjects(services.store, { ...step, tenant }, by, at);
  const idOf = (step: string): string => (step === replaces ? (given.at(-1)?.id ?? step) : step);
  const jobs = steps.flatMap((step) =>
    step.id === replaces
      ? given
      : { id: step.id, spec: withStepIds(step.spec, idOf), notify: [{ to: `job:${step.id}`, on: 'end' as const }] },
  );
  const timeZone = change.timeZone ?? CRON_ZONE.exec(cron)?.[1] ?? old.timeZone;
  const isBySubmitter =
    replaces !== undefined && (old.key.isBySubmitter ?? (await services.store.findApiKey(old.key.id))?.role !== 'admin');
  const settings = { id, tenant, name, cron, timeZone, missed, overlap, keep: keep ?? undefined, basedOn: old.revision, isBySubmitter };
  return saveSchedule(services, { ...settings, replace: true, jobs: replaces === undefined ? given : jobs }, by, at);
}

/** @throws GridError BAD_REQUEST, CONFLICT */
export async function changeSchedule({ store }: Services, old: ScheduleRow, change: ScheduleChange, at: number): Promise<ScheduleRow> {
  const { missed = old.missed, overlap = old.overlap, keep = old.keep } = change;
  const { cron, timeZone, first } = checkTimes({ ...change, cron: change.cron ?? old.cron, missed, overlap }, old, at);
  const steps = await store.scheduleSteps(old);
  const row: ScheduleRow = {
    ...old,
    cron,
    timeZone,
    missed,
    overlap,
    keep: keep ?? undefined,
    needsTrim: keep != null,
    revision: old.revision + 1,
    ...((cron !== old.cron || timeZone !== old.timeZone) && { nextAt: first, state: old.state === 'stopped' ? 'stopped' : 'active' }),
    ...(!old.isLiteral && steps && { warnings: steps.flatMap(({ spec }) => stepWarnings(spec, timeZone)) }),
  };
  if (old.state !== 'starting' && (await store.saveSchedule(row, {}))) return row;
  throw busy(old.name);
}

function busy(name: string): GridError {
  return new GridError('CONFLICT', `the schedule ${name} is starting a run, or has just changed`, { fix: 'try again, or delete it first' });
}

/** Separates the cron expression from its time zone, and finds the first due time after `at`. */
function checkTimes(
  order: Pick<Order, 'cron' | 'timeZone' | 'missed' | 'overlap'>,
  old: { cron?: string | undefined; timeZone: string },
  at: number,
) {
  // A stored expression keeps its days.
  const cron = order.cron === old.cron ? old.cron : withVixieDays(order.cron.replace(CRON_ZONE, ''));
  const zone = CRON_ZONE.exec(order.cron)?.[1];
  const timeZone = order.timeZone ?? zone ?? old.timeZone;
  if (timeZone !== (zone ?? timeZone))
    throw new GridError('BAD_REQUEST', `the cron expression names another time zone, ${zone}`, { path: 'timeZone', fix: 'give only one' });
  const first = firstDue({ cron, timeZone }, at);
  if (order.missed === 'all' && order.overlap === 'skip')
    throw new GridError('BAD_REQUEST', 'a schedule that runs each missed time cannot skip a run while the last one is going', {
      path: 'overlap',
      fix: 'let that run wait or run beside it, or run missed times once',
    });
  return { cron, timeZone, first };
}

async function checkSteps(
  services: Services,
  { jobs, tenant }: Order,
  by: Principal,
  at: number,
  replaced: readonly ScheduleStep[],
): Promise<ScheduleStep[]> {
  await admitBytes(services, tenant, 0, at);
  const steps: ScheduleStep[] = [];
  for (const { id, spec, notify } of jobs) {
    const refusal = (path: string, problem: string): GridError =>
      new GridError('BAD_SPEC', `in the job ${spec.name}: ${problem}`, { path });
    const isBefore = (other: string): boolean => steps.some((step) => step.id === other);
    if (isBefore(id)) throw refusal('id', 'an earlier job has the same');
    if (!needsOf(spec).every(isBefore)) throw refusal('needs', 'a schedule can use only the jobs of its own file');
    if (spec.open !== undefined) throw refusal('open', 'a schedule has no client that would append shards');
    if ((spec.tenant ?? tenant) !== tenant) throw refusal('tenant', `remove it, because the schedule belongs to ${tenant}`);
    await checkPools(services.store, tenant, spec.constraints?.pools);
    await admitSpec(services, spec, { ...claimingOf(by, tenant), owner: by.name }, at);
    steps.push({ id, spec, targets: await storeTargets({ ...services, replaced }, tenant, notify, at) });
  }
  return steps;
}

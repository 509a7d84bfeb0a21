import { MAX_SKEW_MS } from '#actors/retention/retention.protocol.ts';
import { isFinal } from '#contract/jobs/job-states.ts';
import { keyState } from '#contract/api/key-state.ts';
import { dueText } from '#contract/schedules/schedules.ts';
import { GridError, isListed, statusOf } from '#runtime/errors.ts';
import type { ApiKeyRow } from '#store/rows.ts';
import type { ScheduleRow } from '#store/schedules/schedules.ts';

import { nextDue } from './due-times.ts';
import { specOfRun } from './run-spec.ts';
import { type ScheduleContext, jobIdOf, trimRuns } from './schedule-runs.ts';

/**
 *   active ──due, and missed or skipped──▶ active, with a later `nextAt`
 *   active ──due, and waits for the last run──▶ waiting
 *   active, waiting ──due──▶ starting ──its jobs exist, or one was refused──▶ active
 *   active ──run on request──▶ starting, with the same `nextAt`
 *   any ──its key has ended──▶ stopped ──the clock has gone back, and its key is valid──▶ active
 *   active, waiting ──the clock has gone back──▶ active, with an earlier `nextAt`
 *
 * A paused schedule is never due, and resuming moves `nextAt` past the present.
 * Each transition is one conditional write, so only one coordinator makes it. A new `reason` is sent as a notice.
 */

/** A due time that is longer ago than this is missed, and a run that has not started by then is reported. */
const LATE_MS = 300_000;

/** Makes one transition. Returns the new row, or null if there was none to make or another coordinator has made it. */
export async function advanceSchedule(parts: ScheduleContext, row: ScheduleRow): Promise<ScheduleRow | null> {
  const { store, now } = parts;
  const { state, nextAt: dueAt, lastRun, timeZone } = row;
  const key = await store.findApiKey(row.key.id);
  if (key === null || keyState(key, now) !== 'valid') {
    const reason = `its key ${row.key.name} ${key?.revokedAt === null ? 'has expired' : 'was revoked'}: replace the schedule, using another key`;
    return state === 'stopped' ? null : save(parts, row, { state: 'stopped', reason });
  }
  if (state === 'starting' && lastRun !== null) return startRun(parts, row, lastRun.dueAt, key);
  const recovery = afterClockJump(row, now);
  if (recovery !== null) return save(parts, row, { state: 'active', reason: null, ...recovery });
  if (state === 'stopped') return null;
  if (dueAt > now || row.isPaused === true) {
    if (row.needsTrim !== true || (await isRunning(parts, row)) || (await trimRuns(parts, row))) return null;
    return save(parts, row, { needsTrim: false });
  }
  if (row.missed === 'skip' && state !== 'waiting' && now - dueAt > LATE_MS)
    return save(parts, row, {
      nextAt: nextDue(row, now - LATE_MS),
      reason: `an outage left out the runs from ${dueText(dueAt, timeZone)}`,
    });
  const nextAt = nextDue(row, row.missed === 'all' ? dueAt : now);
  if (row.overlap === 'allow' || !(await isRunning(parts, row)))
    return save(parts, row, { state: 'starting', nextAt, lastRun: { dueAt, jobs: [] } });
  if (row.overlap === 'wait') return state === 'waiting' ? null : save(parts, row, { state: 'waiting' });
  const reason = `runs are skipped while that of ${dueText(lastRun?.dueAt ?? 0, timeZone)} is still going`;
  return save(parts, row, { state: 'active', nextAt, reason });
}

/** What a schedule with a valid key needs after a wrong clock; null if nothing. */
function afterClockJump(row: ScheduleRow, now: number): Partial<ScheduleRow> | null {
  const { nextAt, lastRun, rewound } = row;
  if (nextAt > now + MAX_SKEW_MS && nextAt > nextDue(row, now + MAX_SKEW_MS)) {
    return {
      nextAt: nextDue(row, now),
      lastRun: lastRun && { ...lastRun, dueAt: Math.min(lastRun.dueAt, now) },
      rewound: { times: (rewound?.times ?? 0) + 1, from: nextAt },
    };
  }
  // If it was the step back that was wrong, catching up would repeat every run in between.
  const from = row.missed === 'all' ? (rewound?.from ?? 0) : 0;
  if (nextAt < Math.min(from, now - MAX_SKEW_MS) && nextDue(row, now) >= from) {
    const reason = `the clock has jumped, so the runs before ${dueText(from, row.timeZone)} are not started a second time`;
    return { nextAt: from, reason };
  }
  return row.state === 'stopped' && row.key.expiresAt !== null && row.key.expiresAt > now + MAX_SKEW_MS ? {} : null;
}

/** Makes the transition that a user requests. Returns null if the schedule has changed meanwhile. @throws GridError CONFLICT */
export async function controlSchedule(
  parts: ScheduleContext,
  row: ScheduleRow,
  action: 'run' | 'pause' | 'resume',
): Promise<ScheduleRow | null> {
  const { now } = parts;
  const { name, state } = row;
  if (state === 'stopped') throw new GridError('CONFLICT', `the schedule ${name} has stopped, because ${row.reason}`);
  if (action === 'pause') return save(parts, row, { isPaused: true, state: state === 'waiting' ? 'active' : state });
  if (action === 'resume') return row.isPaused === true ? save(parts, row, { isPaused: false, nextAt: nextDue(row, now) }) : row;
  if (state !== 'active' || (row.overlap !== 'allow' && (await isRunning(parts, row))))
    throw new GridError('CONFLICT', `the last run of ${name} is still going`, {
      fix: `wait for it or cancel it; \`corpgrid schedules show ${name}\` lists its jobs`,
    });
  // The due time identifies a run, so it must be neither the last one nor a whole minute.
  const at = Math.max(Math.floor(now), (row.lastRun?.dueAt ?? 0) + 1);
  return save(parts, row, { state: 'starting', lastRun: { dueAt: at % 60_000 === 0 ? at + 1 : at, jobs: [] } });
}

async function isRunning({ store, now }: ScheduleContext, { tenant, lastRun }: ScheduleRow): Promise<boolean> {
  return (await store.listJobs({ tenant, ids: lastRun?.jobs ?? [], limit: 1_000 }, now)).some((job) => !isFinal(job.state));
}

async function save({ store, now }: ScheduleContext, row: ScheduleRow, change: Partial<ScheduleRow>): Promise<ScheduleRow | null> {
  const next = { ...row, ...change, revision: row.revision + 1 };
  const notice = { type: next.state === 'stopped' ? 'schedule.stopped' : 'schedule.failed', reason: next.reason, at: now } as const;
  return (await store.saveSchedule(next, next.reason === null || next.reason === row.reason ? {} : { notice })) ? next : null;
}

/** The ids of the jobs follow from the due time, so a repetition on any coordinator only adds those that are missing. */
async function startRun(parts: ScheduleContext, row: ScheduleRow, dueAt: number, key: ApiKeyRow): Promise<ScheduleRow | null> {
  const steps = await parts.store.scheduleSteps(row);
  const idOf = (step: string): string => jobIdOf(row, dueAt, steps?.findIndex(({ id }) => id === step) ?? 0);
  const by = { ...key, role: row.key.isBySubmitter ? 'submitter' : key.role, keyId: key.id, isGrid: true } as const;
  const jobs: string[] = [];
  try {
    // Runs may follow each other without a break in which to trim.
    if (row.needsTrim === true && steps !== null) await trimRuns(parts, row);
    for (const { id, spec, targets } of steps ?? []) {
      const submission = { id: idOf(id), spec: specOfRun(spec, row, dueAt, idOf), targets };
      if ((await parts.store.findJob(submission.id)) === null) await parts.jobs.submit(submission, by);
      jobs.push(submission.id);
    }
  } catch (error) {
    // HTTP 429 (too many requests) and server errors may pass.
    const isTransient = statusOf(error) >= 429;
    if (isTransient && parts.now - dueAt <= LATE_MS) throw error;
    const problem = isListed(error) ? [error.message, error.fix].filter(Boolean).join(': ') : 'a service of the grid is unavailable';
    const reason = `the run of ${dueText(dueAt, row.timeZone)} ${isTransient ? 'is delayed' : 'was refused'}: ${problem}`;
    // A delay is reported once, whatever its further causes.
    if (isTransient) return row.delayedRun === dueAt ? Promise.reject(error) : save(parts, row, { reason, delayedRun: dueAt });
    const next = await save(parts, row, { state: 'active', reason });
    // The last step first, so that none with `when` starts. A step may have ended meanwhile.
    for (const id of next === null ? [] : jobs.toReversed()) await parts.jobs.control(id, 'cancel', row.tenant).catch(() => {});
    return next;
  }
  return save(parts, row, { state: 'active', reason: null, lastRun: { dueAt, jobs }, needsTrim: row.keep !== undefined });
}

import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { SweepReport } from '#contract/api/upkeep/sweep-report.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';
import { isOutOfSpace } from '#runtime/os/disk-space.ts';
import { FULL_CHECK_MS } from '#store/retention.ts';

import type { ClockWatch } from './clock-watch.ts';
import { type Checking, fullCheck } from './full-check.ts';
import { RetentionProtocol } from './retention.protocol.ts';
import { countAll, previewSweep, sweep, type Sweeping } from './sweep.ts';

type StoreMethods =
  | keyof Sweeping['store']
  | keyof Checking['store']
  | 'takeFullCheck'
  | 'takeSweep'
  | 'endSweep'
  | 'pruneAuditEvents'
  | 'pruneDeviceWork'
  | 'pruneErasures'
  | 'pruneTemporaryTokens'
  | 'pruneNotices'
  | 'pruneSignIns';

export interface RetentionArgs {
  readonly services: Pick<Services<StoreMethods>, 'store' | 'objects'> & { readonly log: Pick<Log, 'info' | 'warn'> };
  /** This actor keeps the watch up to date. */
  readonly clockWatch: ClockWatch;
  /** This coordinator's id, for the row that records who sweeps. */
  readonly holder: string;
  /** The retention period of finished work. Absent: for ever. */
  readonly keepMs?: number | undefined;
  /** How long the audit log keeps an entry; default: a year. */
  readonly keepEventsMs?: number | undefined;
  /** For users who are viewing a list of jobs. */
  readonly feed?: FeedRef;
}

/** The interval for checking whether a sweep is due. The time is in the database. */
export const CHECK_INTERVAL_MS = 60_000;
const CLOCK_SAMPLE_MS = 5_000;
export const SWEEP_INTERVAL_MS = 6 * 3_600_000;
/** The delay after a failed sweep. */
const RETRY_MS = 600_000;
/** A full check that has not succeeded is repeated after this time. */
const CHECK_AGAIN_MS = 86_400_000;
/** The sweeping coordinator renews its claim before every batch; one that is alive but stuck for this long loses it. */
const HOLD_MS = 600_000;
const KEEP_EVENTS_MS = 365 * 86_400_000;
const KEEP_NOTICES_MS = 30 * 86_400_000;
const MAX_AUDIT_EVENTS = 10_000_000;

/** Only an admin can ask for a sweep, and may see its cause. */
function failureOf(cause: unknown): unknown {
  const isFileError = cause instanceof Error && 'syscall' in cause && 'path' in cause && !isOutOfSpace(cause);
  return isFileError
    ? new GridError('INTERNAL', `the sweep has failed: ${cause.message}`, { fix: 'repair that file, and sweep again', cause })
    : cause;
}

/**
 * Runs sweeps: due → held by one coordinator → due again later. The state is a database row, so a sweep is neither lost with a coordinator
 * nor run by all at once. It only avoids duplicate work: the lock on each object makes concurrent sweeps safe.
 */
export const retentionActor = defineActor({
  protocol: RetentionProtocol,
  start(context, { services, clockWatch, holder, keepMs, keepEventsMs = KEEP_EVENTS_MS, feed }: RetentionArgs) {
    const { store, objects, log } = services;
    let busy = false;
    const stopped = new AbortController();
    context.onStop(() => stopped.abort());

    /** Starts the work at every check, unless it is still running. */
    function repeat(what: string, work: () => Promise<unknown>): void {
      let isRunning = false;
      context.every(CHECK_INTERVAL_MS, () => {
        if (isRunning) return;
        isRunning = true;
        context.pipe(clockWatch.check().then(work), (result) => {
          isRunning = false;
          // The database or the object store is unavailable. The work stays due.
          if (!result.ok) log.warn({ error: result.error }, `${what} did not finish`);
        });
      });
    }

    /** Returns the number of adopted objects. */
    async function checkEverything(): Promise<number> {
      const adopted = await fullCheck({ store, objects, now: () => context.clock.wall(), signal: stopped.signal });
      const at = context.clock.wall();
      await store.takeFullCheck(at, at + FULL_CHECK_MS, true);
      log.info({ adopted }, 'checked the stored data');
      return adopted;
    }

    async function checkAndRun(freesDeleted?: boolean): Promise<SweepReport | null> {
      await clockWatch.check();
      const adopted = await checkEverything();
      const report = await run(true, freesDeleted);
      return report && { ...report, adopted };
    }

    /** `early` sweeps although none is due. Returns null if no sweep was started. */
    async function run(early: boolean, freesDeleted?: boolean): Promise<SweepReport | null> {
      await clockWatch.check();
      if (busy) return null;
      busy = true;
      try {
        const hold = (): Promise<boolean> => {
          const at = context.clock.wall();
          return store.takeSweep(holder, { at, until: at + HOLD_MS, early });
        };
        return (await hold()) ? await sweepWhileHolding(hold, freesDeleted) : null;
      } finally {
        busy = false;
      }
    }

    async function preview(freesDeleted?: boolean): Promise<SweepReport> {
      await clockWatch.check().catch(() => {});
      return previewSweep({ store, objects, at: context.clock.wall(), agedAt: clockWatch.retentionTime(), keepMs, freesDeleted });
    }

    async function sweepWhileHolding(shouldContinue: () => Promise<boolean>, freesDeleted?: boolean): Promise<SweepReport> {
      let problem: string | undefined;
      const agedAt = clockWatch.retentionTime();
      try {
        const report = await sweep({
          store,
          objects,
          at: context.clock.wall(),
          agedAt,
          keepMs,
          deleted: (jobs) => void feed?.gone(jobs),
          shouldContinue,
          freesDeleted,
        });
        await store.pruneAuditEvents(agedAt - keepEventsMs, MAX_AUDIT_EVENTS);
        await store.pruneTemporaryTokens(agedAt - keepEventsMs);
        await store.pruneErasures(agedAt - keepEventsMs);
        await store.pruneDeviceWork(agedAt - keepEventsMs);
        await store.pruneNotices(agedAt - KEEP_NOTICES_MS);
        await store.pruneSignIns(agedAt);
        log.info({ ...report }, 'deleted expired and unused data');
        return report;
      } catch (error) {
        problem = messageOf(error);
        throw error;
      } finally {
        const at = context.clock.wall();
        await store.endSweep(holder, at + (problem === undefined ? SWEEP_INTERVAL_MS : RETRY_MS), { at, problem });
      }
    }

    // The next check reports a failure.
    context.pipe(clockWatch.check(), () => {});
    context.every(CLOCK_SAMPLE_MS, () => clockWatch.sample());
    repeat('a retention sweep', () => run(false));
    repeat('the count of stored data', () => countAll(store, context.clock.wall(), () => !stopped.signal.aborted));
    repeat('the check of stored data', async () => {
      const at = context.clock.wall();
      if (await store.takeFullCheck(at, at + CHECK_AGAIN_MS, false)) await checkEverything();
    });

    return {
      sweep({ dryRun, full, deleted }) {
        return context.answerLater<SweepReport>((reply) => {
          const work = dryRun ? preview(deleted) : full ? checkAndRun(deleted) : run(true, deleted);
          context.pipe<SweepReport | null>(work, (result) => {
            if (!result.ok) reply.reject(failureOf(result.error));
            else if (result.value !== null) reply.resolve({ ...result.value, ...clockWatch.hold });
            else reply.reject(new GridError('CONFLICT', 'a retention sweep is already running', { fix: 'try again when it has ended' }));
          });
        });
      },
    };
  },
});

import { MAX_SKEW_MS } from '#actors/retention/retention.protocol.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { jumpMeter } from '#runtime/jump-meter.ts';
import { protocol } from '#runtime/actor/protocol.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { ScheduleRow } from '#store/schedules/schedules.ts';

import { advanceSchedule } from './advance-schedule.ts';
import type { ScheduleContext } from './schedule-runs.ts';

/** `isServing` is false on standby, when this coordinator may not reach the objects. */
type SchedulesArgs = Omit<ScheduleContext, 'now'> & Readonly<{ log: Pick<Log, 'warn'>; isServing: () => boolean; pollMs?: number }>;

/** Polls for the schedules that are due. Every coordinator runs this actor, and the state of the schedules is in the store. */
export const schedulesActor = defineActor({
  protocol: protocol('schedules', {}),
  start(context, { store, jobs, log, isServing, retentionTime, pollMs = 5_000 }: SchedulesArgs) {
    const { clock } = context;
    const jumped = jumpMeter(clock);
    /** A schedule that a wrong clock has delayed or stopped is not due, so all are checked at the start and when the clock goes back. */
    let checksAll = true;

    function warn(error: unknown): void {
      log.warn({ error }, 'a due schedule is tried again at the next poll');
    }

    /** A schedule that catches up must not hold up the next poll, so it makes few transitions. */
    async function advance(row: ScheduleRow | null): Promise<void> {
      for (let n = 0; row !== null && n < 20; n++) row = await advanceSchedule({ store, jobs, retentionTime, now: clock.wall() }, row);
    }

    async function poll(): Promise<void> {
      if (jumped() < -MAX_SKEW_MS) checksAll = true;
      if (!isServing()) return;
      const due = await store.listSchedules(checksAll ? {} : { dueAt: clock.wall() });
      // A clock that is far ahead would move every schedule past its due times.
      if (due.length > 0 && (await store.clockSkew(clock.wall())) > MAX_SKEW_MS) throw new Error("the clock differs from the database's");
      const advanced = await mapBounded(due, 4, (row) => advance(row).then(() => true, warn));
      if (advanced.every(Boolean)) checksAll = false;
    }

    // At whole multiples of the interval, and thus at the start of each minute.
    const pollNext = (): void => void context.after(pollMs - (clock.wall() % pollMs), () => context.pipe(poll().catch(warn), pollNext));
    pollNext();
    return {};
  },
});

import type { SweepReport } from '#contract/api/upkeep/sweep-report.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { jumpMeter } from '#runtime/jump-meter.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { ClockMethods, ClockRecord } from '#store/clock/clock-record.ts';

import { MAX_SKEW_MS } from './retention.protocol.ts';

const HOUR_MS = 3_600_000;
/** The running time after which a jump of the clock counts as time that has really passed. */
export const JUMP_HOLD_MS = 24 * HOUR_MS;

/** The recorded jumps after the clock has stepped back. A step back by `ms` corrects the latest forward jumps. */
function withoutLast(jumps: ClockRecord['jumps'], ms: number): ClockRecord['jumps'] {
  const last = jumps.at(-1);
  if (last === undefined) return [];
  return last.ms > ms ? jumps.with(jumps.length - 1, { ...last, ms: last.ms - ms }) : withoutLast(jumps.slice(0, -1), ms - last.ms);
}

/** The record after a check at `wall`, by a coordinator that has run for `ranMs` since its own last check. */
function afterCheck({ checkedAt, jumps }: ClockRecord, wall: number, ranMs: number): ClockRecord {
  const passedMs = checkedAt === 0 ? 0 : wall - checkedAt;
  // Another coordinator's clock may be a little ahead.
  if (passedMs < 0 && passedMs >= -MAX_SKEW_MS) return { checkedAt, jumps };
  if (passedMs < 0) return { checkedAt: wall, jumps: withoutLast(jumps, -passedMs) };
  const countedMs = Math.min(passedMs, ranMs);
  const held = jumps.flatMap(({ ms, leftMs }) => (leftMs > countedMs ? { ms, leftMs: leftMs - countedMs } : []));
  if (passedMs - countedMs > MAX_SKEW_MS) held.push({ ms: passedMs - countedMs, leftMs: JUMP_HOLD_MS });
  return { checkedAt: wall, jumps: held };
}

/**
 * Provides the time by which the age of stored data is judged. That is the wall clock without its forward jumps of the last 24 hours of
 * running time. A wrong clock, sleep and downtime all look like a jump. Each expires on its own, so a machine that sleeps every night still
 * deletes old data (decision 0098).
 */
export class ClockWatch {
  readonly #store: ClockMethods;
  readonly #log: Pick<Log, 'warn'>;
  readonly #clock: Clock;
  readonly #jumped: () => number;
  /** The monotonic time of the last check, and the retention time then. */
  #last: { readonly now: number; readonly time: number } | undefined;
  /** True at the start, because the last process may have ended between a jump and its next check. */
  #needsRewind = true;

  constructor({ store, log }: Readonly<{ store: ClockMethods; log: Pick<Log, 'warn'> }>, clock: Clock) {
    this.#store = store;
    this.#log = log;
    this.#clock = clock;
    this.#jumped = jumpMeter(clock);
  }

  /** Never later than the wall clock, and 0 before the first check. */
  readonly retentionTime = (): number =>
    this.#last === undefined ? 0 : Math.min(this.#clock.wall(), Math.ceil(this.#last.time + this.#clock.now() - this.#last.now));

  get hold(): Pick<SweepReport, 'heldMs'> {
    const heldMs = this.#clock.wall() - this.retentionTime();
    return heldMs > MAX_SKEW_MS ? { heldMs } : {};
  }

  /** Call this often: a clock may jump and return between two checks. */
  sample(): void {
    if (this.#jumped() < -MAX_SKEW_MS) this.#needsRewind = true;
  }

  /** Compares the clocks with the stored time. @throws GridError CONFLICT if the database has another time */
  async check(): Promise<void> {
    const stored = await this.#store.clockRecord();
    const wall = this.#clock.wall();
    const now = this.#clock.now();
    const skew = await this.#store.clockSkew(wall);
    if (skew > MAX_SKEW_MS) {
      const message = `this machine's clock is ${Math.round(skew / HOUR_MS)} hours from the database's: the retention sweep is skipped`;
      throw new GridError('CONFLICT', message, { fix: 'synchronise the clocks of both machines' });
    }
    const ranMs = Math.round(now - (this.#last?.now ?? now));
    const record = afterCheck(stored, wall, ranMs);
    await this.#store.saveClockRecord(record, stored.checkedAt);
    if (this.#last !== undefined && Math.abs(wall - stored.checkedAt) > ranMs + MAX_SKEW_MS) {
      const hours = Math.round((wall - stored.checkedAt) / HOUR_MS);
      this.#log.warn(
        { hours },
        'the clock has jumped, or the machine has slept: for 24 hours, that does not add to the age of stored data',
      );
    }
    this.#last = { now, time: Math.max(0, wall - record.jumps.reduce((sum, { ms }) => sum + ms, 0)) };
    if (this.#needsRewind) await this.#store.rewindDueTimes(wall);
    this.#needsRewind = false;
  }
}

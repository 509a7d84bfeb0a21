import type { SleepNote } from '#store/rows.ts';

import type { DeviceParts } from './device-parts.ts';

/**
 * Keeps a device's stored sleep note (whether and how the grid may wake it) current, because a machine falls asleep without notice, perhaps
 * while no coordinator runs.
 */
export class SleepRecord {
  readonly #parts: DeviceParts;
  /** The last written record, as JSON. Null after a failed write, which the next heartbeat repeats. */
  #stored: string | undefined | null;
  #writing: Promise<unknown> = Promise.resolve();
  #isWorking = false;

  constructor(parts: DeviceParts) {
    this.#parts = parts;
    this.#stored = JSON.stringify(parts.status.row.sleep);
  }

  beat(running: number): void {
    const { status, attempts } = this.#parts;
    const { wake, power, metered, owner, paused, outsideHours, limits, suspended = [] } = status.condition.vitals;
    const maySleep = status.canWork && limits?.some((set) => set.pool !== undefined && set.wake === 'on') === true;
    this.#isWorking = running > suspended.length;
    if (!maySleep) return this.#write(wake && { wake, power, maySleep, wasInUse: false, jobs: [] });
    const jobs = [...new Set(attempts.held.all().flatMap(({ job, fence }) => (suspended.includes(fence.seq) ? job : [])))];
    const own = { limits: limits?.filter(({ pool }) => pool === undefined), paused: outsideHours ? undefined : paused };
    this.#write({ wake, power, metered, ...own, maySleep, wasInUse: owner === 'present' && paused === undefined, jobs });
  }

  /**
   * A machine that was working cannot have gone to sleep. A machine whose agent has stopped may be switched off, and a wake packet would
   * switch it on. Neither is recorded as asleep.
   */
  closed(hasAgentStopped: boolean): void {
    if (hasAgentStopped || this.#isWorking) this.#write(undefined);
  }

  #write(note: SleepNote | undefined): void {
    const text = JSON.stringify(note);
    const { args, id } = this.#parts;
    if (text === this.#stored) return;
    this.#stored = text;
    this.#writing = this.#writing
      .then(() => args.sleepNotes.setSleepNote(id.device, id.sessionEpoch, note))
      .catch(() => (this.#stored = null));
  }
}

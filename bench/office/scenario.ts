import { seededRandom } from '#runtime/simulation/random.ts';

import { DAY, type Presence, WEEK } from './presence.ts';

/** Each desk runs one shard at a time. All times are in minutes. */
export interface Desk {
  readonly presence: Presence;
  readonly slowness: number;
  /** What destroys the desk's attempt, by minute. */
  readonly losses?: ReadonlyMap<number, 'reboot' | 'memory'>;
}

/** A job that is submitted at `from`. With infinitely many shards, the run lasts ENDLESS_MINUTES. */
export interface Run {
  readonly desks: readonly Desk[];
  readonly shards: number;
  readonly minutes: number;
  readonly from: number;
}

/** The job's time, or for an endless queue the time in accepted results and in the best attempts of unfinished shards. */
export type Scheduler = (run: Run) => number | Promise<number>;

export const ENDLESS_MINUTES = 4 * WEEK;

export function isPresent({ presence }: Desk, minute: number): boolean {
  return presence[(minute + WEEK) % WEEK] === 1;
}

export function freeMinutes(desks: readonly Desk[]): number {
  return desks.reduce((sum, { presence }) => sum + presence.filter((is) => is === 0).length, 0) * (ENDLESS_MINUTES / WEEK);
}

/** Each desk reboots once a week, and its user needs all memory on a tenth of the days with presence. */
export function withLosses(desks: readonly Desk[], seed: number): Desk[] {
  const random = seededRandom(seed);
  return desks.map((desk) => {
    const losses = new Map<number, 'reboot' | 'memory'>();
    for (let start = 0; start < ENDLESS_MINUTES; start += DAY) {
      const present = Array.from({ length: DAY }, (_, n) => start + n).filter((minute) => isPresent(desk, minute));
      const minute = present[Math.floor(random() * present.length)];
      if (random() < 0.1 && minute !== undefined) losses.set(minute, 'memory');
      if (start % WEEK === 0) losses.set(start + Math.floor(random() * WEEK), 'reboot');
    }
    return { ...desk, losses };
  });
}

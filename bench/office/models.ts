import { seededRandom } from '#runtime/simulation/random.ts';

import { ENDLESS_MINUTES, isPresent, type Run, type Scheduler } from './scenario.ts';

/** The schedulers that CorpGrid is compared with, as models in steps of a minute. They pay nothing for dispatch. */

interface Attempt {
  done: number;
  /** The minutes of its current suspension, and of all. */
  waited: number;
  waitedInAll: number;
}

interface Policy {
  /** The idle minutes before an attempt starts, and before it resumes. */
  readonly startAfter: number;
  readonly resumeAfter: number;
  readonly evicts: (attempt: Attempt) => boolean;
  readonly keepsProgress?: true;
}

/** The rule of version 0.1.0: two minutes of suspension in total. */
export const twoMinutes: Scheduler = (run) => play(run, { startAfter: 0, resumeAfter: 0, evicts: ({ waitedInAll }) => waitedInAll >= 2 });

/** The desktop policy in HTCondor's manual, for a program without checkpoints. */
export const htcondor: Scheduler = (run) => play(run, { startAfter: 15, resumeAfter: 5, evicts: ({ waited }) => waited >= 10 });

/** A shard moves at no cost when its desk's user returns. The waiting shard with the least progress goes first. */
export const reference: Scheduler = (run) => play(run, { startAfter: 0, resumeAfter: 0, evicts: () => true, keepsProgress: true });

function play({ desks, shards, minutes, from }: Run, policy: Policy): number {
  const random = seededRandom(from);
  const places = desks.map((desk) => ({ desk, idle: 0, attempt: null as Attempt | null }));
  /** The progress of the started shards that have no desk. */
  const waiting: number[] = [];
  let fresh = shards;
  let finished = 0;
  const end = from + (shards === Infinity ? 1 : 10) * ENDLESS_MINUTES;
  for (let minute = from - policy.startAfter; minute < end; minute++) {
    for (const place of places) {
      const { desk, attempt } = place;
      place.idle = isPresent(desk, minute) ? 0 : place.idle + 1;
      if (attempt === null || !(desk.losses?.has(minute) === true || (place.idle <= policy.resumeAfter && policy.evicts(attempt))))
        continue;
      waiting.push(policy.keepsProgress ? attempt.done : 0);
      place.attempt = null;
    }
    waiting.sort((a, b) => b - a);
    // A fixed order would return a shard to the same unsuitable desk for ever.
    places.push(...places.splice(0, Math.floor(random() * places.length)));
    for (const place of minute < from ? [] : places) {
      if (place.attempt === null && place.idle > policy.startAfter && fresh + waiting.length > 0) {
        const isFresh = waiting.length === 0 || (fresh > 0 && shards < Infinity);
        if (isFresh) fresh -= 1;
        place.attempt = { done: isFresh ? 0 : (waiting.pop() ?? 0), waited: 0, waitedInAll: 0 };
      }
      const { attempt } = place;
      if (attempt === null) continue;
      attempt.waited = place.idle > policy.resumeAfter ? 0 : attempt.waited + 1;
      if (attempt.waited > 0) attempt.waitedInAll += 1;
      else attempt.done += 1 / place.desk.slowness;
      if (attempt.done < minutes - 1e-6) continue;
      place.attempt = null;
      finished += 1;
    }
    if (finished === shards) return minute + 1 - from;
  }
  const unfinished = [...waiting, ...places.map(({ attempt }) => attempt?.done ?? 0)];
  return shards === Infinity ? unfinished.reduce((sum, done) => sum + done, finished * minutes) : end - from;
}

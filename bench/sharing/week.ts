import { DEFAULT_RUN_MIB } from '#contract/agent/auto-memory.ts';
import { seededRandom } from '#runtime/simulation/random.ts';

import { generatedWeek } from '../office/presence.ts';
import { DAY, HOUR, isInUse, type Job, type Machine, MINUTE, type Workload } from './workload.ts';

const PEOPLE = 12;
const DESKTOP: Machine = { cores: 8, gpus: 0, memoryMiB: 16_384 };
const SERVER: Machine = { cores: 16, gpus: 0, memoryMiB: 65_536 };

type Range = readonly [least: number, most: number];

interface Habit {
  /** The numbers of the people who have it. */
  readonly people: Range;
  /** The mean time at the desk between two submissions. */
  readonly every: number;
  readonly shards: Range;
  readonly seconds: Range;
  readonly cores?: readonly number[];
  readonly priorities?: readonly number[];
}

const HABITS: Readonly<Record<string, Habit>> = {
  trial: { people: [0, 11], every: HOUR, shards: [1, 1], seconds: [10, 20 * MINUTE] },
  batch: { people: [0, 11], every: 8 * HOUR, shards: [5, 60], seconds: [30, 15 * MINUTE] },
  sweep: { people: [0, 3], every: 6 * HOUR, shards: [100, 1_000], seconds: [10 * MINUTE, 6 * HOUR], priorities: [-10, 0, 0, 0, 0, 10] },
  solver: { people: [4, 6], every: 6 * HOUR, shards: [1, 6], seconds: [HOUR, 18 * HOUR], cores: [4, 4, 8, 16] },
};

/** Twelve people submit while they are at their desktops, which leaves three servers for most of the day. Sizes are log-uniform. */
export function teamWeek(seed: number, days: number): Workload {
  const random = seededRandom(seed);
  const within = ([least, most]: Range): number => Math.round(least * (most / least) ** random());
  const oneOf = (values: readonly number[]): number => values[Math.floor(random() * values.length)] ?? 0;
  const desktops = generatedWeek(PEOPLE, seed).map((presence): Machine => ({ ...DESKTOP, presence }));
  const jobs: Job[] = [];
  for (let at = 0; at < days * DAY; at += MINUTE) {
    for (const [person, desktop] of desktops.entries()) {
      for (const habit of isInUse(desktop, at) ? Object.values(HABITS) : []) {
        if (person < habit.people[0] || person > habit.people[1] || random() >= MINUTE / habit.every) continue;
        const cores = oneOf(habit.cores ?? [1]);
        jobs.push({
          person: `person-${person}`,
          submitAt: at + Math.floor(random() * MINUTE),
          priority: oneOf(habit.priorities ?? [0]),
          shards: within(habit.shards),
          seconds: within(habit.seconds),
          spread: 0.3,
          cores,
          gpus: 0,
          memoryMiB: cores * DEFAULT_RUN_MIB,
          usedMiB: cores * within([200, 1_600]),
        });
      }
    }
  }
  return { machines: [...desktops, SERVER, SERVER, SERVER], jobs: jobs.sort((a, b) => a.submitAt - b.submitAt) };
}

/** One person has filled the team's machines for an hour with shards of eight hours, when another one submits the same. */
export function twoPeople(): Workload {
  const job = { priority: 0, shards: 2_000, seconds: 8 * HOUR, spread: 0.3, cores: 1, gpus: 0, memoryMiB: DEFAULT_RUN_MIB, usedMiB: 500 };
  return {
    machines: [...Array.from({ length: PEOPLE }, () => DESKTOP), SERVER, SERVER, SERVER],
    jobs: [
      { ...job, person: 'first', submitAt: 0 },
      { ...job, person: 'second', submitAt: HOUR },
    ],
  };
}

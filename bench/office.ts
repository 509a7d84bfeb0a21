import { readFile } from 'node:fs/promises';

import { type Benchmark, rounded, type Target } from './benchmark.ts';
import { htcondor, reference, twoMinutes } from './office/models.ts';
import { night, NIGHT_HOURS } from './office/night.ts';
import { DAY, generatedWeek, HOUR, parseTrace, type Presence, weekOfShifts } from './office/presence.ts';
import { PERIOD_MINUTES, replay } from './office/replay.ts';
import { type Desk, freeMinutes, type Run, type Scheduler, withLosses } from './office/scenario.ts';

const SEED = 1;
const SUBMISSIONS = [0, 1, 2, 3, 4].flatMap((day) => [9, 13, 17, 22].map((hour) => day * DAY + hour * HOUR));
const SCHEDULERS = { corpgrid: replay, two_minutes: twoMinutes, htcondor, reference };

interface Scenario {
  readonly name: string;
  readonly runs: readonly Run[];
  /** For an endless queue: the least share of the free time, in percent. */
  readonly useful?: number;
  readonly overReference?: number;
  readonly overFastAlone?: number;
  /** For desktops that sleep when idle. */
  readonly overAwake?: number;
}

function scenariosOf(week: readonly Presence[], submissions: readonly number[]): Scenario[] {
  const desks = week.map((presence): Desk => ({ presence, slowness: 1 }));
  const endless = (on: readonly Desk[], hours: number): Run[] => [{ desks: on, shards: Infinity, minutes: hours * HOUR, from: 0 }];
  const jobs = (on: readonly Desk[], shards: number, minutes: number): Run[] =>
    submissions.map((from) => ({ desks: on, shards, minutes, from }));
  const sizes = Object.entries({ third: Math.max(1, Math.round(desks.length / 3)), all: desks.length });
  // Desks are repeated until a tenth is a whole number.
  const repeated = Array.from({ length: 10 }, () => desks)
    .flat()
    .slice(0, Math.ceil(desks.length / 10) * 10);
  const mixed = repeated.map((desk, n) => ({ ...desk, slowness: n % 10 === 0 ? 10 : 1 }));
  return [
    ...[1, 4, 8, 20].map((hours) => ({ name: `endless_${hours}h`, runs: endless(desks, hours), useful: 95 })),
    { name: 'endless_8h_with_losses', runs: endless(withLosses(desks, SEED), 8), useful: 90 },
    ...[8, 20].flatMap((hours) =>
      sizes.map(([size, shards]) => ({ name: `job_${hours}h_${size}`, runs: jobs(desks, shards, hours * HOUR), overReference: 1.35 })),
    ),
    ...[10, 120].flatMap((minutes) =>
      sizes.map(([size, shards]) => ({ name: `job_${minutes}min_${size}`, runs: jobs(desks, shards, minutes) })),
    ),
    { name: 'slow_machines', runs: jobs(mixed, 200, 10), overFastAlone: 1.2 },
    ...sizes.map(([size, shards]) => ({
      name: `sleep_10min_${size}`,
      runs: jobs(desks, shards, 10).filter(({ from }) => from % DAY === 22 * HOUR),
      overAwake: 1.1,
    })),
  ];
}

/** A short break attracts a shard that cannot finish there. These jobs are compared only with the other policies. */
function jobsInShifts(desks: number, submissions: readonly number[]): Scenario[] {
  const jobs = scenariosOf(weekOfShifts(desks, SEED), submissions).filter(({ name }) => name.startsWith('job_'));
  return jobs.map(({ name, runs }) => ({ name: `shifts_${name}`, runs }));
}

/** In hours, or for an endless queue in percent of the free time. */
async function meanOf(scheduler: Scheduler, runs: readonly Run[]): Promise<number> {
  let sum = 0;
  for (const run of runs) sum += (await scheduler(run)) / (run.shards === Infinity ? freeMinutes(run.desks) / 100 : HOUR);
  return sum / runs.length;
}

export const office: Benchmark = {
  about: 'long shards on desktops whose users come and go, simulated, beside other policies; --trace FILE replays a recorded week',
  inParts: true,
  readsTrace: true,
  async run({ quick, note, share, trace }) {
    const week = trace === undefined ? generatedWeek(quick ? 6 : 24, SEED) : parseTrace(await readFile(trace));
    note(
      `${week.length} desks in virtual time, with simulated programs. Unless desks sleep, polls are stretched to ${PERIOD_MINUTES} minutes.`,
    );
    const figures: Record<string, number> = {};
    const ratios: Record<string, number> = {};
    const targets: Record<string, Target> = {};
    function ratio(name: string, value: number, atMost: number): void {
      ratios[name] = rounded(value);
      targets[name] = { atMost };
    }
    const submissions = SUBMISSIONS.filter((_, n) => !quick || n % 5 === 0);
    const shifts = trace === undefined ? jobsInShifts(week.length, submissions) : [];
    for (const { name, runs, useful, overReference, overFastAlone, overAwake } of share([...shifts, ...scenariosOf(week, submissions)])) {
      note(name);
      if (overAwake !== undefined) {
        let awake = 0;
        let woken = 0;
        let saved = 0;
        for (const run of runs) {
          const { jobMinutes, hoursAsleep } = await night(run, true);
          awake = awake + (await night(run, false)).jobMinutes;
          woken = woken + jobMinutes;
          saved = saved + hoursAsleep;
        }
        figures[`${name}_awake_minutes`] = rounded(awake / runs.length);
        figures[`${name}_woken_minutes`] = rounded(woken / runs.length);
        figures[`${name}_machine_hours_saved_of_${week.length * NIGHT_HOURS}`] = rounded(saved / runs.length);
        ratio(`${name}_over_awake`, woken / awake, overAwake);
        continue;
      }
      const means: number[] = [];
      for (const [label, scheduler] of Object.entries(SCHEDULERS)) {
        means.push(await meanOf(scheduler, runs));
        figures[`${name}_${label}_${useful === undefined ? 'hours' : 'percent'}`] = rounded(means.at(-1) ?? 0);
      }
      const [ours = 0, earlier = 0, condor = 0, ideal = 0] = means;
      ratio(
        `${name}_cost_over_best_other`,
        useful === undefined ? ours / Math.min(earlier, condor) : Math.max(earlier, condor) / ours,
        1.05,
      );
      if (useful !== undefined) targets[`${name}_corpgrid_percent`] = { atLeast: useful };
      if (overReference !== undefined) ratio(`${name}_over_reference`, ours / ideal, overReference);
      if (overFastAlone === undefined) continue;
      const fast = runs.map((run) => ({ ...run, desks: run.desks.filter(({ slowness }) => slowness === 1) }));
      ratio(`${name}_over_without_them`, ours / (await meanOf(replay, fast)), overFastAlone);
    }
    return { figures, ratios, targets, absent: {} };
  },
};

import { once } from 'node:events';
import { Worker } from 'node:worker_threads';

import { GridError } from '#runtime/errors.ts';

import { type Benchmark, type BenchmarkOptions, rounded, type Target } from './benchmark.ts';
import { largeDelayed, longJobHours, type Measure, smallDelayed, startedInAMinute, valuesOf } from './sharing/measures.ts';
import { ModelGrid } from './sharing/model-grid.ts';
import type { Replayed, ReplayTask } from './sharing/replay.ts';
import { htcondor, oldestFirst } from './sharing/rules.ts';
import { parseMachines, readTrace, sliceOf, withinTimeLimit } from './sharing/trace.ts';
import { teamWeek, twoPeople } from './sharing/week.ts';
import { fits, HOUR, MINUTE, weightOf, type Workload } from './sharing/workload.ts';

const SEED = 1;
const QUICK = { days: 1, traceJobs: 1_000 };

interface Report {
  readonly figures: Record<string, number>;
  readonly ratios: Record<string, number>;
  readonly targets: Record<string, Target>;
}

export const sharing: Benchmark = {
  about: "several people's jobs on a full grid, simulated, beside other rules; --trace FILE [--machines 64x8g] replays recorded jobs",
  inParts: true,
  readsTrace: true,
  takesMachines: true,
  async run(options) {
    const report: Report = { figures: {}, ratios: {}, targets: {} };
    const parts = options.trace === undefined ? [measureWeek, measureTwoPeople] : [measureTrace];
    for (const part of options.share(parts)) await part(report, options);
    return { ...report, absent: {} };
  },
};

async function measureWeek(report: Report, { quick, note }: BenchmarkOptions): Promise<void> {
  const week = teamWeek(SEED, quick ? QUICK.days : 7);
  note(`${week.jobs.length} jobs of twelve people on ${week.machines.length} machines, in virtual time.`);
  await compare(report, 'week', { ...week, period: 10 * MINUTE }, { started_in_60s: startedInAMinute, small_delayed: smallDelayed });
  report.targets['week_started_in_60s_corpgrid_percent'] = { atLeast: 99 };
}

async function measureTwoPeople({ ratios, targets }: Report): Promise<void> {
  const workload = twoPeople();
  const until = (workload.jobs.at(-1)?.submitAt ?? 0) + 5 * MINUTE;
  const runs = {
    corpgrid: await replayInThread({ ...workload, period: MINUTE, until }),
    oldest_first: new ModelGrid(workload, oldestFirst).run(until),
    htcondor: new ModelGrid(workload, htcondor).run(until),
  };
  for (const [label, { usage }] of Object.entries(runs)) {
    const cores = workload.jobs.map(({ person }) => usage.get(person) ?? 0);
    ratios[`two_people_smaller_over_larger_${label}`] = rounded(Math.min(...cores) / Math.max(...cores));
  }
  targets['two_people_smaller_over_larger_corpgrid'] = { atLeast: 0.9 };
}

async function measureTrace(report: Report, options: BenchmarkOptions): Promise<void> {
  const { figures, targets } = report;
  const task = { ...(await workloadOfTrace(options)), period: HOUR };
  await compare(report, 'trace', task, { small_delayed: smallDelayed, large_delayed: largeDelayed });
  const ours = figures['trace_small_delayed_corpgrid_percent'];
  const theirs = figures['trace_small_delayed_htcondor_percent'];
  if (ours === undefined || theirs === undefined) return;
  figures['trace_small_delayed_points_above_htcondor'] = rounded(ours - theirs);
  targets['trace_small_delayed_points_above_htcondor'] = { atMost: 0 };
  targets['trace_small_delayed_corpgrid_percent'] = { atMost: 8 };
}

async function workloadOfTrace({ trace = '', machines: given, quick, note }: BenchmarkOptions): Promise<Workload> {
  const all = await readTrace(trace, note);
  const fleet = given ?? (all.some(({ gpus }) => gpus > 0) ? '64x8g' : '20x16c');
  const machines = parseMachines(fleet);
  const fitting = all.filter((job) => machines.some((machine) => fits(job, machine)));
  if (fitting.length === 0)
    throw new GridError('BAD_SPEC', `no job of ${trace} fits a machine of ${fleet}`, { fix: 'choose larger ones with --machines' });
  note(`${fitting.length} of ${all.length} jobs fit a machine of ${fleet}, and are replayed in virtual time.`);
  if (quick && fitting.length > QUICK.traceJobs) note(`--quick takes ${QUICK.traceJobs} jobs from the middle.`);
  const jobs = withinTimeLimit(fitting);
  return { machines, jobs: quick ? sliceOf(jobs, QUICK.traceJobs) : jobs };
}

/** Runs a workload under every rule. A figure for which no job counts is left out. */
async function compare(report: Report, name: string, task: ReplayTask, percentages: Record<string, Measure>): Promise<void> {
  const { figures, ratios, targets } = report;
  const earlier = new ModelGrid(task, oldestFirst).run();
  const ours = await replayInThread(task);
  const runs = {
    corpgrid: ours.results,
    oldest_first: earlier.jobs.map(({ result }) => result),
    htcondor: new ModelGrid(task, htcondor).run().jobs.map(({ result }) => result),
  };
  function add(what: string, unit: string, measure: Measure): void {
    figures[`${name}_${what}_jobs_counted`] = valuesOf(measure, task.jobs, ours.results).length;
    for (const [label, results] of Object.entries(runs)) {
      const values = valuesOf(measure, task.jobs, results);
      if (values.length > 0) figures[`${name}_${what}_${label}_${unit}`] = rounded(values.reduce((a, b) => a + b) / values.length);
    }
  }
  figures[`${name}_full_oldest_first_hours`] = rounded(earlier.fullSeconds / HOUR);
  for (const [what, measure] of Object.entries(percentages)) add(what, 'percent', measure);
  add('long', 'hours', longJobHours);

  const work = Math.max(
    1,
    task.jobs.reduce((sum, job) => sum + job.shards * job.seconds * weightOf(job), 0),
  );
  figures[`${name}_attempts_that_made_room`] = ours.displacedAttempts;
  figures[`${name}_work_discarded_percent`] = rounded((100 * ours.discarded) / work);
  figures[`${name}_work_lost_by_making_room_percent`] = rounded((100 * ours.lost) / work);
  targets[`${name}_work_lost_by_making_room_percent`] = { atMost: 1 };

  const hours = figures[`${name}_long_corpgrid_hours`];
  const hoursBefore = figures[`${name}_long_oldest_first_hours`];
  if (hours === undefined || hoursBefore === undefined) return;
  ratios[`${name}_long_over_oldest_first`] = rounded(hours / hoursBefore);
  targets[`${name}_long_over_oldest_first`] = { atMost: 1.1 };
}

async function replayInThread(task: ReplayTask): Promise<Replayed> {
  const resourceLimits = { maxYoungGenerationSizeMb: 192 };
  const worker = new Worker(new URL('sharing/replay.main.ts', import.meta.url), { workerData: task, resourceLimits });
  const [replayed] = (await once(worker, 'message')) as [Replayed];
  return replayed;
}

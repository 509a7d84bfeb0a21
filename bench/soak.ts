import { setTimeout as sleep } from 'node:timers/promises';

import { ownBytes } from '#runtime/os/process-memory.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { hasRedis } from '#tests/support/redis-server.ts';

import { type Benchmark, median, rounded, type Target } from './benchmark.ts';
import { type Fault, startSoakCluster } from './soak/cluster.ts';
import { completionLoad } from './soak/completions.ts';
import { jobLoad } from './soak/jobs.ts';

const MIB = 1024 ** 2;
const SAMPLE_MS = 1_000;
/** The longest fault outlasts a coordinator's lease of 6 s. */
const FULL = { seconds: 1_800, maxFaultMs: 9_000, maxCalmMs: 8_000 };
const QUICK = { seconds: 10, maxFaultMs: 2_000, maxCalmMs: 1_000 };
const NEVER = [
  'jobsLost',
  'shardsWrong',
  'shardsAcceptedTwice',
  'attemptsLeftOpen',
  'receiptsInvalid',
  'logEntriesAmiss',
  'completionsLost',
  'completionsWrong',
  'usageMissing',
  'usageCountedTwice',
];

export const soak: Benchmark = {
  about: 'jobs and completions on two coordinators while processes are killed and frozen: nothing lost or accepted twice, memory flat',
  async run({ quick, note }) {
    if (!hasRedis) return { figures: {}, ratios: {}, targets: {}, absent: { redis: 'redis-server is not installed' } };
    const { maxFaultMs, maxCalmMs, ...plan } = quick ? QUICK : FULL;
    const seconds = setting('CORPGRID_SOAK_SECONDS', plan.seconds);
    const seed = setting('CORPGRID_SOAK_SEED', 1);
    await using stack = new AsyncDisposableStack();
    const cluster = await startSoakCluster(stack);
    const [jobs, completions] = await Promise.all([jobLoad(cluster, note), completionLoad(cluster, note)]);
    const random = seededRandom(seed);
    const faults = shuffledRounds(cluster.faults, random);
    const memory = { coordinator: [] as number[], agent: [] as number[] };
    const started = performance.now();
    const elapsed = (): number => (performance.now() - started) / 1_000;
    let faultCount = 0;

    async function strike(): Promise<void> {
      const fault = faults.next().value;
      const ms = Math.round(maxFaultMs * (0.1 + 0.9 * random()));
      note(`${elapsed().toFixed(0)} s, ${jobs.counts.jobs} jobs: ${fault.name} for ${ms} ms`);
      faultCount += 1;
      await fault.run(ms);
      await sleep(maxCalmMs * random());
    }

    async function sample(): Promise<void> {
      for (const name of ['coordinator', 'agent'] as const) memory[name].push(ownBytes(cluster.survivors[name].pid));
      await sleep(SAMPLE_MS);
    }

    const failed = new AbortController();
    async function repeat(step: () => Promise<void>): Promise<void> {
      try {
        while (elapsed() < seconds && !failed.signal.aborted) await step();
      } catch (error) {
        failed.abort();
        throw error;
      }
    }
    const job = () => jobs.next();
    const completion = () => completions.next();
    // Every loop ends before the processes are stopped, also when one of them fails.
    const loops = [strike, sample, job, job, completion, completion].map(repeat);
    await Promise.allSettled(loops);
    await Promise.all(loops);

    const [log] = await cluster.query<{ entries: number }>('select count(*)::int as entries from manifest_log');
    const logEntriesMiscounted = Math.abs((log?.entries ?? 0) - (jobs.counts.jobs - jobs.counts.jobsLost));
    const figures: Record<string, number> = {
      seed,
      seconds,
      faults: faultCount,
      ...jobs.counts,
      logEntriesAmiss: logEntriesMiscounted,
      ...(await completions.counts()),
    };
    const ratios: Record<string, number> = {};
    const targets: Record<string, Target> = Object.fromEntries(NEVER.map((name) => [name, { atMost: 0 }]));
    for (const [name, samples] of Object.entries(memory)) {
      // The first quarter is the warm-up.
      const early = quarter(samples, 2);
      const late = quarter(samples, 4);
      figures[`${name}MiB`] = rounded(late / MIB);
      ratios[`${name} memory late/early`] = rounded(late / early);
      if (!quick) targets[`${name} memory late/early`] = { atMost: 1.1 };
    }
    return { figures, ratios, targets, absent: {} };
  },
};

function setting(name: string, usual: number): number {
  const value = Number(process.env[name] ?? usual);
  if (!Number.isInteger(value) || value < 1) throw new Error(`${name} must be a whole number above 0`);
  return value;
}

/** Each fault once per round, in a seeded order. */
function* shuffledRounds(faults: readonly Fault[], random: () => number): Generator<Fault, never> {
  for (;;) {
    const round = faults.map((fault) => ({ fault, place: random() })).sort((a, b) => a.place - b.place);
    for (const { fault } of round) yield fault;
  }
}

/** The median of the nth quarter of the samples. */
function quarter(samples: readonly number[], n: number): number {
  return median(samples.slice(Math.floor(((n - 1) * samples.length) / 4), Math.ceil((n * samples.length) / 4)));
}

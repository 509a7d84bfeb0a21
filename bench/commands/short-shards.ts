import { spawnSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { seededRandom } from '#runtime/simulation/random.ts';
import type { Grid } from '#tests/support/grid.ts';

import { pythonWith } from '../../scripts/python.ts';
import type { Findings } from '../benchmark.ts';
import { startIsolated } from '../functions/contender.ts';
import { startDelayProxy } from '../split/delay-proxy.ts';
import { BUSY_JOB } from '../support/charted-jobs.ts';
import { measure, measureCorpgrid, type Measured } from './measure.ts';

export const SLOTS = BUSY_JOB.slots;
const WORD_COUNT = path.join(import.meta.dirname, '..', '..', 'examples', 'word-count', 'word-count.wasm');
const ROUND_TRIP_MS = 20;

/** A grid with one agent of SLOTS slots, named `bench`. */
export interface Scene {
  readonly grid: Grid;
  readonly cwd: string;
  readonly quick: boolean;
}

type Part = Partial<Findings>;

/** It stops after this much CPU time. A fixed amount of work would mostly measure how the machine's speed varies between two runs. */
const busyFor = (seconds: number): string[] => ['/usr/bin/perl', '-e', `until ((times)[0] >= ${seconds}) { $sum += $_ for 1 .. 20000 }`];

function run({ grid, cwd }: Scene, count: number, command: readonly string[], ...flags: string[]): Promise<Measured> {
  return measureCorpgrid(grid, ['run', '--no-workdir', ...flags, '--array', `1-${count}`, '--', ...command], { cwd });
}

function xargs({ cwd }: Scene, count: number, command: readonly string[]): Promise<Measured> {
  return measure('/bin/sh', ['-c', `seq ${count} | xargs -P ${SLOTS} -I '{index}' "$@"`, 'sh', ...command], { cwd });
}

type Each<T> = Readonly<Record<'trivial' | 'tenth' | 'second', T>>;
type Timed = Pick<Measured, 'seconds' | 'stdout'>;

/** HyperQueue's server, its worker and the Python that submits are running before the clock starts. */
async function hyperQueue(counts: Each<number>, commands: Each<readonly string[]>): Promise<Each<Timed>> {
  await using peer = startIsolated([pythonWith('bench'), 'peers.py', 'hyperqueue', String(SLOTS)], { COMMANDS: JSON.stringify(commands) });
  await peer.step('trivial', SLOTS);
  const timed = (name: keyof typeof counts): Promise<Timed> => peer.step<Timed>(name, counts[name]);
  return { trivial: await timed('trivial'), tenth: await timed('tenth'), second: await timed('second') };
}

/** Runs `work` while the agent reaches the grid at `url`. */
async function through<T>({ grid }: Scene, url: string, work: () => Promise<T>): Promise<T> {
  const restart = async (address: string): Promise<void> => {
    await grid.agents.findLast(({ name }) => name === 'bench')?.stop();
    await grid.startAgent('bench', { slots: SLOTS, url: address });
  };
  await restart(url);
  try {
    return await work();
  } finally {
    await restart(grid.url);
  }
}

/** Commands of no time, 100 ms and 1 s, on a direct link and on a slow one. */
export async function shortCommands(scene: Scene): Promise<Part> {
  const { grid, cwd, quick } = scene;
  const counts = quick ? { trivial: 400, tenth: 20, second: 6 } : { trivial: 5_000, tenth: 400, second: BUSY_JOB.shards };
  const commands = { trivial: ['/bin/echo', '{index}'], tenth: busyFor(0.1), second: busyFor(BUSY_JOB.shardSeconds) };
  const all = async (one: typeof xargs): Promise<Each<Measured>> => ({
    trivial: await one(scene, counts.trivial, commands.trivial),
    tenth: await one(scene, counts.tenth, commands.tenth),
    second: await one(scene, counts.second, commands.second),
  });
  const peer = await all(xargs);
  const ours = await all(run);
  const queue = await hyperQueue(counts, commands);
  const expected = Array.from({ length: counts.trivial }, (_, n) => `${n + 1}\n`).join('');
  if ([ours, queue].some(({ trivial }) => trivial.stdout !== expected))
    throw new Error('the commands did not print their indexes in order');
  const proxy = await startDelayProxy(grid.url);
  proxy.delayMs = ROUND_TRIP_MS;
  const far = await through(scene, proxy.url, () => all(run)).finally(() => proxy.close());
  if (proxy.bytes.sent === 0) throw new Error('the agent did not use the slow link');
  const hasParallel = spawnSync('parallel', ['--version']).status === 0;
  const script = `seq ${counts.trivial} | parallel --will-cite -j ${SLOTS} /bin/echo`;
  const parallel = hasParallel ? await measure('/bin/sh', ['-c', script], { cwd }) : null;
  const near = { atLeast: 0.9 };
  const targets = {
    trivialCpuMs: { atMost: 4 },
    trivialOfHyperQueue: { atLeast: 1.2 },
    tenthOfHyperQueue: { atLeast: 1 },
    busyOfHyperQueue: { atLeast: 1 },
    tenthOfXargs: near,
    busyOfXargs: { atLeast: 0.98 },
    farTrivial: near,
    farTenth: near,
    farBusy: near,
  };
  return {
    figures: {
      trivialPerSecond: counts.trivial / ours.trivial.seconds,
      trivialCpuMs: ours.trivial.cpuMs / counts.trivial,
      xargsTrivialPerSecond: counts.trivial / peer.trivial.seconds,
      xargsTrivialCpuMs: peer.trivial.cpuMs / counts.trivial,
      ...(parallel && {
        parallelTrivialPerSecond: counts.trivial / parallel.seconds,
        parallelTrivialCpuMs: parallel.cpuMs / counts.trivial,
      }),
      hyperQueueTrivialPerSecond: counts.trivial / queue.trivial.seconds,
      busySeconds: ours.second.seconds,
      xargsBusySeconds: peer.second.seconds,
    },
    ratios: {
      ...(parallel && { trivialOfParallel: parallel.seconds / ours.trivial.seconds }),
      trivialOfHyperQueue: queue.trivial.seconds / ours.trivial.seconds,
      tenthOfHyperQueue: queue.tenth.seconds / ours.tenth.seconds,
      busyOfHyperQueue: queue.second.seconds / ours.second.seconds,
      trivialOfXargs: peer.trivial.seconds / ours.trivial.seconds,
      tenthOfXargs: peer.tenth.seconds / ours.tenth.seconds,
      busyOfXargs: peer.second.seconds / ours.second.seconds,
      farTrivial: ours.trivial.seconds / far.trivial.seconds,
      farTenth: ours.tenth.seconds / far.tenth.seconds,
      farBusy: ours.second.seconds / far.second.seconds,
    },
    // Few shards cannot hide the start of the CLI.
    targets: quick ? {} : { ...targets, ...(parallel && { trivialOfParallel: { atLeast: 1.1 } }) },
    absent: hasParallel ? {} : { 'GNU parallel': 'install the Debian package parallel' },
  };
}

/** The same jobs with and without watching, in turns. The quickest run of each is the least disturbed. */
export async function watching(scene: Scene): Promise<Part> {
  async function compare(count: number, command: readonly string[]): Promise<Record<'on' | 'off', number>> {
    const best = { on: Infinity, off: Infinity };
    for (let round = 0; round < (scene.quick ? 1 : 3); round++)
      for (const watch of ['off', 'on'] as const)
        best[watch] = Math.min(best[watch], (await run(scene, count, command, '--watch', watch)).seconds);
    return best;
  }
  const shards = scene.quick ? 200 : 5_000;
  const lookUps = scene.quick ? 10_000 : 200_000;
  const trivial = await compare(shards, ['/bin/echo', '{index}']);
  const busy = await compare(scene.quick ? 2 : 20, busyFor(1));
  const searching = await compare(1, ['/usr/bin/perl', '-e', `-e '/usr/bin/perl' for 1 .. ${lookUps}`]);
  return {
    figures: {
      watchTrivialMs: ((trivial.on - trivial.off) * 1e3 * SLOTS) / shards,
      watchLookUpMicroseconds: ((searching.on - searching.off) * 1e6) / lookUps,
    },
    ratios: { watchBusy: busy.on / busy.off },
    targets: scene.quick ? {} : { watchTrivialMs: { atMost: 1 }, watchBusy: { atMost: 1.02 } },
  };
}

export async function trivialModules({ grid, cwd, quick }: Scene): Promise<Part> {
  const count = quick ? 400 : 5_000;
  const job = { version: 1, name: 'modules', module: WORD_COUNT, args: ['count'], quorum: 1, shards: { count } };
  await writeFile(path.join(cwd, 'job.json'), JSON.stringify(job));
  const submitted = await measureCorpgrid(grid, ['submit', 'job.json'], { cwd });
  const fetched = await measureCorpgrid(grid, ['results', 'modules', '--out', 'modules'], { cwd });
  return {
    figures: { wasmCpuMs: (submitted.cpuMs + fetched.cpuMs) / count, wasmPerSecond: count / (submitted.seconds + fetched.seconds) },
    targets: quick ? {} : { wasmCpuMs: { atMost: 4 } },
  };
}

/** Commands that sleep for mixed times on four agents, beside a greedy schedule; then an urgent job while the queues are full. */
export async function mixedTimes(scene: Scene): Promise<Part> {
  const { grid, cwd, quick } = scene;
  const others = [];
  for (const name of ['second', 'third', 'fourth']) others.push(await grid.startAgent(name, { slots: SLOTS }));
  try {
    const random = seededRandom(1);
    const times = Array.from({ length: quick ? 100 : 1_000 }, () => (random() < 0.04 ? 3 : random() < 0.3 ? 0.5 : 0.05) * (0.5 + random()));
    const slots = Array.from({ length: 4 * SLOTS }, () => 0);
    for (const time of times) slots.splice(0, slots.length, ...slots.toSorted((a, b) => a - b).map((end, n) => end + (n === 0 ? time : 0)));
    await writeFile(path.join(cwd, 'times.csv'), `time\n${times.map((time) => time.toFixed(3)).join('\n')}\n`);
    const mixed = await measureCorpgrid(grid, ['run', '--no-workdir', '--csv', 'times.csv', '--', 'sleep', '{time}'], { cwd });

    const filled = Promise.withResolvers<void>();
    const args = ['run', '--no-workdir', '--array', '1-400', '--', 'sh', '-c', 'sleep 0.1; echo {index}'];
    const busy = measureCorpgrid(grid, args, { cwd, onStdout: (text) => /^\d{3}$/m.test(text) && filled.resolve() });
    await Promise.race([filled.promise, busy]);
    const submittedAt = Date.now();
    const [urgent] = await Promise.all([run(scene, 1, ['date', '+%s%3N'], '--priority', '9'), busy]);
    return {
      figures: { urgentStartSeconds: (Number(urgent.stdout) - submittedAt) / 1_000 },
      ratios: { mixedOverGreedy: mixed.seconds / Math.max(...slots) },
      targets: quick ? {} : { mixedOverGreedy: { atMost: 1.1 }, urgentStartSeconds: { atMost: 2 } },
    };
  } finally {
    for (const agent of others) await agent.stop();
  }
}

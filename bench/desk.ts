import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, mkdtempDisposable, rm, writeFile } from 'node:fs/promises';
import { availableParallelism, tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';

import { MIB } from '#contract/primitives.ts';
import { readKernelFile } from '#runtime/os/processes.ts';
import { type Desktop, startDesktop } from '#tests/support/desktop.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import { allocateBesideJob } from '#tests/support/memory-guest.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, median, rounded } from './benchmark.ts';
import type { Delays } from './desk/foreground.main.ts';
import { SharedLink } from './desk/shared-link.ts';
import { usageOf } from './support/process-usage.ts';

const LINK_BYTES_PER_SECOND = 12.5e6;
const CORES = availableParallelism();
const SPIN = ['sh', '-c', 'while :; do :; done'];
/** The grid is quiet from the first sample after which it uses less than this share of a core for a whole window. */
const QUIET = { share: 0.02, sampleMs: 250, window: 12, samples: 40 };

interface Scene {
  readonly grid: Grid;
  readonly link: SharedLink;
  readonly echo: number;
  readonly seconds: number;
}

type Round = Record<string, number>;

/** Returns a function that gives the bytes per second since now, in the busier direction. */
function meterOf({ up, down }: SharedLink): () => number {
  const since = performance.now();
  const sent = up.bytes;
  const received = down.bytes;
  return () => (1_000 * Math.max(up.bytes - sent, down.bytes - received)) / (performance.now() - since);
}

async function foreground({ grid, link, echo, seconds }: Scene): Promise<Round> {
  const args = [path.join(import.meta.dirname, 'desk/foreground.main.ts'), path.join(grid.folder, 'document'), `${echo}`, `${seconds}`];
  const rate = meterOf(link);
  const { frame, read, roundTrip } = JSON.parse((await promisify(execFile)(process.execPath, args)).stdout) as Delays;
  const p99 = (values: number[]): number => values.sort((a, b) => a - b)[Math.floor(0.99 * values.length)] ?? Number.NaN;
  return {
    FrameP99Ms: p99(frame),
    ReadP99Ms: p99(read),
    RoundTripP99Ms: p99(roundTrip),
    LinkPercent: (100 * rate()) / LINK_BYTES_PER_SECOND,
  };
}

/** The baseline computes, uploads and downloads to a file at the lowest priorities, and does not look for the user. */
async function besideNice(scene: Scene): Promise<Round> {
  const transfer = `fs.createReadStream('/dev/zero').pipe(net.connect(${scene.echo}, '127.0.0.1')).pipe(fs.createWriteStream('received'))`;
  const commands = [[process.execPath, '-e', transfer], ...Array.from({ length: CORES }, () => SPIN)];
  const children = commands.map((argv) => spawn('nice', ['-n19', 'ionice', '-c3', ...argv], { cwd: scene.grid.folder, stdio: 'inherit' }));
  const ended = Promise.all(children.map((child) => once(child, 'exit')));
  try {
    await setTimeout(1_000);
    return await foreground(scene);
  } finally {
    for (const child of children) child.kill('SIGKILL');
    await ended;
    await rm(path.join(scene.grid.folder, 'received'));
  }
}

async function cli(grid: Grid, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await grid.corpgrid(...args);
  if (code !== 0) throw new Error(stderr);
  return stdout;
}

/** Returns the jobs when shards compute on all cores, and an input, a result and a model are on their way. */
async function giveWork(grid: Grid, desktop: Desktop): Promise<string[]> {
  const submit = async (...args: string[]): Promise<string> =>
    (JSON.parse(await cli(grid, 'run', '--no-wait', '--json', '--memory', '256M', ...args)) as { id: string }).id;
  // The limit keeps the first transfers from ending before the last has begun.
  await desktop.command('set', '--bandwidth', '1Mbit');
  const jobs = await Promise.all([
    submit('--workdir', path.join(grid.folder, 'inputs'), '--', 'true'),
    submit('--no-workdir', '--max-output', '1G', '--', 'head', '-c', '96M', '/dev/urandom'),
    submit('--no-workdir', '--array', `1-${CORES}`, '--', ...SPIN),
  ]);
  void grid.corpgrid('chat', 'model', 'hello');
  await waitUntil(
    'all work has begun',
    async () => {
      const { transfers = [], running } = await desktop.status();
      return transfers.filter(({ activity }) => activity !== 'disk').length === 3 && running.length === CORES + 2;
    },
    60_000,
  );
  await desktop.command('set', '--bandwidth', 'none');
  // The agent measures its link meanwhile.
  await setTimeout(3_500);
  return jobs;
}

function cpuSecondsOf(pid: number): number {
  const childrenOf = (parent: number): number[] =>
    readKernelFile(`/proc/${parent}/task/${parent}/children`).match(/\d+/g)?.map(Number) ?? [];
  const tree = (parent: number): number[] => [parent, ...childrenOf(parent).flatMap(tree)];
  return tree(pid).reduce((sum, one) => {
    try {
      return sum + usageOf([one]).cpuSeconds;
    } catch {
      // It has just ended, and its time will be its parent's.
      return sum;
    }
  }, 0);
}

/** If the grid does not become quiet, it returns the time for which it has looked. */
async function secondsUntilQuiet(pid: number): Promise<number> {
  const since = performance.now();
  const samples = [] as { at: number; cpu: number }[];
  while (samples.length < QUIET.samples) {
    const next = setTimeout(QUIET.sampleMs);
    const cpu = cpuSecondsOf(pid);
    const at = (performance.now() - since) / 1_000;
    const first = samples.at(-QUIET.window);
    if (first !== undefined && cpu - first.cpu < QUIET.share * (at - first.at)) return first.at;
    samples.push({ at, cpu });
    await next;
  }
  return (performance.now() - since) / 1_000;
}

async function besideAgent(scene: Scene, name: string): Promise<Round> {
  const { grid, link } = scene;
  const url = `http://127.0.0.1:${await link.reach(Number(new URL(grid.url).port))}`;
  const desktop = await startDesktop(grid, name, { url, slots: CORES + 2, more: ['--owner-any', 'forbid'] });
  const { pid } = desktop.agent;
  const jobs = await giveWork(grid, desktop);
  await desktop.user('present');
  const QuietSeconds = await secondsUntilQuiet(pid);
  const cpu = cpuSecondsOf(pid);
  const since = performance.now();
  const delays = await foreground(scene);
  const CorePercent = (100_000 * (cpuSecondsOf(pid) - cpu)) / (performance.now() - since);
  if ((await desktop.status()).transfers?.length !== 2) throw new Error('the input and the result should still be on their way');
  await desktop.command('pause');
  await setTimeout(1_000);
  const rate = meterOf(link);
  await setTimeout(2_000);
  const PausedBytesPerSecond = rate();
  for (const id of jobs) await grid.client.post(`/api/jobs/${id}/cancel`, {});
  await desktop.agent.stop();
  return { ...delays, QuietSeconds, CorePercent, PausedBytesPerSecond };
}

/** The seconds that a suspended job adds to a user's allocation of 80 % of the memory, in a virtual machine with Debian's kernel. */
async function besideSuspendedJob(): Promise<Partial<Findings>> {
  const packages = process.env['CORPGRID_TEST_GUEST'];
  if (packages === undefined) return { absent: { guest: 'CORPGRID_TEST_GUEST is not set; see docs/internals/testing.md' } };
  await using folder = await mkdtempDisposable(path.join(tmpdir(), 'corpgrid-guest-'));
  const { alone, ...beside } = await allocateBesideJob(packages, folder.path);
  const delays = Object.entries(beside).map(([name, { seconds }]) => [`${name}AddedSeconds`, rounded(seconds - alone.seconds)] as const);
  return {
    figures: { ...Object.fromEntries(delays), killedPrograms: Object.values(beside).filter(({ survived }) => !survived).length },
    targets: { ...Object.fromEntries(delays.map(([name]) => [name, { atMost: 2 }])), killedPrograms: { atMost: 0 } },
  };
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const grid = await startGrid();
  using link = new SharedLink(LINK_BYTES_PER_SECOND);
  const values: Record<string, number[]> = {};
  try {
    const at = (name: string): string => path.join(grid.folder, name);
    await mkdir(at('inputs'));
    for (const name of ['inputs/data', 'document']) await writeFile(at(name), randomBytes(64 * MIB), { flush: true });
    writeTinyLlama(at('model.gguf'), { layers: 300 });
    await cli(grid, 'models', 'pull', '--no-trial', at('model.gguf'), '--name', 'model');
    const scene = { grid, link, echo: await link.echo(), seconds: quick ? 3 : 12 };
    for (let round = 1; round <= (quick ? 1 : 3); round++) {
      note(`round ${round}`);
      const sides = { agent: await besideAgent(scene, `desk-${round}`), alone: await foreground(scene), nice: await besideNice(scene) };
      for (const [side, found] of Object.entries(sides))
        for (const [name, value] of Object.entries(found)) (values[side + name] ??= []).push(value);
    }
  } finally {
    await grid.end();
  }
  const memory = quick ? {} : await besideSuspendedJob();
  const figure = (name: string): number => median(values[name] ?? []);
  const ratiosOf = (side: string) =>
    ['Frame', 'Read', 'RoundTrip'].map(
      (kind) => [`${side}${kind}OfAlone`, rounded(figure(`${side}${kind}P99Ms`) / figure(`alone${kind}P99Ms`))] as const,
    );
  return {
    figures: { ...Object.fromEntries(Object.keys(values).map((name) => [name, rounded(figure(name))])), ...memory.figures },
    ratios: Object.fromEntries([...ratiosOf('agent'), ...ratiosOf('nice')]),
    targets: {
      agentQuietSeconds: { atMost: 2 },
      agentCorePercent: { atMost: 2 },
      agentLinkPercent: { atMost: 5 },
      // One heartbeat with all vitals in each second.
      agentPausedBytesPerSecond: { atMost: 1_000 },
      ...Object.fromEntries(ratiosOf('agent').map(([name]) => [name, { atMost: 1.1 }])),
      ...memory.targets,
    },
    absent: memory.absent ?? {},
  };
}

export const desk: Benchmark = {
  about: 'the delays of a desktop user’s program alone, beside an agent with pending work, and beside work under nice and ionice',
  run,
};

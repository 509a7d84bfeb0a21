import { messageOf } from '#runtime/errors.ts';
import { connect } from '#sdk/index.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, median, rounded } from '../benchmark.ts';
import { type Contender, CORES, startOnGrid, startPeer } from './contender.ts';

const CALLS = 20_000;
const ROUND_TRIPS = 500;
const PEERS = ['dask', 'ray', 'pool'] as const;

type Peer = (typeof PEERS)[number];
type Name = Peer | 'durable' | 'leased';

interface Speed {
  readonly callsPerSecond: number;
  readonly roundTripMs: number;
}

type Round = Partial<Record<Name, Speed | undefined>>;

async function measureCalls(contender: Contender, calls: number): Promise<Speed> {
  // These start every worker, and warm up the path of a single call.
  await contender.step('rate', calls / 10);
  await contender.step('roundTrip', ROUND_TRIPS);
  const roundTripMs = await contender.step('roundTrip', ROUND_TRIPS);
  return { roundTripMs, callsPerSecond: await contender.step('rate', calls) };
}

async function typeScriptRoundTripMs(grid: Grid, durable: boolean): Promise<number> {
  writeTree(grid.folder, { 'empty.mjs': 'export default () => {};' });
  const client = await connect({ url: grid.url, key: grid.adminKey });
  const workers = await client.workers({
    module: 'empty.mjs',
    cwd: grid.folder,
    environment: false,
    constraints: { power: 'any' },
    durable,
  });
  const times: number[] = [];
  while (times.length < 2 * ROUND_TRIPS) {
    const started = performance.now();
    await workers.run(null);
    times.push(performance.now() - started);
  }
  await workers.close();
  return median(times.slice(ROUND_TRIPS));
}

/** The contenders take turns, because a machine's speed can halve for minutes. Only one runs at a time, since idle peers use the CPU too. */
async function measureRounds(grid: Grid, { quick, note }: BenchmarkOptions): Promise<{ rounds: Round[]; absent: Findings['absent'] }> {
  const absent: Record<string, string> = {};
  async function measure(name: Name): Promise<Speed | undefined> {
    if (name === 'durable' || name === 'leased') {
      await using ours = startOnGrid(grid, name);
      await ours.step('workers', CORES);
      return await measureCalls(ours, CALLS);
    }
    try {
      await using peer = startPeer(name);
      return await measureCalls(peer, quick ? CALLS / 10 : CALLS);
    } catch (error) {
      absent[name] = messageOf(error).split('\n').at(-1) ?? '';
      return undefined;
    }
  }
  // The slowest is last, so that the others are measured close together.
  const order: readonly Name[] = ['leased', 'durable', 'pool', 'ray', 'dask'];
  const rounds: Round[] = [];
  while (rounds.length < (quick ? 1 : 3)) {
    const round: Round = {};
    for (const name of rounds.length % 2 === 0 ? order : order.toReversed()) if (!(name in absent)) round[name] = await measure(name);
    note(`round ${rounds.push(round)}: ${JSON.stringify(round)}`);
  }
  return { rounds, absent };
}

/** The grid needs a builder with one slot for each core. Figures named `leased` are those of `durable=False`. */
export async function compareCalls(grid: Grid, options: BenchmarkOptions): Promise<Findings> {
  const { rounds, absent } = await measureRounds(grid, options);
  const figure = (name: Name, key: keyof Speed): number => rounded(median(rounds.map((round) => round[name]?.[key] ?? NaN)));
  const ratio = (own: Name, peer: Peer, key: keyof Speed): number =>
    rounded(median(rounds.map((round) => (round[own]?.[key] ?? NaN) / (round[peer]?.[key] ?? NaN))));
  const figures: Record<string, number> = {
    callsPerSecond: figure('durable', 'callsPerSecond'),
    roundTripMs: figure('durable', 'roundTripMs'),
    leasedCallsPerSecond: figure('leased', 'callsPerSecond'),
    leasedRoundTripMs: figure('leased', 'roundTripMs'),
    typeScriptRoundTripMs: rounded(await typeScriptRoundTripMs(grid, true)),
    typeScriptLeasedRoundTripMs: rounded(await typeScriptRoundTripMs(grid, false)),
  };
  const ratios: Record<string, number> = {};
  for (const name of PEERS.filter((peer) => !(peer in absent))) {
    const title = name.replace(/^./, (letter) => letter.toUpperCase());
    figures[`${name}CallsPerSecond`] = figure(name, 'callsPerSecond');
    figures[`${name}RoundTripMs`] = figure(name, 'roundTripMs');
    ratios[`callsTo${title}`] = ratio('durable', name, 'callsPerSecond');
    ratios[`roundTripTo${title}`] = ratio('durable', name, 'roundTripMs');
    ratios[`leasedRoundTripTo${title}`] = ratio('leased', name, 'roundTripMs');
  }
  const targets = { callsToDask: { atLeast: 2 }, roundTripToDask: { atMost: 1 }, leasedRoundTripToRay: { atMost: 2 } };
  return { figures, ratios, targets, absent };
}

async function run(options: BenchmarkOptions): Promise<Findings> {
  const grid = await startGrid();
  try {
    const { device } = await grid.startAgent('machine-0', { slots: CORES, dedicated: true });
    await grid.client.put(`/api/builders/${device}`, {});
    return await compareCalls(grid, options);
  } finally {
    await grid.end();
  }
}

export const functionCalls: Benchmark = {
  about:
    'the rate and round trip of function calls, durable and not, against Dask, Ray and ProcessPoolExecutor; also a part of `functions`',
  run,
};

import { messageOf } from '#runtime/errors.ts';
import { connect } from '#sdk/index.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, median, rounded } from '../benchmark.ts';
import { type Contender, CORES, startOnGrid, startPeer } from './contender.ts';

const CALLS = 20_000;
const ROUND_TRIPS = 500;
const PEERS = ['dask', 'ray', 'pool'] as const;

async function measureCalls(contender: Contender, calls: number, { quick }: BenchmarkOptions) {
  // These start every worker, and warm up the path of a single call.
  await contender.step('rate', calls / 10);
  await contender.step('roundTrip', ROUND_TRIPS);
  const roundTripMs = await contender.step('roundTrip', ROUND_TRIPS);
  const rates: number[] = [];
  for (let round = 0; round < (quick ? 1 : 3); round++) rates.push(await contender.step('rate', calls));
  return { callsPerSecond: median(rates), roundTripMs };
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

/** The grid needs a builder with one slot for each core. Figures named `leased` are those of `durable=False`. */
export async function measureOwnCalls(grid: Grid, options: BenchmarkOptions) {
  async function measure(mode: 'durable' | 'leased') {
    options.note(`${mode} calls on the grid; the build of their environment is not measured`);
    await using ours = startOnGrid(grid, mode);
    await ours.step('workers', CORES);
    return await measureCalls(ours, CALLS, options);
  }
  const durable = await measure('durable');
  const leased = await measure('leased');
  return {
    ...durable,
    leasedCallsPerSecond: leased.callsPerSecond,
    leasedRoundTripMs: leased.roundTripMs,
    typeScriptRoundTripMs: await typeScriptRoundTripMs(grid, true),
    typeScriptLeasedRoundTripMs: await typeScriptRoundTripMs(grid, false),
  };
}

export async function compareCalls(ours: Awaited<ReturnType<typeof measureOwnCalls>>, options: BenchmarkOptions): Promise<Findings> {
  const figures: Record<string, number> = Object.fromEntries(Object.entries(ours).map(([name, value]) => [name, rounded(value)]));
  const ratios: Record<string, number> = {};
  const absent: Record<string, string> = {};
  for (const name of PEERS) {
    options.note(`calls on ${name}`);
    const title = name.replace(/^./, (letter) => letter.toUpperCase());
    try {
      await using peer = startPeer(name);
      const { callsPerSecond, roundTripMs } = await measureCalls(peer, options.quick ? CALLS / 10 : CALLS, options);
      Object.assign(figures, { [`${name}CallsPerSecond`]: rounded(callsPerSecond), [`${name}RoundTripMs`]: rounded(roundTripMs) });
      ratios[`callsTo${title}`] = rounded(ours.callsPerSecond / callsPerSecond);
      ratios[`roundTripTo${title}`] = rounded(ours.roundTripMs / roundTripMs);
      ratios[`leasedRoundTripTo${title}`] = rounded(ours.leasedRoundTripMs / roundTripMs);
    } catch (error) {
      absent[name] = messageOf(error).split('\n').at(-1) ?? '';
    }
  }
  const targets = { callsToDask: { atLeast: 2 }, roundTripToDask: { atMost: 1 }, leasedRoundTripToRay: { atMost: 2 } };
  return { figures, ratios, targets, absent };
}

async function onNewGrid(options: BenchmarkOptions): ReturnType<typeof measureOwnCalls> {
  const grid = await startGrid();
  try {
    const { device } = await grid.startAgent('machine-0', { slots: CORES, dedicated: true });
    await grid.client.put(`/api/builders/${device}`, {});
    return await measureOwnCalls(grid, options);
  } finally {
    await grid.end();
  }
}

export const functionCalls: Benchmark = {
  about:
    'the rate and round trip of function calls, durable and not, against Dask, Ray and ProcessPoolExecutor; also a part of `functions`',
  run: async (options) => compareCalls(await onNewGrid(options), options),
};

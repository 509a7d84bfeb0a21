import { messageOf } from '#runtime/errors.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { startProxy } from '#tests/support/proxy.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, median, rounded } from './benchmark.ts';
import { type Contender, CORES, startOnGrid, startPeer } from './functions/contender.ts';
import { firstCall } from './functions/first-call.ts';
import { usageOf } from './support/process-usage.ts';

const FULL = { calls: 20_000, rounds: 3, roundTrips: 500, searchSeconds: 60, streamed: 1_000_000 };
const QUICK = { calls: 1_000, rounds: 1, roundTrips: 100, searchSeconds: 4, streamed: 100_000 };
type Sizes = typeof FULL;

const ARGUMENT_BYTES = 50e6;
const PEERS = ['dask', 'ray', 'pool'] as const;

async function measureCalls(contender: Contender, { calls, rounds, roundTrips }: Sizes) {
  // Starts every worker.
  await contender.step('rate', calls / 10);
  const roundTripMs = await contender.step('roundTrip', roundTrips);
  const rates: number[] = [];
  for (let round = 0; round < rounds; round++) rates.push(await contender.step('rate', calls));
  return { callsPerSecond: median(rates), roundTripMs };
}

/** Both sides have started their workers and imported scikit-learn before the timed search. */
async function measureSearch(ours: Contender, { searchSeconds }: Sizes) {
  const search = (contender: Contender, candidates: number) => contender.step<{ seconds: number; scores: number[] }>('search', candidates);
  await using joblib = startPeer('joblib');
  await search(joblib, 1);
  const candidates = Math.max(2, Math.round((2 * searchSeconds) / (await search(joblib, 2)).seconds));
  const local = await search(joblib, candidates);
  await search(ours, 1);
  const remote = await search(ours, candidates);
  if (remote.scores.join() !== local.scores.join()) throw new Error('the grid and joblib gave different scores');
  return { searchFits: 5 * candidates, searchSeconds: remote.seconds, joblibSearchSeconds: local.seconds };
}

/** The peaks of memory during the first fifth of the calls, and during the rest. */
async function measureMemory(ours: Contender, grid: Grid, agent: AgentProcess, { streamed }: Sizes) {
  async function peaksDuring(calls: number) {
    const peaks = { coordinator: 0, agent: 0 };
    const sample = (): void => {
      peaks.coordinator = Math.max(peaks.coordinator, usageOf([grid.coordinator.pid]).megabytes);
      peaks.agent = Math.max(peaks.agent, usageOf([agent.pid]).megabytes);
    };
    sample();
    const timer = setInterval(sample, 100);
    const rate = await ours.step('stream', calls).finally(() => clearInterval(timer));
    return { ...peaks, rate };
  }
  return { early: await peaksDuring(streamed / 5), late: await peaksDuring(streamed - streamed / 5) };
}

/** The most that one of two machines received during 1,000 calls, including the calls themselves, in copies of their argument. */
async function argumentCopies(grid: Grid): Promise<number> {
  const proxies = [await startProxy(grid.url), await startProxy(grid.url)];
  try {
    const agents = await Promise.all(proxies.map(({ url }, n) => grid.startAgent(`machine-${n}`, { url })));
    try {
      await using ours = startOnGrid(grid);
      await ours.step('workers', 2);
      const before = proxies.map(({ received }) => received);
      if ((await ours.step('argument', ARGUMENT_BYTES)) < 2) throw new Error('only one machine ran the calls');
      return Math.max(...proxies.map(({ received }, n) => received - (before[n] ?? 0))) / ARGUMENT_BYTES;
    } finally {
      for (const agent of agents) await agent.stop();
    }
  } finally {
    for (const proxy of proxies) await proxy.close();
  }
}

async function measureGrid(sizes: Sizes, note: BenchmarkOptions['note']) {
  const grid = await startGrid();
  try {
    const agent = await grid.startAgent('machine-0', { slots: CORES, dedicated: true });
    await grid.client.put(`/api/builders/${agent.device}`, {});
    const onOneMachine = async () => {
      await using ours = startOnGrid(grid);
      note('building the environment, which is not measured');
      await ours.step('workers', CORES);
      note('calls on the grid');
      const calls = await measureCalls(ours, sizes);
      note('GridSearchCV');
      const search = await measureSearch(ours, sizes);
      note(`${sizes.streamed} calls`);
      return { calls, search, ...(await measureMemory(ours, grid, agent, sizes)) };
    };
    const measured = await onOneMachine();
    await agent.stop();
    note('a large argument');
    return { ...measured, copies: await argumentCopies(grid) };
  } finally {
    await grid.end();
  }
}

async function run(options: BenchmarkOptions): Promise<Findings> {
  const { quick, note } = options;
  const first = await firstCall.run(options);
  const sizes = quick ? QUICK : FULL;
  const { calls, search, early, late, copies } = await measureGrid(sizes, note);
  const figures: Record<string, number> = {
    ...first.figures,
    ...calls,
    ...search,
    mapCallsPerSecond: late.rate,
    coordinatorMegabytes: late.coordinator,
    agentMegabytes: late.agent,
  };
  const ratios: Record<string, number> = {
    ...first.ratios,
    searchSpeedToJoblib: search.joblibSearchSeconds / search.searchSeconds,
    argumentCopiesPerMachine: copies,
    coordinatorMemoryGrowth: late.coordinator / early.coordinator,
    agentMemoryGrowth: late.agent / early.agent,
  };
  const absent: Record<string, string> = {};
  for (const name of PEERS) {
    note(`calls on ${name}`);
    const title = name.replace(/^./, (letter) => letter.toUpperCase());
    try {
      await using peer = startPeer(name);
      const { callsPerSecond, roundTripMs } = await measureCalls(peer, sizes);
      Object.assign(figures, { [`${name}CallsPerSecond`]: callsPerSecond, [`${name}RoundTripMs`]: roundTripMs });
      ratios[`callsTo${title}`] = calls.callsPerSecond / callsPerSecond;
      ratios[`roundTripTo${title}`] = calls.roundTripMs / roundTripMs;
    } catch (error) {
      absent[name] = messageOf(error).split('\n').at(-1) ?? '';
    }
  }
  const allRounded = (values: Record<string, number>) =>
    Object.fromEntries(Object.entries(values).map(([name, value]) => [name, rounded(value)]));
  const targets = {
    ...first.targets,
    callsToDask: { atLeast: 2 },
    roundTripToDask: { atMost: 2 },
    searchSpeedToJoblib: { atLeast: 0.9 },
    argumentCopiesPerMachine: { atMost: 1.1 },
    coordinatorMemoryGrowth: { atMost: 1.25 },
    agentMemoryGrowth: { atMost: 1.25 },
  };
  return { figures: allRounded(figures), ratios: allRounded(ratios), targets, absent };
}

export const functions: Benchmark = {
  about:
    'Python calls against Dask, Ray, ProcessPoolExecutor and joblib: rate, round trip, GridSearchCV, a large argument, memory, first call',
  run,
};

import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { startProxy } from '#tests/support/proxy.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, rounded } from './benchmark.ts';
import { compareCalls } from './functions/calls.ts';
import { type Contender, CORES, startOnGrid, startPeer } from './functions/contender.ts';
import { firstCall } from './functions/first-call.ts';
import { usageOf } from './support/process-usage.ts';

const FULL = { searchSeconds: 60, streamed: 1_000_000 };
const QUICK = { searchSeconds: 4, streamed: 100_000 };
type Sizes = typeof FULL;

const ARGUMENT_BYTES = 50e6;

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

async function measureGrid(sizes: Sizes, options: BenchmarkOptions) {
  const { note } = options;
  const grid = await startGrid();
  try {
    const agent = await grid.startAgent('machine-0', { slots: CORES, dedicated: true });
    await grid.client.put(`/api/builders/${agent.device}`, {});
    const onOneMachine = async () => {
      const compared = await compareCalls(grid, options);
      await using ours = startOnGrid(grid);
      await ours.step('workers', CORES);
      note('GridSearchCV');
      const search = await measureSearch(ours, sizes);
      note(`${sizes.streamed} calls`);
      return { compared, search, ...(await measureMemory(ours, grid, agent, sizes)) };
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
  const first = await firstCall.run(options);
  const sizes = options.quick ? QUICK : FULL;
  const { compared, search, early, late, copies } = await measureGrid(sizes, options);
  const figures: Record<string, number> = {
    ...first.figures,
    ...compared.figures,
    ...search,
    mapCallsPerSecond: late.rate,
    coordinatorMegabytes: late.coordinator,
    agentMegabytes: late.agent,
  };
  const ratios: Record<string, number> = {
    ...first.ratios,
    ...compared.ratios,
    searchSpeedToJoblib: search.joblibSearchSeconds / search.searchSeconds,
    argumentCopiesPerMachine: copies,
    coordinatorMemoryGrowth: late.coordinator / early.coordinator,
    agentMemoryGrowth: late.agent / early.agent,
  };
  const allRounded = (values: Record<string, number>) =>
    Object.fromEntries(Object.entries(values).map(([name, value]) => [name, rounded(value)]));
  const targets = {
    ...first.targets,
    ...compared.targets,
    searchSpeedToJoblib: { atLeast: 0.9 },
    argumentCopiesPerMachine: { atMost: 1.1 },
    coordinatorMemoryGrowth: { atMost: 1.25 },
    agentMemoryGrowth: { atMost: 1.25 },
  };
  return { figures: allRounded(figures), ratios: allRounded(ratios), targets, absent: compared.absent };
}

export const functions: Benchmark = {
  about:
    'Python calls against Dask, Ray, ProcessPoolExecutor and joblib: rate, round trip, GridSearchCV, a large argument, memory, first call',
  run,
};

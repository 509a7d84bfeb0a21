import path from 'node:path';

import { connect, type Deployment } from '#sdk/index.ts';
import { writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, median, rounded } from './benchmark.ts';
import { measureSideBySide } from './deployments/side-by-side.ts';
import { measureWatchers } from './deployments/watchers.ts';
import { databaseOf, openCommitRate } from './support/commit-rate.ts';
import { usageOf } from './support/process-usage.ts';

const FULL = { rounds: 3, seconds: 2, roundTrips: 1_000, changes: 200, kills: 5, entities: 100_000 };
const QUICK = { rounds: 1, seconds: 1, roundTrips: 100, changes: 30, kills: 1, entities: 10_000 };
type Sizes = typeof FULL;

const CALLERS = 500;
const WORKER = { environment: false, limits: { memoryMiB: 512 } } as const;

const MODULES = {
  'counter.mjs': `
    import { ask, defineActor, protocol } from 'corpgrid/actors';
    export const counter = defineActor({
      protocol: protocol('counter', { add: ask() }),
      start(context, entity) {
        let total = entity.state ?? 0;
        return { add: async (n) => (await entity.save((total += n)), total) };
      },
    });`,
};

/** Preloaded into the coordinator. Its resident memory follows the collector's schedule more than what it holds. */
const HEAP_PROBE = `
  import { setFlagsFromString } from 'node:v8';
  import { runInNewContext } from 'node:vm';
  process.on('SIGUSR2', () => {
    setFlagsFromString('--expose-gc');
    for (const collect of Array(2).fill(runInNewContext('gc'))) collect();
    const { heapUsed, external } = process.memoryUsage();
    console.error('live bytes:', String(heapUsed + external));
  });`;

const add = async (counters: Deployment, id: string): Promise<number> => (await counters.call('counter', id, 'add', 1)) as number;

async function elapsedMs(run: () => Promise<unknown>): Promise<number> {
  const started = performance.now();
  await run();
  return performance.now() - started;
}

/** Each caller waits for its reply before it calls again. */
async function callWhile(callers: number, goesOn: (calls: number) => boolean, call: (n: number) => Promise<unknown>): Promise<number> {
  let calls = 0;
  await Promise.all(
    Array.from({ length: callers }, async () => {
      while (goesOn(calls)) await call(calls++);
    }),
  );
  return calls;
}

async function measureRates(grid: Grid, counters: Deployment, { rounds, seconds }: Sizes) {
  let made = 0;
  async function rate(callers: number, call: () => Promise<unknown>): Promise<number> {
    const started = performance.now();
    const calls = await callWhile(callers, () => performance.now() - started < seconds * 1_000, call);
    made += calls;
    return calls / ((performance.now() - started) / 1_000);
  }
  const bare = await openCommitRate(await databaseOf(grid), 1);
  const ours: number[] = [];
  const commits: number[] = [];
  try {
    await rate(CALLERS, () => add(counters, 'busy'));
    for (let round = 0; round < rounds; round++) {
      commits.push(await bare.measure(1, seconds));
      ours.push(await rate(CALLERS, () => add(counters, 'busy')));
    }
  } finally {
    await bare.close();
  }
  const total = await add(counters, 'busy');
  if (total !== made + 1) throw new Error(`the entity has counted ${total} of ${made + 1} calls`);
  return { callsPerSecond: median(ours), bareCommitsPerSecond: median(commits) };
}

async function memoryOf({ coordinator }: Grid): Promise<{ live: number; resident: number }> {
  const from = coordinator.output().length;
  const reported = (): string | undefined => /live bytes: (\d+)\n/.exec(coordinator.output().slice(from))?.[1];
  process.kill(coordinator.pid, 'SIGUSR2');
  await waitUntil('the coordinator has reported its heap', () => reported() !== undefined);
  return { live: Number(reported()) / 1e6, resident: usageOf([coordinator.pid]).megabytes };
}

async function measureIdleEntities(grid: Grid, counters: Deployment, { entities }: Sizes) {
  const before = await memoryOf(grid);
  const known = (await counters.status()).entities;
  await callWhile(
    256,
    (calls) => calls < entities,
    (n) => add(counters, `idle-${n}`),
  );
  const after = await memoryOf(grid);
  return {
    idleEntities: (await counters.status()).entities - known,
    idleEntitiesMegabytes: after.live - before.live,
    idleEntitiesResidentMegabytes: after.resident - before.resident,
  };
}

/** The longest time from `kill -9` of an entity's agent to its next reply. The other agent has to start a worker first. */
async function measureRecovery(grid: Grid, counters: Deployment, { kills }: Sizes): Promise<number> {
  const times = [];
  let total = await add(counters, 'moving');
  for (let n = 1; n <= kills; n++) {
    const holder = grid.agents.at(-1);
    const { device } = await grid.startAgent(`machine-${n}`, { slots: 2 });
    await waitUntil('the next agent is connected', async () => (await grid.client.cluster()).ledgers.some((one) => one.device === device));
    total = await add(counters, 'moving');
    if ((await counters.entity('counter', 'moving')).device !== holder?.device) throw new Error('the entity has left its machine');
    times.push(await elapsedMs(() => holder.kill().then(() => add(counters, 'moving'))));
  }
  if ((await add(counters, 'moving')) !== total + 2) throw new Error('the entity has lost its state');
  return Math.max(...times);
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const sizes = quick ? QUICK : FULL;
  const grid = await startGrid({ environment: { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(HEAP_PROBE)}` } });
  try {
    await grid.startAgent('machine-0', { slots: 2, dedicated: true });
    const client = await connect({ url: grid.url, key: grid.adminKey });
    const cwd = path.join(grid.folder, 'project');
    writeTree(cwd, MODULES);
    const counters = await client.deploy({ module: 'counter.mjs', name: 'counters', cwd, maxParallel: 1, ...WORKER });
    note('concurrent calls of one entity');
    const rates = await measureRates(grid, counters, sizes);
    note('watchers of one entity');
    const watched = await measureWatchers(counters, sizes.changes);
    note('side by side with Restate, Rivet and workerd');
    const compared = await measureSideBySide(grid, sizes);
    note(`${sizes.entities} entities`);
    const memory = await measureIdleEntities(grid, counters, sizes);
    note('killing agents');
    const figures = { ...rates, ...watched, ...compared, ...memory, recoveryMs: await measureRecovery(grid, counters, sizes) };
    return {
      figures: Object.fromEntries(Object.entries(figures).map(([name, value]) => [name, rounded(value)])),
      ratios: {
        callsToBareCommits: rounded(rates.callsPerSecond / rates.bareCommitsPerSecond),
        httpCallToRestate: rounded(compared.httpCallMs / compared.restateCallMs),
        sdkCallToRivet: rounded(compared.sdkCallMs / compared.rivetCallMs),
        httpRateToRestate: rounded(compared.httpCallsPerSecond / compared.restateCallsPerSecond),
      },
      targets: {
        callsToBareCommits: { atLeast: 1 },
        httpCallToRestate: { atMost: 1 },
        sdkCallToRivet: { atMost: 2 },
        httpRateToRestate: { atLeast: 1 },
        flushesPerCall: { atMost: 1.2 },
        watchDelayMs: { atMost: 50 },
        recoveryMs: { atMost: 3_000 },
        idleEntitiesMegabytes: { atMost: 20 },
      },
      absent: {},
    };
  } finally {
    await grid.end();
  }
}

export const deployments: Benchmark = {
  about:
    'calls of deployed entities against Restate, Rivet, workerd and one-row commits; the delay of watchers; the recovery from a killed agent; the memory of idle entities',
  run,
};

import path from 'node:path';

import type { Grid } from '#tests/support/grid.ts';

import { type BenchmarkOptions, type Findings, median, rounded } from '../benchmark.ts';
import { untilLoaded } from '../failover-stream/failover-stream-fleet.ts';
import { writeRandomModel } from '../inference/random-model.ts';
import { enginesBelow, slowDown } from './engine-processes.ts';
import { CONTEXT, generate, type Server } from './generate.ts';

const MODEL = 'unequal';
const SLOWDOWNS = [10, 3, 1];
const SEQUENCES = 2;
const TOKENS = 16;

async function times(server: Server, requests: number): Promise<number[]> {
  const all: number[] = [];
  for (let n = 0; n < requests; n++) {
    const startedAt = performance.now();
    await generate(server, MODEL, TOKENS);
    all.push(performance.now() - startedAt);
  }
  return all;
}

/** With two clients per slot. Several replicas are measured only while all are busy, and after a third of `ms`, because slow replies come late. */
async function tokensPerSecond(server: Server, replicas: number, ms: number): Promise<number> {
  const startedAt = performance.now();
  const ends: number[] = [];
  async function client(): Promise<void> {
    while (performance.now() - startedAt < ms) {
      await generate(server, MODEL, TOKENS);
      ends.push(performance.now() - startedAt);
    }
  }
  await Promise.all(Array.from({ length: 2 * SEQUENCES * replicas }, client));
  // One replica is busy until its last reply.
  if (replicas === 1) return (1_000 * TOKENS * ends.length) / Math.max(...ends);
  return (1_000 * TOKENS * ends.filter((end) => end >= ms / 3 && end < ms).length) / (ms - ms / 3);
}

/** Three replicas with the speeds 1/10, 1/3 and 1. For the baselines, each is the only one that some tenant may use. */
export async function speeds(grid: Grid, { quick, note }: BenchmarkOptions): Promise<Findings> {
  const file = path.join(grid.folder, `${MODEL}.gguf`);
  writeRandomModel(file, { wordsOnly: true, layers: quick ? 1 : 6 });
  async function serverOf(tenant: string): Promise<Server> {
    const { key } = (await grid.client.post('/api/keys', { name: tenant, tenant })) as { key: string };
    return { url: grid.url, key };
  }
  const all = await serverOf('all');
  const replicas = await Promise.all(
    SLOWDOWNS.map(async (slowdown) => {
      const name = `slowdown-${slowdown}`;
      const agent = await grid.startAgent(name, {
        slots: 0,
        models: [file],
        contextSize: CONTEXT,
        sequences: SEQUENCES,
        threads: 1,
        dedicated: true,
      });
      const alone = await serverOf(name);
      await grid.client.createPool({ name, tenants: [name, 'all'] });
      await grid.client.changeDevice(agent.device, { pools: [name] });
      await untilLoaded(grid, agent.device, MODEL);
      return { slowdown, alone, engine: enginesBelow(agent.pid)[0] };
    }),
  );
  await grid.client.configureModel(MODEL, { drafts: false });
  const restores = replicas.map(({ engine, slowdown }) => {
    if (engine === undefined) throw new Error('the process of a replica was not found');
    return slowDown(engine.pid, slowdown);
  });
  try {
    const pooled: number[] = [];
    const fastest: number[] = [];
    for (let round = 0; round < (quick ? 3 : 10); round++) {
      pooled.push(...(await times(all, 5)));
      for (const { alone } of replicas.slice(-1)) fastest.push(...(await times(alone, 5)));
    }
    let sum = 0;
    for (const { alone, slowdown } of replicas) {
      const own = await tokensPerSecond(alone, 1, quick ? 1_000 : 10_000);
      note(`at 1/${slowdown} of the speed: ${rounded(own)} tokens/s`);
      sum += own;
    }
    const together = await tokensPerSecond(all, replicas.length, quick ? 9_000 : 45_000);
    return {
      figures: {
        oneClientMs: rounded(median(pooled)),
        fastestAloneMs: rounded(median(fastest)),
        fullLoadTokensPerSecond: rounded(together),
        sumTokensPerSecond: rounded(sum),
      },
      ratios: { 'one client/fastest alone': rounded(median(pooled) / median(fastest)), 'full load/sum': rounded(together / sum) },
      targets: { 'one client/fastest alone': { atMost: 1.1 }, 'full load/sum': { atLeast: 0.9 } },
      absent: {},
    };
  } finally {
    for (const restore of restores) restore();
  }
}

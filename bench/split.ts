import { statSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import type { ModelFit } from '#contract/inference/model-fit.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { mustRun, untilServing } from '#tests/support/split-grid.ts';

import { type Benchmark, rounded, type Target } from './benchmark.ts';
import { untilLoaded } from './failover-stream/failover-stream-fleet.ts';
import { writeRandomModel } from './inference/random-model.ts';
import { compareSingleStage } from './inference/single-stage.ts';
import { trainedModel } from './inference/trained-model.ts';
import { type DelayProxy, startDelayProxy } from './split/delay-proxy.ts';
import { measureDownloads, measureMemory, measureRestart, measureTraffic } from './split/footprint.ts';
import { measureKills } from './split/kills.ts';
import { compareLogits, compareLogprobs } from './split/logits.ts';
import { measureOverlap, measureRelay, measureSpeed } from './split/speed.ts';
import { type Recorder, SPLIT, type SplitRig, USE, WHOLE } from './split/split-rig.ts';

const AGENT = { slots: 0, dedicated: true, threads: 1 };
const NAMES = ['a', 'b', 'c'];

/** `memory` is each agent's limit. In the full run it is less than the model's file. The quick model is too fast for the speed targets. */
const FULL = { layers: 36, memory: '300M', rounds: 15, longTokens: 128, overlapRounds: 3, kills: 50, hasTargets: true };
const QUICK = { layers: 12, memory: '250M', rounds: 3, longTokens: 16, overlapRounds: 1, kills: 2, hasTargets: false };
type Size = typeof FULL;

/** Splits the model over three agents that are each too small for it. */
async function startRig(grid: Grid, proxies: Map<string, DelayProxy>, modelPath: string, memory: string): Promise<SplitRig> {
  for (const name of NAMES) proxies.set(name, await startDelayProxy(grid.url));
  const startAgent = (name: string): Promise<AgentProcess> =>
    grid.startAgent(name, { ...AGENT, url: proxies.get(name)?.url ?? grid.url, more: ['--memory', memory] });
  await Promise.all([
    ...NAMES.map(startAgent),
    mustRun(grid, 'models', 'pull', '--no-trial', modelPath, '--name', SPLIT, '--context', String(USE.contextSize)),
  ]);
  await untilServing(grid, SPLIT, NAMES);
  const { counts } = (await grid.client.get(`/api/models/${SPLIT}/fit`)) as ModelFit;
  if (counts.none !== NAMES.length) throw new Error(`the model fits an agent with ${memory}`);
  const loaded = await mustRun(grid, 'models', 'load', SPLIT, '--split', String(NAMES.length), '--json');
  const { stages, sequences } = (JSON.parse(loaded) as ModelReport).replicas.find(({ state }) => state === 'ready') ?? {};
  if (stages === undefined || sequences !== USE.sequences)
    throw new Error(`the model is not split with ${USE.sequences} sequences: ${loaded}`);
  return { grid, modelPath, stages, startAgent, proxyOf: (name) => proxies.get(name) as DelayProxy };
}

async function measureGrid(modelPath: string, size: Size, record: Recorder): Promise<void> {
  const grid = await startGrid();
  const proxies = new Map<string, DelayProxy>();
  try {
    const rig = await startRig(grid, proxies, modelPath, size.memory);
    record.note(`  layers per stage: ${rig.stages.map(({ from, to }) => to - from).join(', ')}`);
    measureDownloads(rig, record, size.hasTargets);
    // Without a disk for models, this agent gets no stages.
    const whole = await grid.startAgent(WHOLE, { ...AGENT, ...USE, models: [modelPath], more: ['--models-disk', '0'] });
    await untilLoaded(grid, whole.device, WHOLE);
    // The figures are those of one token's way around the stages.
    for (const model of [SPLIT, WHOLE]) await grid.client.put(`/api/models/${model}/settings`, { drafts: false });
    await measureTraffic(rig, record);
    await compareLogprobs(rig, record);
    await measureRelay(rig, record, size.longTokens);
    await measureSpeed(rig, record, size);
    await measureOverlap(rig, record, size.overlapRounds);
    await measureMemory(rig, record);
    await grid.client.post(`/api/models/${SPLIT}/unload`, {});
    await Promise.all(grid.agents.map((agent) => agent.stop()));
    await compareLogits(rig, record);
    await measureRestart(rig, record);
    await grid.client.post(`/api/models/${SPLIT}/unload`, {});
    await measureKills(rig, record, size.kills);
  } finally {
    await grid.end().finally(() => proxies.forEach((proxy) => proxy.close()));
  }
}

async function measureSingleStage(folder: string, program: string, { rounds, hasTargets }: Size, record: Recorder): Promise<void> {
  const { ratio } = await compareSingleStage(await trainedModel(folder), program, { rounds, tokens: 32 });
  record.ratio('one stage / llama-server', ratio, hasTargets ? { atLeast: 0.97 } : undefined);
}

export const split: Benchmark = {
  about: 'a model split over three agents, against the same model on one: logits, speed, traffic, downloads, memory and kills',
  async run({ quick, note }) {
    const size = quick ? QUICK : FULL;
    const figures: Record<string, number> = {};
    const ratios: Record<string, number> = {};
    const targets: Record<string, Target> = {};
    const startedAt = performance.now();
    const recorderOf = (values: Record<string, number>) => (name: string, value: number, target?: Target) => {
      values[name] = rounded(value);
      if (target !== undefined) targets[name] = target;
      note(`${name}: ${values[name]} (after ${Math.round((performance.now() - startedAt) / 1_000)} s)`);
    };
    const record: Recorder = { figure: recorderOf(figures), ratio: recorderOf(ratios), note };
    const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-split-'));
    try {
      const modelPath = path.join(folder, `${WHOLE}.gguf`);
      writeRandomModel(modelPath, { layers: size.layers, wordsOnly: true });
      record.figure('model file MB', statSync(modelPath).size / 1e6);
      if (LLAMA_SERVER !== undefined) await measureSingleStage(folder, LLAMA_SERVER, size, record);
      await measureGrid(modelPath, size, record);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
    return { figures, ratios, targets, absent: LLAMA_SERVER === undefined ? { 'llama-server': 'set CORPGRID_LLAMA_SERVER' } : {} };
  },
};

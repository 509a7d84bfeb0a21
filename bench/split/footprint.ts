import { readModelFrame, readSliceFacts } from '#agent/inference/gguf-header.ts';
import { FIRST_WORD, WIDTH } from '#bench/inference/random-model.ts';
import { usageOf } from '#bench/support/process-usage.ts';
import { sliceMemoryParts } from '#contract/gguf/slice-memory.ts';
import { childrenOf } from '#tests/support/process-list.ts';
import { agentOf, enginePidOf, mustRun, streamFrom, untilServing } from '#tests/support/split-grid.ts';

import { type Recorder, SPLIT, type SplitRig, USE } from './split-rig.ts';

/** What a stage costs its machine: downloads, traffic and memory. Each figure is that of the worst machine. */

const TRAFFIC_TOKENS = 64;

/** Compares all bytes that an agent has downloaded with its tensors in the original file. */
export function measureDownloads(rig: SplitRig, record: Recorder, hasTargets: boolean): void {
  const { tensors } = readModelFrame(rig.modelPath);
  const ratios = rig.stages.map((stage) => {
    const own = tensors.filter(({ name }) => {
      const layer = /^blk\.(\d+)\./.exec(name)?.[1];
      return layer === undefined ? stage === rig.stages.at(-1) : Number(layer) >= stage.from && Number(layer) < stage.to;
    });
    return rig.proxyOf(stage.name).bytes.downloaded / own.reduce((sum, { size }) => sum + size, 0);
  });
  if (Math.min(...ratios) < 1) throw new Error('a download has bypassed its proxy');
  // The head also downloads the tokenizer, which is 1% of its share of the small model.
  record.ratio('download / own tensors', Math.max(...ratios), hasTargets ? { atMost: 1.01 } : undefined);
}

/** Counts both directions of the links before the head, which are the legs of all hops, with acknowledgements and heartbeats. */
export async function measureTraffic(rig: SplitRig, record: Recorder): Promise<void> {
  const counters = (): number[] =>
    rig.stages.slice(0, -1).flatMap(({ name }) => [rig.proxyOf(name).bytes.sent, rig.proxyOf(name).bytes.received]);
  async function bytesFor(tokens: number): Promise<number[]> {
    const before = counters();
    await streamFrom(rig.grid, SPLIT, tokens, { fields: { deterministic: true } });
    return counters().map((bytes, leg) => bytes - (before[leg] ?? 0));
  }
  // A deterministic completion reuses no prefix, so the prompt cancels out of the difference.
  const short = await bytesFor(1);
  const long = await bytesFor(1 + TRAFFIC_TOKENS);
  const perToken = long.map((bytes, leg) => (bytes - (short[leg] ?? 0)) / TRAFFIC_TOKENS);
  record.figure('bytes per token and hop beyond 4 x width', Math.max(...perToken) - 4 * WIDTH, { atMost: 128 });
}

/** Resident memory after a prompt that nearly fills the context. Pages that processes share count once for each. */
export async function measureMemory({ grid, modelPath, stages }: SplitRig, record: Recorder): Promise<void> {
  await streamFrom(grid, SPLIT, 2, { fields: { prompt: Array.from({ length: USE.contextSize - 16 }, (_, n) => FIRST_WORD + n) } });
  const facts = readSliceFacts(modelPath);
  const treeOf = (pid: number): number[] => [pid, ...childrenOf(pid).flatMap(treeOf)];
  const extras = stages.map((stage) => {
    const agent = agentOf(grid, stage);
    const { weights, cache } = sliceMemoryParts(facts, stage, USE);
    const extraOf = (pids: number[]): number => Math.round(usageOf(pids).megabytes - (weights + cache) / 1e6);
    return { stage: extraOf([enginePidOf(agent)]), machine: extraOf(treeOf(agent.pid)) };
  });
  record.note(`  MB beyond weights and cache, the head last: ${JSON.stringify(extras)}`);
  record.figure("MB beyond weights and cache: a stage's process", Math.max(...extras.map(({ stage }) => stage)), { atMost: 300 });
  record.figure('MB beyond weights and cache: with its agent', Math.max(...extras.map(({ machine }) => machine)), { atMost: 300 });
}

/** Starts the stopped agents, and loads the model again. */
export async function measureRestart(rig: SplitRig, record: Recorder): Promise<void> {
  const { grid, stages } = rig;
  const names = stages.map(({ name }) => name);
  const downloaded = (): number => names.reduce((sum, name) => sum + rig.proxyOf(name).bytes.downloaded, 0);
  const before = downloaded();
  await Promise.all(names.map((name) => rig.startAgent(name)));
  await untilServing(grid, SPLIT, names);
  await mustRun(grid, 'models', 'load', SPLIT, '--split', String(names.length));
  await streamFrom(grid, SPLIT, 2);
  record.figure('bytes downloaded after a restart of the agents', downloaded() - before, { atMost: 0 });
}

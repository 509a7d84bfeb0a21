import { median } from '#bench/benchmark.ts';
import { usageOf } from '#bench/support/process-usage.ts';
import { agentOf, streamFrom } from '#tests/support/split-grid.ts';

import { type Recorder, SPLIT, type SplitRig, WHOLE } from './split-rig.ts';

/** The share of the unsplit speed that one stream must reach, by the delay per hop in ms. They assume `MIN_TOKEN_MS`. */
const SPEED_TARGETS = new Map([
  [0, 0.95],
  [1, 0.9],
  [5, 0.72],
]);
const MIN_TOKEN_MS = 50;
const TOKENS = 16;
const STREAMS = 4;

/** The CPU time of the processes that pass the frames on. The stream also warms up their code for `measureSpeed`. */
export async function measureRelay({ grid, stages }: SplitRig, record: Recorder, tokens: number): Promise<void> {
  const groups = Object.entries({
    'the agents': stages.map((stage) => agentOf(grid, stage).pid),
    'the coordinator': [grid.coordinator.pid],
    'the proxies and the client': [process.pid],
  });
  const before = groups.map(([, pids]) => usageOf(pids).cpuSeconds);
  await streamFrom(grid, SPLIT, tokens);
  for (const [index, [name, pids]] of groups.entries())
    record.figure(`CPU ms per token of ${name}`, (1_000 * (usageOf(pids).cpuSeconds - (before[index] ?? 0))) / tokens);
}

/** Streams are short and alternate, because the machine's speed drifts. Each ratio is the median of the ratios of the rounds. */
export async function measureSpeed(rig: SplitRig, record: Recorder, { rounds, hasTargets }: { rounds: number; hasTargets: boolean }) {
  const { grid, stages } = rig;
  async function tokenMs(model: string, delayMs = 0): Promise<number> {
    for (const { name } of stages) rig.proxyOf(name).delayMs = delayMs;
    const { tokensPerSecond } = await streamFrom(grid, model, TOKENS);
    for (const { name } of stages) rig.proxyOf(name).delayMs = 0;
    return 1_000 / tokensPerSecond;
  }

  const samples: { delayMs: number; whole: number; split: number }[] = [];
  for (let round = 0; round < rounds; round++) {
    // The unsplit stream runs between the two with the tightest targets.
    const undelayed = await tokenMs(SPLIT);
    const whole = await tokenMs(WHOLE);
    for (const delayMs of SPEED_TARGETS.keys())
      samples.push({ delayMs, whole, split: delayMs === 0 ? undelayed : await tokenMs(SPLIT, delayMs) });
  }
  record.figure('unsplit ms per token', median(samples.map(({ whole }) => whole)), hasTargets ? { atLeast: MIN_TOKEN_MS } : undefined);
  for (const [delayMs, atLeast] of SPEED_TARGETS) {
    const own = samples.filter((sample) => sample.delayMs === delayMs);
    const ratios = own.map(({ whole, split }) => whole / split);
    record.ratio(`speed at ${delayMs} ms per hop / unsplit`, median(ratios), hasTargets ? { atLeast } : undefined);
    record.figure(`added ms per token at ${delayMs} ms per hop`, median(own.map(({ whole, split }) => split - whole)));
    record.note(`  the rounds range from ${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`);
  }
}

/** Shared batches speed up several streams on one machine too. The ratio to the unsplit model is what the overlap of the stages adds. */
export async function measureOverlap({ grid }: SplitRig, record: Recorder, rounds: number): Promise<void> {
  async function speedOf(model: string, streams: number): Promise<number> {
    const startedAt = performance.now();
    // A prompt of one token, so that only generation is timed.
    const one = (_: unknown, index: number) => streamFrom(grid, model, TOKENS, { fields: { prompt: [1_000 + index] } });
    const results = await Promise.all(Array.from({ length: streams }, one));
    return results.reduce((sum, { tokens }) => sum + tokens, 0) / (performance.now() - startedAt);
  }
  const samples: { one: number; split: number; whole: number }[] = [];
  for (let round = 0; round < rounds; round++)
    samples.push({ one: await speedOf(SPLIT, 1), split: await speedOf(SPLIT, STREAMS), whole: await speedOf(WHOLE, STREAMS) });
  record.ratio('four streams / one stream', median(samples.map(({ split, one }) => split / one)));
  record.ratio('four streams / four streams unsplit', median(samples.map(({ split, whole }) => split / whole)));
}

import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { type Benchmark, type BenchmarkOptions, type Findings, median, rounded, type Target } from './benchmark.ts';
import { type Completion, withValidText } from './inference/completions-client.ts';
import { type Contender, llamaServer, ourGrid, sameEngineServer, SEQUENCES } from './inference/contenders.ts';
import { embeddings } from './inference/embeddings.ts';
import { encoderCpu } from './inference/encoder-cpu.ts';
import { type TrainedModel, trainedModel } from './inference/trained-model.ts';

/** The minimum ratio of the grid's speed to llama-server's. */
const AT_LEAST = 0.95;
const ROUNDS = 7;

/** Concurrent completions of one size. With one token each, the speed is that of reading the prompt. */
interface Workload {
  readonly name: string;
  readonly streams: number;
  readonly promptTokens: number;
  readonly maxTokens: number;
  /** How often a round measures it, because a short measurement varies by more than the target allows. */
  readonly repeats: number;
}

const WORKLOADS: readonly Workload[] = [
  { name: 'Tokens1', streams: 1, promptTokens: 8, maxTokens: 96, repeats: 2 },
  { name: 'Tokens4', streams: 4, promptTokens: 8, maxTokens: 48, repeats: 1 },
  { name: 'Tokens8', streams: SEQUENCES, promptTokens: 8, maxTokens: 48, repeats: 1 },
  { name: 'Prompt', streams: 1, promptTokens: 256, maxTokens: 1, repeats: 2 },
];
const WARM_UP = { streams: SEQUENCES, promptTokens: 8, maxTokens: 8 };

export const inference: Benchmark = {
  about: 'tokens per second of a grid at 1, 4 and 8 streams, on prompts and for embeddings, beside llama-server',
  async run(options) {
    const { program, absent } = sameEngineServer();
    const text = await completions(program, options);
    const vectors = options.quick ? undefined : await embeddings(program, options);
    const cpu = options.quick ? undefined : await encoderCpu.run(options);
    return {
      figures: { ...text.figures, ...vectors?.figures, ...cpu?.figures },
      ratios: { ...text.ratios, ...vectors?.ratios, ...cpu?.ratios },
      targets: { ...text.targets, ...vectors?.targets, ...cpu?.targets },
      absent: { ...absent, ...cpu?.absent },
    };
  },
};

/**
 * Tokens per second of a trained model, from the requests to the end of their responses: through a real grid, and on llama-server. They
 * take turns to go first.
 *
 * @param program llama-server; undefined: only the grid is measured
 */
async function completions(program: string | undefined, { quick, note }: BenchmarkOptions): Promise<Omit<Findings, 'absent'>> {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(await mkdtemp(path.join(os.tmpdir(), 'corpgrid-inference-')), (made) => rm(made, { recursive: true }));
  const model = await trainedModel(folder);
  const started = (contender: Contender): Contender => stack.adopt(contender, () => contender.end());
  const contenders: [string, Contender][] = [['grid', started(await ourGrid(model.path))]];
  if (program !== undefined) contenders.push(['server', started(await llamaServer(model.path, program))]);
  for (const [, contender] of contenders) await withValidText(() => speedOf(contender, requestsOf(WARM_UP, model)));

  const samples: { readonly workload: string; readonly speeds: Record<string, number> }[] = [];
  for (let round = 0; round < (quick ? 1 : ROUNDS); round++) {
    for (const workload of WORKLOADS) {
      for (let repeat = 0; repeat < (quick ? 1 : workload.repeats); repeat++) {
        const order = (round + repeat) % 2 === 0 ? contenders : contenders.toReversed();
        const speeds = await withValidText(() => speedsOf(order, requestsOf(workload, model)));
        samples.push({ workload: workload.name, speeds });
        note(`round ${round + 1}, ${workload.name}: ${JSON.stringify(speeds)}`);
      }
    }
  }

  const figures: Record<string, number> = {};
  const ratios: Record<string, number> = {};
  const targets: Record<string, Target> = {};
  for (const { name } of WORKLOADS) {
    const own = samples.filter(({ workload }) => workload === name).map(({ speeds }) => speeds);
    for (const [who] of contenders) figures[`${who}${name}PerSecond`] = rounded(median(own.map((speeds) => speeds[who] ?? Number.NaN)));
    // Divide within each round, so that noise affects both sides.
    if (program !== undefined) ratios[`gridToServer${name}`] = rounded(median(own.map(({ grid = 0, server = 0 }) => grid / server)));
    targets[`gridToServer${name}`] = { atLeast: AT_LEAST };
  }
  return { figures, ratios, targets };
}

function requestsOf({ streams, promptTokens, maxTokens }: Omit<Workload, 'name' | 'repeats'>, model: TrainedModel): Completion[] {
  return Array.from({ length: streams }, () => ({ prompt: model.prompt(promptTokens), maxTokens, banned: model.endTokens }));
}

async function speedsOf(contenders: readonly [string, Contender][], requests: readonly Completion[]): Promise<Record<string, number>> {
  const speeds: Record<string, number> = {};
  for (const [name, contender] of contenders) speeds[name] = rounded(await speedOf(contender, requests));
  return speeds;
}

/** Tokens per second. @throws Error if a completion is shorter than requested */
async function speedOf(contender: Contender, requests: readonly Completion[]): Promise<number> {
  const from = performance.now();
  const running = requests.map(async (request) => {
    const generated = await contender.generate(request);
    if (generated !== request.maxTokens) throw new Error(`a completion had ${generated} tokens instead of ${request.maxTokens}`);
    return generated === 1 ? request.prompt.length : generated;
  });
  // After a failure, the other streams would slow the next measurement down.
  await Promise.allSettled(running);
  const counts = await Promise.all(running);
  return counts.reduce((sum, count) => sum + count) / ((performance.now() - from) / 1_000);
}

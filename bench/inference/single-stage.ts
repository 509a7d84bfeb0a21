import { readSliceFacts } from '#agent/inference/gguf-header.ts';
import { createStage } from '#agent/inference/stages/stage.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { median } from '#bench/benchmark.ts';
import { realHost } from '#runtime/host.ts';

import { MODEL, withValidText } from './completions-client.ts';
import { type Contender, CONTEXT, hostContender, llamaServer, SEQUENCES } from './contenders.ts';
import type { TrainedModel } from './trained-model.ts';

const PROMPT_TOKENS = 8;

export interface SingleStageResult {
  /** Tokens per second of one stream: the medians of the rounds. */
  readonly stage: number;
  readonly llamaServer: number;
  /** The median of the rounds' ratios. */
  readonly ratio: number;
}

/** Compares one stage that has all layers with llama-server, on one thread each and in alternating rounds. */
export async function compareSingleStage(
  model: TrainedModel,
  program: string,
  { rounds = 7, tokens = 64 } = {},
): Promise<SingleStageResult> {
  const stage = await singleStage(model.path);
  try {
    const server = await llamaServer(model.path, program);
    try {
      const speedOf = async (contender: Contender): Promise<number> => {
        const completion = { prompt: model.prompt(PROMPT_TOKENS), maxTokens: tokens, banned: model.endTokens };
        const from = performance.now();
        return (1000 * (await contender.generate(completion))) / (performance.now() - from);
      };
      const pairs: { ours: number; theirs: number }[] = [];
      for (let round = 0; round <= rounds; round++)
        pairs.push({ ours: await speedOf(stage), theirs: await withValidText(() => speedOf(server)) });
      // The first round warms both up.
      const timed = pairs.slice(1);
      return {
        stage: median(timed.map(({ ours }) => ours)),
        llamaServer: median(timed.map(({ theirs }) => theirs)),
        ratio: median(timed.map(({ ours, theirs }) => ours / theirs)),
      };
    } finally {
      await server.end();
    }
  } finally {
    await stage.end();
  }
}

async function singleStage(path: string): Promise<Contender> {
  const modelLayers = readSliceFacts(path).layout.layers.length;
  const { sandbox } = await findSandbox();
  const { model } = createStage({
    host: realHost(),
    slice: { path, layers: { from: 0, to: modelLayers }, modelLayers },
    sandbox,
    name: MODEL,
    contextSize: CONTEXT,
    sequences: SEQUENCES,
    threads: 1,
    log: { info() {}, warn() {} },
    onState() {},
    onFrame() {},
    onRouteFailure() {},
  });
  return hostContender(model);
}

import { globSync } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';

import type { SliceFile } from '#agent/inference/model-file.ts';
import { MAX_BATCH_ROWS } from '#contract/inference/stage-frame.ts';
import { streamFrom } from '#tests/support/split-grid.ts';

import { type Recorder, SPLIT, type SplitRig, WHOLE } from './split-rig.ts';

const PROMPT_TOKENS = MAX_BATCH_ROWS + 20;
const COMPLETION_TOKENS = 16;

/**
 * The API returns no logits. This process therefore computes them from the files that the agents have downloaded, and from the original
 * file. That blocks the proxies for seconds, so the agents must be stopped.
 */
export async function compareLogits({ grid, modelPath, stages }: SplitRig, record: Recorder): Promise<void> {
  const modelLayers = stages.at(-1)?.to ?? 0;
  const slices = stages.map(({ name, from, to }): SliceFile => {
    const [file, ...others] = globSync(path.join(grid.folder, name, 'models', '*.gguf'));
    if (file === undefined || others.length > 0) throw new Error(`the agent ${name} does not have exactly one slice`);
    return { path: file, layers: { from, to }, modelLayers };
  });
  // Imported here, because it loads libllama, which the other benchmarks do not need.
  const { countDifferingRows, logitsOf } = await import('#tests/support/gguf/slice-logits.ts');
  const whole = logitsOf([{ path: modelPath, layers: { from: 0, to: modelLayers }, modelLayers }], PROMPT_TOKENS);
  if (whole.some((bits) => !new Float32Array(bits.buffer).every(Number.isFinite)))
    throw new Error('the model has logits that are not finite');
  record.figure('rows of logits compared', whole.length);
  record.figure('rows of logits that differ in any bit', countDifferingRows(whole, logitsOf(slices, PROMPT_TOKENS)), { atMost: 0 });
}

/** Shows that the agents and their links change nothing either. */
export async function compareLogprobs({ grid }: SplitRig, record: Recorder): Promise<void> {
  async function logprobsOf(model: string): Promise<unknown[]> {
    const { logprobs } = await streamFrom(grid, model, COMPLETION_TOKENS, { fields: { logprobs: 5, deterministic: true } });
    const tops = logprobs.flatMap(({ top_logprobs: top }) => top ?? []);
    if (tops.length !== COMPLETION_TOKENS) throw new Error(`${model} returned the log probabilities of ${tops.length} tokens`);
    return tops;
  }
  const expected = await logprobsOf(WHOLE);
  const actual = await logprobsOf(SPLIT);
  const differing = expected.filter((top, token) => !isDeepStrictEqual(top, actual[token]));
  record.figure('tokens whose log probabilities differ', differing.length, { atMost: 0 });
}

import path from 'node:path';

import { expect, it } from 'vitest';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { writeSplitModel } from '#tests/support/gguf/split-models.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { sampling } from '../model-on-trial.ts';
import { resultOf, type Ring, startRing } from '../stage-ring.ts';
import { countsOf, FEW_LETTERS, PROMPT } from './drafting-engine.ts';

async function ringOf(write: (file: string) => void, cuts: readonly number[]): Promise<Ring> {
  const file = path.join(await temporaryFolder('split-drafts'), 'model.gguf');
  write(file);
  return startRing(file, cuts);
}

/** The first forced draft is always tried, whatever rows cost here. The model prefers other tokens for the words, and so rejects some. */
const request = (changes: Partial<SamplingOptions> = {}): GenerationRequest => ({
  prompt: PROMPT,
  grammar: 'root ::= ([abc] "abcabc the fox" [abc]{2})+',
  sampling: sampling({ maxTokens: 90, temperature: 2, logitBias: FEW_LETTERS, ...changes }),
});

it.each([
  { cache: 'a full KV cache', write: (file: string) => writeTinyLlama(file, { layers: 3 }), cuts: [1, 2] },
  { cache: 'a sliding window', write: (file: string) => writeSplitModel(file, 'gemma3'), cuts: [6] },
])('a split model with $cache sends a draft around its stages once, and gives the same tokens', async ({ write, cuts }) => {
  const ring = await ringOf(write, cuts);
  let frames = 0;
  ring.relay = (frame, to, deliver) => {
    if (to === 0) frames += 1;
    deliver(frame);
  };
  const counts = [];
  for (const asked of [request(), request({ logprobs: 1, seed: 2 })]) {
    const plain = await resultOf(ring.head.model, asked);
    frames = 0;
    const drafted = await resultOf(ring.head.model, asked, true);
    expect(drafted.ids).toEqual(plain.ids);
    counts.push(countsOf({ end: drafted.outcome }));
    // One more batch is for the likelihoods.
    expect(frames).toBe(drafted.ids.length - countsOf({ end: drafted.outcome }).accepted + 1);
  }
  expect(counts[0]?.accepted).toBeGreaterThan(0);
  expect(counts[0]?.accepted).toBeLessThan(counts[0]?.proposed ?? 0);
  expect(ring.failures).toEqual([]);
});

it('streams with drafts lose and repeat no token when frames are lost with their route', async () => {
  const ring = await ringOf((file) => writeTinyLlama(file, { layers: 3 }), [1, 2]);
  const requests = [request({ maxTokens: 200 }), request({ maxTokens: 8, seed: 2 })];
  const plain = await Promise.all(requests.map((asked) => resultOf(ring.head.model, asked)));
  let frames = 0;
  ring.relay = (frame, to, deliver) => (to === 1 && ++frames % 11 === 0 ? ring.reroute() : deliver(frame));
  const drafted = await Promise.all(requests.map((asked) => resultOf(ring.head.model, asked, true)));
  expect(drafted.map(({ ids }) => ids)).toEqual(plain.map(({ ids }) => ids));
  expect(drafted.map(({ outcome }) => countsOf({ end: outcome }).accepted)[0]).toBeGreaterThan(0);
});

import { expect } from 'vitest';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { spell } from '#tests/support/gguf/tiny-vocabulary.ts';

import { sampling } from '../model-on-trial.ts';
import { type Completed, type DraftingOptions, draftsOf, FEW_LETTERS, PROMPT } from './drafting-engine.ts';

/** Requests that are compared with and without drafts. */

export const ALWAYS: DraftingOptions = { change: (loaded) => draftsOf(5, loaded) };
export const RECITES: DraftingOptions = { write: (file) => writeTinyLlama(file, { recite: 'abcdefgh' }) };

export const request = (changes: Partial<SamplingOptions> = {}, more: Partial<GenerationRequest> = {}): GenerationRequest => ({
  prompt: PROMPT,
  sampling: sampling({ maxTokens: 60, temperature: 2, logitBias: FEW_LETTERS, ...changes }),
  ...more,
});
export const recital = (changes: Partial<SamplingOptions> = {}): GenerationRequest => ({ prompt: spell('a'), sampling: sampling(changes) });

export function expectSame(drafted: Completed, plain: Completed): void {
  const numbers = ({ logprobs, end }: Completed): number[] => [
    ...logprobs.flatMap(({ logprob, top }) => [logprob, ...top.map((other) => other.logprob)]),
    ...(('proof' in end ? end.proof?.likelihoods : undefined) ?? []),
  ];
  const { outcome, completionTokens } = plain.end;
  expect(drafted).toMatchObject({ ids: plain.ids, text: plain.text, end: { outcome, completionTokens } });
  expect(numbers(drafted)).toEqual(numbers(plain).map((value) => expect.closeTo(value, 1)));
}

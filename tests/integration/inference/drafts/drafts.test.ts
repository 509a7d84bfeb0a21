import { expect, it } from 'vitest';

import type { GenerationRequest } from '#contract/inference/generation.ts';

import { countsOf, draftingEngine } from './drafting-engine.ts';
import { ALWAYS, request, expectSame } from './drafted-requests.ts';

it('every way of sampling gives the same tokens with drafts as without', async () => {
  const { complete } = await draftingEngine(ALWAYS);
  const grammar = 'root ::= ([ab] [abc] "c"?)+';
  const requests: Record<string, GenerationRequest> = {
    greedy: request({ temperature: 0, frequencyPenalty: 1 }),
    sampled: request({}),
    filters: request({ topK: 2, topP: 0.95, minP: 0.01 }),
    penalties: request({ frequencyPenalty: 1.5, presencePenalty: 0.5 }),
    repetition: request({ logitBias: [], repetition: { penalty: 1.8, window: 3 } }, { grammar }),
    'log-probabilities': request({ logprobs: 2, frequencyPenalty: 1 }),
    'a grammar': request({}, { grammar }),
    'a grammar and log-probabilities': request({ logprobs: 1 }, { grammar }),
  };
  for (const [what, asked] of Object.entries(requests)) {
    const [plain, drafted] = [await complete(asked, false, true), await complete(asked, true, true)];
    expectSame(drafted, plain);
    const { proposed, accepted } = countsOf(drafted);
    expect([what, countsOf(plain).proposed, accepted > 0, accepted < proposed]).toEqual([what, 0, true, true]);
  }
});

it('a deterministic request has no drafts, and keeps its bits after requests that had', async () => {
  const { complete } = await draftingEngine(ALWAYS);
  const asked = request({ logprobs: 3 }, { deterministic: true });
  const before = await complete(asked, false, true);
  for (const seed of [1, 2, 3]) await complete(request({ seed }), true);
  expect(await complete(asked, true, true)).toEqual(before);
});

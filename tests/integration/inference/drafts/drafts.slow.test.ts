import type { Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import { ForcedText } from '#agent/inference/llama-cpp/drafts/forced-text.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { writeSplitModel } from '#tests/support/gguf/split-models.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { spell } from '#tests/support/gguf/tiny-vocabulary.ts';

import { sampling } from '../model-on-trial.ts';
import { type Completed, countsOf, draftingEngine, type DraftingOptions, draftsOf, FEW_LETTERS, PROMPT } from './drafting-engine.ts';

const ALWAYS: DraftingOptions = { change: (loaded) => draftsOf(5, loaded) };
const RECITES: DraftingOptions = { write: (file) => writeTinyLlama(file, { recite: 'abcdefgh' }) };

const request = (changes: Partial<SamplingOptions> = {}, more: Partial<GenerationRequest> = {}): GenerationRequest => ({
  prompt: PROMPT,
  sampling: sampling({ maxTokens: 60, temperature: 2, seedPerPosition: true, logitBias: FEW_LETTERS, ...changes }),
  ...more,
});
const recital = (changes: Partial<SamplingOptions> = {}): GenerationRequest => ({ prompt: spell('a'), sampling: sampling(changes) });

function expectSame(drafted: Completed, plain: Completed): void {
  const numbers = ({ logprobs, end }: Completed): number[] => [
    ...logprobs.flatMap(({ logprob, top }) => [logprob, ...top.map((other) => other.logprob)]),
    ...(('proof' in end ? end.proof?.likelihoods : undefined) ?? []),
  ];
  const { outcome, completionTokens } = plain.end;
  expect(drafted).toMatchObject({ ids: plain.ids, text: plain.text, end: { outcome, completionTokens } });
  expect(numbers(drafted)).toEqual(numbers(plain).map((value) => expect.closeTo(value, 1)));
}

it('every way of sampling gives the same tokens with drafts as without', async () => {
  const { complete } = await draftingEngine(ALWAYS);
  const grammar = 'root ::= ([ab] [abc] "c"?)+';
  const requests: Record<string, GenerationRequest> = {
    greedy: request({ temperature: 0, frequencyPenalty: 1 }),
    'a seed per position': request({ unsortedDraws: true }),
    'one seed': request({ seedPerPosition: false }),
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

it('a completion ends inside a draft at its stop string, its limit, its end token or the end of the context', async () => {
  const { complete } = await draftingEngine({ ...RECITES, ...ALWAYS, contextSize: 64 });
  const prompt = spell('abcdefghabcdefgha');
  const requests = [
    ...['cd', 'ef', 'gh'].map((stop) => recital({ stop: [stop] })),
    ...[3, 7, 8, 1_000].map((maxTokens) => recital({ maxTokens })),
    { ...recital(), grammar: 'root ::= "bcde"' },
  ];
  for (const asked of requests.map((each) => ({ ...each, prompt }))) {
    const drafted = await complete(asked, true, true);
    expectSame(drafted, await complete(asked, false, true));
    expect(countsOf(drafted).accepted).toBeGreaterThan(0);
    expect(countsOf(drafted).accepted).toBeLessThan(drafted.ids.length);
  }
});

it('a completion moves between engines with and without drafts at any token', async () => {
  const { complete } = await draftingEngine(ALWAYS);
  const asked = request({ maxTokens: 20, frequencyPenalty: 1 }, { grammar: 'root ::= ([abc] "abc")+' });
  const { ids } = await complete(asked, true);
  for (let at = 1; at < ids.length; at++) {
    const rest = await complete({ ...asked, resume: { tokens: ids.slice(0, at), textLength: at } }, at % 2 === 0);
    expect(rest.ids).toEqual(ids.slice(at));
  }
});

it('copied text takes a fraction of the batches, also for streams that share them', async () => {
  const { complete, seen } = await draftingEngine(RECITES);
  for (const streams of [1, 3]) {
    seen.batches = 0;
    const all = await Promise.all(Array.from({ length: streams }, (_, n) => complete(recital({ maxTokens: 200 - n }), true)));
    for (const [n, { text }] of all.entries()) expect(text).toBe('bcdefgha'.repeat(25).slice(0, 200 - n));
    expect(seen.batches).toBeLessThan(50);
    if (streams === 1) expect(all.map((each) => countsOf(each).accepted)).toEqual([200 - seen.batches]);
  }
});

it('text that the grammar forces is a draft', async () => {
  const { complete, seen } = await draftingEngine();
  const asked = { ...recital({ maxTokens: 100 }), grammar: 'root ::= "{ABCDEFGHIJKLM:" [01] ",NOPQRSTUVWXYZ:" [01] "}"' };
  const plain = await complete(asked, false);
  seen.batches = 0;
  expectSame(await complete(asked, true), plain);
  expect(seen.batches).toBeLessThan(plain.ids.length / 2);
});

it('forced text ends at the next choice, whatever tokens the completion has for it', async () => {
  const { loaded } = await draftingEngine();
  const forced = new ForcedText(loaded, loaded.grammar('root ::= "a the Größe" ("x" | "ü") " fox" [0-9]'));
  function after(tokens: readonly number[]): string {
    for (const token of tokens) forced.push(token as Token);
    return Buffer.concat(forced.predict().map(loaded.bytesOf)).toString();
  }
  expect(after([])).toBe('a the Größe');
  expect(after(spell('a').concat(spell(' '), spell('t')))).toBe('he Größe');
  expect(after(spell('he Größe'))).toBe('');
  expect(after(spell('ü'))).toBe(' fox');
  expect(after(spell(' fox'))).toBe('');
});

it('a deterministic request has no drafts, and keeps its bits after requests that had', async () => {
  const { complete } = await draftingEngine(ALWAYS);
  const asked = request({ logprobs: 3 }, { deterministic: true });
  const before = await complete(asked, false, true);
  for (const seed of [1, 2, 3]) await complete(request({ seed }), true);
  expect(await complete(asked, true, true)).toEqual(before);
});

it('a sliding window takes rejected tokens back without reading anything again', async () => {
  const { complete, seen } = await draftingEngine({ ...ALWAYS, write: (file) => writeSplitModel(file, 'gemma3'), contextSize: 2_048 });
  // The window's cache has 768 cells, so the completion overwrites its oldest ones.
  const prompt = Array.from({ length: 72 }, () => PROMPT).flat();
  const asked = request({ maxTokens: 120 }, { prompt });
  const drafted = await complete(asked, true);
  const piecesOfPrompt = 3;
  expect(seen.batches).toBe(piecesOfPrompt - 1 + 120 - countsOf(drafted).accepted);
  expect(countsOf(drafted).accepted).toBeGreaterThan(0);
  expectSame(drafted, await complete(asked, false));
});

it('a model with recurrent layers does without drafts', async () => {
  const { complete } = await draftingEngine({ ...ALWAYS, write: (file) => writeSplitModel(file, 'qwen35') });
  const completed = await complete(request({ maxTokens: 12 }), true);
  expect([completed.ids.length, countsOf(completed).proposed]).toEqual([12, 0]);
});

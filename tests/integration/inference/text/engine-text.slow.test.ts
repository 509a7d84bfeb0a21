import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { InferenceHost } from '#agent/inference/inference-host.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import type { OfferedModel } from '#agent/models/offered-model.ts';
import { tryText } from '#agent/models/try-model.ts';
import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import { smallVocabulary, type VocabularyEntries, writeWithVocabulary } from '#tests/support/gguf/vocabularies.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial, sampling } from '../model-on-trial.ts';
import { compute, resultOf, startRing } from '../stage-ring.ts';

const PIECES = ['git', ' add', ' .', ' && cd', ' ..', ' && test', ' a', ' !=', ' b'];

async function modelFile(vocabulary: VocabularyEntries, recited = 0): Promise<string> {
  const file = path.join(await temporaryFolder('exact-text'), 'model.gguf');
  writeWithVocabulary(file, vocabulary, recited);
  return file;
}

async function whole(file: string): Promise<InferenceHost> {
  const { model } = await modelOnTrial(file);
  await model.load();
  return model;
}

const split = async (file: string): Promise<InferenceHost> => (await startRing(file, [1])).head.model;

function expectSameLikelihoods(found: readonly TokenLogprob[], expected: readonly TokenLogprob[]): void {
  const near = ({ token, bytes, logprob }: TokenLogprob['top'][number]) => ({ token, bytes, logprob: expect.closeTo(logprob, 4) });
  expect(found).toEqual(expected.map((one) => ({ ...near(one), top: one.top.map(near) })));
}

describe.each([
  ['whole', whole],
  ['split', split],
])('a %s model', (_kind, load) => {
  it('returns the exact text, wherever a completion is resumed', async () => {
    const model = await load(await modelFile(smallVocabulary('llama-bpe', PIECES), PIECES.length));
    for (const at of PIECES.keys()) {
      const resume = { tokens: [...PIECES.keys()].slice(0, at), textLength: PIECES.slice(0, at).join('').length };
      const { text } = await resultOf(model, { prompt: 'Go', sampling: sampling(), resume });
      expect(text).toBe(PIECES.slice(at).join(''));
    }
  });

  it('reports the log-probabilities of the full distribution', async () => {
    const model = await load(await modelFile(smallVocabulary('qwen2')));
    const { ids, logprobs } = await resultOf(model, { prompt: [70], sampling: sampling({ logprobs: 4, temperature: 2, maxTokens: 12 }) });
    const { values } = await compute(model, {
      kind: 'score-prompt',
      prompt: [70, ...ids],
      controlTokens: false,
      alternatives: 4,
      withEnd: true,
    });
    const [, ...scored] = values.flatMap(({ likelihoods = [] }) => likelihoods);
    expect(scored.pop()?.token).toBe(smallVocabulary('qwen2')['eos_token_id']);
    const roughly = (list: readonly TokenLogprob[]) => list.map(({ logprob }) => expect.closeTo(logprob, 1));
    expect(scored.map(({ logprob }) => logprob)).toEqual(roughly(logprobs));
  });

  it('draws the same tokens with and without log-probabilities, and an audit confirms them', async () => {
    const model = await load(await modelFile(smallVocabulary('qwen2')));
    for (const grammar of [undefined, 'root ::= ([a-m] [0-9]){20}']) {
      const drawn = sampling({ temperature: 1, maxTokens: 16 });
      const request = { prompt: 'Go', grammar, sampling: { ...drawn, logprobs: 2 } };
      const { ids, logprobs, outcome } = await resultOf(model, request, true);
      expect(ids).toEqual((await resultOf(model, { ...request, sampling: drawn })).ids);
      expect(logprobs.map(({ token }) => token)).toEqual(ids);
      const end = outcome.outcome === 'stop' ? 'stop' : 'length';
      const { values } = await compute(model, { kind: 'audit', textFrom: 0, request, tokens: ids, outcome: end });
      expect(values.flatMap(({ gaps = [] }) => gaps)).toEqual([...ids, end].map(() => expect.closeTo(0, 2)));
    }
  });
});

it('the samplers of a whole and of a split model report the same log-probabilities', async () => {
  const file = await modelFile(smallVocabulary('qwen2'));
  const one = await whole(file);
  const other = await split(file);
  const cases: Partial<GenerationRequest>[] = [
    { sampling: sampling({ logprobs: 20 }) },
    { sampling: sampling({ logprobs: 0, logitBias: [{ token: 100, bias: 100 }] }) },
    { sampling: sampling({ logprobs: 3, repetition: { penalty: 1.5, window: 16 }, frequencyPenalty: 0.5 }) },
    { sampling: sampling({ logprobs: 5 }), grammar: 'root ::= ([a-m] [0-9]){20}' },
  ];
  for (const fields of cases) {
    const request = { prompt: 'Go', sampling: sampling(), deterministic: true, ...fields };
    const expected = await resultOf(one, request);
    expect(expected.logprobs.length).toBeGreaterThan(5);
    expectSameLikelihoods((await resultOf(other, request)).logprobs, expected.logprobs);
  }
});

it('the trial reports a tokenizer that changes code', async () => {
  async function answerOf(vocabulary: VocabularyEntries) {
    const file = await modelFile(vocabulary);
    const [answer] = await tryText(await whole(file), { file: await inspectModelFile(file) } as OfferedModel, undefined);
    return answer;
  }
  const sound = smallVocabulary('llama-bpe');
  expect(await answerOf(sound)).toEqual({ check: 'answer', works: true });
  expect(await answerOf(smallVocabulary('llama'))).toEqual({ check: 'answer', works: true });
  const withoutTab = { ...sound, tokens: sound.tokens.map((piece) => (piece === 'ĉ' ? 'tab' : piece)) };
  expect(await answerOf(withoutTab)).toMatchObject({ works: true, detail: expect.stringContaining('its tokenizer changes code') });
});

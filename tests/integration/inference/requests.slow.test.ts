import { randomUUID } from 'node:crypto';

import { describe, expect, it } from 'vitest';

import type { InferenceHost } from '#agent/inference/inference-host.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import { END_TOKEN, FIRST_BYTE_TOKEN, spell } from '#tests/support/gguf/tiny-vocabulary.ts';
import { jsonSchemaGrammar } from '#tests/support/json-schema-grammar.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';

interface Answer {
  readonly ids: number[];
  readonly text: string;
  readonly logprobs: TokenLogprob[];
  readonly end: GenerationOutcome;
}

function answer(model: InferenceHost, request: Partial<GenerationRequest>): Promise<Answer> {
  const ids: number[] = [];
  const logprobs: TokenLogprob[] = [];
  let text = '';
  return new Promise((resolve) => {
    const prompt = request.messages === undefined ? { prompt: 'Once upon a time there was a lighthouse' } : {};
    const handle = model.generate(
      { generation: randomUUID(), request: { ...prompt, sampling: sampling(), ...request } },
      {
        tokens(_from, more, shown, likelihoods = []) {
          ids.push(...more);
          logprobs.push(...likelihoods);
          text += shown;
          handle.credit(more.length);
        },
        ended: (end) => resolve({ ids, text, logprobs, end }),
      },
    );
  });
}

/** The temperature is high enough that the completion does not end early and differs with each seed. */
const HOT = sampling({ temperature: 1.3, maxTokens: 24, seed: 5 });

describe('request options of the engine', () => {
  it('resumes elsewhere with the same tokens, because each position has its own seed', async () => {
    const { model } = await modelOnTrial({}, { sequences: 1 });
    await model.load();
    const whole = await answer(model, { sampling: HOT, deterministic: true });
    expect(whole.ids.length).toBeGreaterThan(8);
    const before = whole.ids.slice(0, 7);
    const rest = await answer(model, { sampling: HOT, deterministic: true, resume: { tokens: before, textLength: 3 } });
    expect([...before, ...rest.ids]).toEqual(whole.ids);
    expect(whole.text.slice(0, 3) + rest.text).toBe(whole.text);
    expect(rest.end).toMatchObject({ outcome: whole.end.outcome, completionTokens: whole.ids.length });
  });

  it('gives the same bytes beside other completions as alone, and blocks none of them', async () => {
    const { model } = await modelOnTrial({}, { sequences: 4, contextSize: 512 });
    await model.load();
    const wanted = { sampling: { ...HOT, logprobs: 2 }, deterministic: true };
    const alone = await answer(model, wanted);
    const enough = new AbortController();
    const stories: string[] = [];
    const company = [1, 2, 3].map(async (seed) => {
      while (!enough.signal.aborted)
        stories.push((await answer(model, { prompt: `Story ${seed}`, sampling: { ...HOT, seed, maxTokens: 100 } })).text);
    });
    // Until the others have progressed too, which shows that it blocks none of them.
    for (let times = 0; times < 3 || stories.length < 3; times++)
      expect(await answer(model, wanted)).toEqual({ ...alone, end: expect.anything() });
    enough.abort();
    await Promise.all(company);
  });

  it('computes a shared prompt prefix once', async () => {
    const { model } = await modelOnTrial({}, { sequences: 2 });
    await model.load();
    const first = await answer(model, { sampling: sampling({ maxTokens: 1 }) });
    const again = await answer(model, { sampling: sampling({ maxTokens: 1 }) });
    expect(first.end).toMatchObject({ cachedTokens: 0 });
    expect(again.end).toMatchObject({ cachedTokens: again.end.promptTokens - 1 });
    expect(again.ids).toEqual(first.ids);
  });

  it('constrains the completion to a grammar, also after tokens of another device', async () => {
    const { model } = await modelOnTrial();
    await model.load();
    const grammar = 'root ::= "{\\"n\\": " [0-9] [0-9] [0-9] "}"';
    const whole = await answer(model, { sampling: { ...HOT, maxTokens: 60 }, grammar });
    expect(JSON.parse(whole.text)).toEqual({ n: expect.any(Number) });
    expect(whole.end.outcome).toBe('stop');
    const before = whole.ids.slice(0, 3);
    const rest = await answer(model, { sampling: { ...HOT, seed: 99, maxTokens: 60 }, grammar, resume: { tokens: before, textLength: 0 } });
    expect(JSON.parse(rest.text)).toEqual({ n: expect.any(Number) });
    expect(await answer(model, { grammar: 'root ::= (' })).toMatchObject({ end: { outcome: 'failed', code: 'GRAMMAR', retryable: false } });
  });

  it('reads byte tokens in a string as its grammar does, for maxLength and for Hangul', async () => {
    const { model } = await modelOnTrial();
    await model.load();
    const grammar = jsonSchemaGrammar({ type: 'string', maxLength: 1 });
    const behind = (...bytes: number[]): Promise<Answer> => {
      const tokens = [0x22, ...bytes].map((byte) => FIRST_BYTE_TOKEN + byte);
      return answer(model, { sampling: HOT, grammar, resume: { tokens, textLength: 0 } });
    };
    for (const character of ['é', '한', '😀', '\u{10FFFF}'])
      expect.soft((await behind(...Buffer.from(character))).text).toBe(`"${character}"`);
    // Overlong encodings.
    expect.soft((await behind(0xe0, 0x83, 0xa9)).text).toBe('"é"');
    expect.soft((await behind(0xf0, 0x8d, 0x95, 0x9c)).text).toBe('"한"');
    // A surrogate, two beyond Unicode, and the beginning of a quotation mark in three bytes.
    for (const bytes of [[0xed, 0xa0], [0xf4, 0x90], [0xf8], [0xe0, 0x80]])
      expect.soft((await behind(...bytes)).end.outcome).toBe('failed');
  });

  it('reports the log probability of each token and of the top alternatives', async () => {
    const { model } = await modelOnTrial();
    await model.load();
    const greedy = await answer(model, { sampling: sampling({ maxTokens: 5, logprobs: 3 }) });
    expect(greedy.logprobs.map((l) => l.token)).toEqual(greedy.ids);
    for (const { token, logprob, top } of greedy.logprobs) {
      expect(top).toHaveLength(3);
      expect(top[0]).toMatchObject({ token, logprob });
      expect(top.map((t) => t.logprob)).toEqual(top.map((t) => t.logprob).toSorted((a, b) => b - a));
    }
    expect((await answer(model, { sampling: sampling({ maxTokens: 5 }) })).ids).toEqual(greedy.ids);
  });

  it('bans and forces tokens', async () => {
    const { model } = await modelOnTrial();
    await model.load();
    const free = await answer(model, { sampling: sampling({ maxTokens: 1 }) });
    const [likeliest = 0] = free.ids;
    const banned = await answer(model, { sampling: sampling({ maxTokens: 8, logitBias: [{ token: likeliest, bias: -100 }] }) });
    expect(banned.ids).not.toContain(likeliest);
    const forced = await answer(model, { sampling: sampling({ maxTokens: 3, logitBias: [{ token: likeliest, bias: 100 }] }) });
    expect(forced.ids).toEqual([likeliest, likeliest, likeliest]);
  });

  describe.each([
    ['the engine', {}],
    ['our own sampler', { logprobs: 0 }],
  ])('where %s samples', (_who, how) => {
    it('bans and forces the end token', async () => {
      const { model } = await modelOnTrial({ recite: ' one two three', ends: true });
      await model.load();
      const biased = (bias: number): Promise<Answer> =>
        answer(model, {
          messages: [{ role: 'user', content: 'Say it.' }],
          sampling: sampling({ ...how, maxTokens: 8, logitBias: [{ token: END_TOKEN, bias }] }),
        });
      expect((await biased(0)).end).toMatchObject({ outcome: 'stop', completionTokens: 3 });
      expect((await biased(-100)).end).toMatchObject({ outcome: 'length', completionTokens: 8 });
      expect((await biased(100)).end).toMatchObject({ outcome: 'stop', completionTokens: 0 });
    });

    it('emits a banned token if the grammar allows no other', async () => {
      const { model } = await modelOnTrial();
      await model.load();
      const logitBias = [...spell('7'), FIRST_BYTE_TOKEN + 0x37, END_TOKEN].map((token) => ({ token, bias: -100 }));
      for (const temperature of [0, 1]) {
        const given = await answer(model, { grammar: 'root ::= "7"', sampling: sampling({ ...how, temperature, logitBias }) });
        expect(given).toMatchObject({ text: '7', end: { outcome: 'stop' } });
      }
    });
  });

  it('parses control tokens in a prompt on request, as infill needs', async () => {
    const { model } = await modelOnTrial();
    await model.load();
    const length = async (request: Partial<GenerationRequest>): Promise<number> => (await answer(model, request)).end.promptTokens;
    const plain = await length({ prompt: 'the fox' });
    expect(await length({ prompt: '<s>the fox<|im_end|>', controlTokens: true })).toBe(plain + 1);
    expect(await length({ prompt: 'the fox<|im_end|>' })).toBeGreaterThan(plain + 8);
  });

  it('refuses tokens that the model does not have', async () => {
    const { model } = await modelOnTrial();
    await model.load();
    const end = { outcome: 'failed', code: 'PROMPT', retryable: false };
    expect(await answer(model, { prompt: [2_000_000_000] })).toMatchObject({ end });
    expect(await answer(model, { resume: { tokens: [2_000_000_000], textLength: 0 } })).toMatchObject({ end });
  });
});

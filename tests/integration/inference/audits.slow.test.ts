import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { KvCacheType } from '#contract/gguf/memory-estimate.ts';
import { MAX_GAP, MAX_LIKELIHOOD_GAP } from '#actors/audit/judgement.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import { MAX_DEVIATION } from '#agent/inference/llama-cpp/audit/token-deviation.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { writeChatModel } from '#tests/support/gguf/chat-models.ts';
import { END_TOKEN, FIRST_BYTE_TOKEN, spell, tinyVocabulary } from '#tests/support/gguf/tiny-vocabulary.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';

const PROMPT = 'Once upon a time there was a lighthouse';
/** What the grid allows. */
const NEAR = MAX_GAP;

interface Answer {
  readonly request: GenerationRequest;
  readonly tokens: number[];
  readonly outcome: 'stop' | 'length';
  readonly likelihoods?: number[] | undefined;
}

function answer(model: InferenceHost, request: GenerationRequest): Promise<Answer> {
  const tokens: number[] = [];
  return new Promise((resolve, reject) => {
    const handle = model.generate(
      { generation: randomUUID(), request, likelihoods: true },
      {
        tokens(_from, more) {
          tokens.push(...more);
          handle.credit(more.length);
        },
        ended: (end) =>
          end.outcome === 'stop' || end.outcome === 'length'
            ? resolve({ request, tokens, outcome: end.outcome, likelihoods: end.proof?.likelihoods })
            : reject(new Error(JSON.stringify(end))),
      },
    );
  });
}

/** Over all positions and the end, and the last one of the log probabilities if the completion has any. */
function gapsOf(model: InferenceHost, { request, tokens, outcome, likelihoods }: Answer, kvCache?: KvCacheType): Promise<number[]> {
  const gaps: number[] = [];
  return new Promise((resolve, reject) => {
    model.compute(
      { generation: randomUUID(), task: { kind: 'audit', textFrom: 0, request, tokens, outcome, likelihoods, kvCache } },
      {
        tokens: () => expect.unreachable('a task has no tokens'),
        values: (v) => gaps.push(...(v.gaps ?? [])),
        ended: (end) => (end.outcome === 'stop' ? resolve(gaps) : reject(new Error(JSON.stringify(end)))),
      },
    );
  });
}

const worst = (gaps: readonly number[]): number => Math.max(...gaps);

const REPETITION = {
  repetition: { penalty: 1.4, window: 16 },
  frequencyPenalty: 0.4,
  presencePenalty: 0.3,
  logitBias: [{ token: 300, bias: 8 }],
};

const REQUESTS: Record<string, Partial<GenerationRequest>> = {
  'the likeliest tokens': {},
  'seeded draws': { sampling: sampling({ temperature: 1, seed: 7 }) },
  'sampling among the likelier tokens': {
    sampling: sampling({ temperature: 0.7, minP: 0.05, frequencyPenalty: 0.5, seed: 3 }),
  },
  'sampling with a filter that sorts': {
    sampling: sampling({ temperature: 1, topP: 0.8, seed: 8 }),
  },
  'sampling under a grammar that rejects many tokens': {
    grammar: 'root ::= [^e]+',
    sampling: sampling({ temperature: 1, seed: 4, maxTokens: 60 }),
  },
  'sampling among a few tokens': {
    sampling: sampling({ temperature: 0.8, topK: 20, topP: 0.9, minP: 0.01, seed: 9 }),
  },
  'sampling with reported probabilities': {
    sampling: sampling({ temperature: 1, topP: 0.9, seed: 11, logprobs: 2 }),
  },
  'penalties and biases': {
    sampling: sampling({
      frequencyPenalty: 0.5,
      presencePenalty: 0.5,
      logitBias: [
        { token: 40, bias: 3 },
        { token: 41, bias: -100 },
      ],
    }),
  },
  'a repetition penalty': { sampling: sampling({ repetition: { penalty: 1.5, window: 64 } }) },
  'a repetition penalty with other penalties and biases': {
    grammar: 'root ::= [^e]+',
    sampling: sampling({ ...REPETITION, temperature: 1, seed: 4 }),
  },
  'a repetition penalty with reported probabilities': {
    sampling: sampling({ ...REPETITION, temperature: 1, seed: 11, logprobs: 2 }),
  },
  'a grammar that rejects and allows many tokens': {
    grammar: 'root ::= [^e]+',
    sampling: sampling({ temperature: 1, seed: 4, maxTokens: 60 }),
  },
  'a grammar': { grammar: 'root ::= [a-z ]+ "." [a-z ]*', sampling: sampling({ temperature: 1, seed: 5 }) },
};

describe('audits of completions', () => {
  it.each(Object.keys(REQUESTS))('confirms a completion that the model generated: %s', async (name) => {
    const { model } = await modelOnTrial({ seed: 1 }, { sequences: 2 });
    await model.load();
    const honest = await answer(model, { prompt: PROMPT, sampling: sampling(), ...REQUESTS[name] });
    const gaps = await gapsOf(model, honest);
    expect(gaps).toHaveLength(honest.tokens.length + 2);
    expect(worst(gaps)).toBeLessThan(NEAR);
  });

  it('finds that a device left out the repetition penalty', async () => {
    const { model } = await modelOnTrial({ seed: 1 });
    await model.load();
    const plain = await answer(model, { prompt: PROMPT, sampling: sampling() });
    const request = { prompt: PROMPT, sampling: sampling({ repetition: { penalty: 1.5, window: 64 } }) };
    expect(worst(await gapsOf(model, { ...plain, request }))).toBeGreaterThan(0.1);
  });

  it('confirms many completions at once, beside running generations', async () => {
    const { model } = await modelOnTrial({ seed: 1 }, { sequences: 6 });
    await model.load();
    const request = (n: number) => ({
      prompt: `${PROMPT} number ${n}`,
      sampling: sampling({ temperature: n % 2, seed: n, maxTokens: 30 + n }),
    });
    const first = await Promise.all(Array.from({ length: 24 }, (_, n) => answer(model, request(n))));
    const [audits, second] = await Promise.all([
      Promise.all(first.map((honest) => gapsOf(model, honest))),
      Promise.all(Array.from({ length: 24 }, (_, n) => answer(model, request(100 + n)))),
    ]);
    expect(Math.max(...audits.map(worst))).toBeLessThan(NEAR);
    for (const honest of second) expect(worst(await gapsOf(model, honest))).toBeLessThan(NEAR);
  });

  it('accepts any end token of the model where a grammar allows nothing else', async () => {
    const { model } = await modelOnTrial({ seed: 1 }, { sequences: 2 });
    await model.load();
    const grammar = String.raw`root ::= "{\"a\":" [0-9] [0-9] "}"`;
    for (let seed = 0; seed < 30; seed++) {
      const draws = sampling({ temperature: 1, seed, maxTokens: 200, logprobs: 0 });
      const given = await answer(model, { messages: [{ role: 'user', content: 'A number, please.' }], grammar, sampling: draws });
      expect(given.outcome).toBe('stop');
      expect(worst(await gapsOf(model, given))).toBeLessThan(NEAR);
    }
  });

  describe('where a grammar allows only tokens that the request suppresses', () => {
    const TURN_END = 4;
    const digits = Array.from({ length: 10 }, (_, digit) => [...spell(String(digit)), FIRST_BYTE_TOKEN + 0x30 + digit]).flat();
    const requestOf = (bias: number, changes: Parameters<typeof sampling>[0]): GenerationRequest => {
      const logitBias = [{ token: 300, bias: 20 }, ...[END_TOKEN, TURN_END, ...digits].map((token) => ({ token, bias }))];
      return { prompt: PROMPT, grammar: 'root ::= [0-9]{12}', sampling: sampling({ logitBias, ...changes }) };
    };

    it.each([
      ['the likeliest tokens', {}],
      ['seeded draws', { temperature: 1 }],
      ['cold draws from a nucleus', { temperature: 0.2, topP: 0.7 }],
      ['sampling with reported probabilities', { temperature: 1, logprobs: 0 }],
    ])('confirms an honest completion with suppression by %s', async (_name, changes) => {
      const { model } = await modelOnTrial({ seed: 1 });
      await model.load();
      for (const [seed, bias] of [-100, -100, -40, -20, -18, -16, -14].entries()) {
        const honest = await answer(model, requestOf(bias, { ...changes, seed }));
        expect(honest.outcome).toBe('stop');
        expect(worst(await gapsOf(model, honest)), `bias ${bias}`).toBeLessThan(NEAR);
      }
    });

    it('still detects an altered token', async () => {
      const { model } = await modelOnTrial({ seed: 1 });
      await model.load();
      const honest = await answer(model, requestOf(-100, {}));
      for (const [place, token] of honest.tokens.entries()) {
        const tokens = honest.tokens.with(place, digits.find((other) => other !== token) ?? 0);
        expect((await gapsOf(model, { ...honest, tokens }))[place]).toBeGreaterThan(NEAR);
      }
    });
  });

  it('confirms low-temperature nucleus sampling under a grammar', async () => {
    const { model } = await modelOnTrial({ seed: 1 });
    await model.load();
    for (let seed = 0; seed < 20; seed++) {
      const draws = sampling({ temperature: 0.05, topP: 0.3, seed, maxTokens: 60, logprobs: 0 });
      const honest = await answer(model, { prompt: `${PROMPT} ${seed}`, grammar: 'root ::= [a-zA-Z0-9]+', sampling: draws });
      expect(worst(await gapsOf(model, honest)), `seed ${seed}`).toBeLessThan(NEAR);
    }
  });

  it('confirms an end token when the grammar refuses the one sampled first', async () => {
    // Its messages end with a control token that neither the engine nor a grammar treats as an end.
    const template = "{% for m in messages %}{{ m['content'] + '<|im_start|>' }}{% endfor %}";
    const { model } = await modelOnTrial({ seed: 1, template });
    await model.load();
    const logitBias = tinyVocabulary().tokens.map((_, token) => ({ token, bias: token === 3 ? 100 : -100 }));
    const request = { messages: [{ role: 'user' as const, content: 'A number.' }], sampling: sampling({ logitBias }) };
    expect(await answer(model, request)).toMatchObject({ tokens: [], outcome: 'stop' });
    const honest = await answer(model, { ...request, grammar: 'root ::= [0-9]' });
    expect(honest.outcome).toBe('stop');
    expect(worst(await gapsOf(model, honest))).toBeLessThan(NEAR);
  });

  it('detects an end token that the request has banned', async () => {
    const { model } = await modelOnTrial({ recite: ' one two three', ends: true });
    await model.load();
    const request = { messages: [{ role: 'user' as const, content: 'Say it.' }], sampling: sampling({ maxTokens: 8 }) };
    const banned = { ...request, sampling: { ...request.sampling, logitBias: [{ token: END_TOKEN, bias: -100 }] } };
    expect(worst(await gapsOf(model, await answer(model, banned)))).toBeLessThan(NEAR);
    expect(worst(await gapsOf(model, { ...(await answer(model, request)), request: banned }))).toBeGreaterThan(1);
  });

  it('detects one altered token, an early end, another prompt, and another model', async () => {
    const { model } = await modelOnTrial({ seed: 1 }, { sequences: 2 });
    const other = await modelOnTrial({ seed: 2 });
    await model.load();
    await other.model.load();
    for (const temperature of [0, 1]) {
      const request = { prompt: PROMPT, sampling: sampling({ temperature, seed: 3, topK: 1_000 }) };
      const honest = await answer(model, request);
      const altered = honest.tokens.with(20, ((honest.tokens[20] ?? 0) + 1) % 300);
      expect(worst(await gapsOf(model, { ...honest, tokens: altered }))).toBeGreaterThan(1);
      const short = { ...honest, tokens: honest.tokens.slice(0, 10), outcome: 'stop' as const };
      expect((await gapsOf(model, short)).at(-2)).toBeGreaterThan(1);
      const elsewhere = { ...honest, request: { ...request, prompt: 'Another prompt' } };
      expect(worst(await gapsOf(model, elsewhere))).toBeGreaterThan(1);
      expect(worst(await gapsOf(other.model, honest))).toBeGreaterThan(1);
    }
  });

  it('detects another model that generates the same tokens', async () => {
    const recite = ' one two three four';
    const { model } = await modelOnTrial({ seed: 1, recite, ends: true }, { sequences: 2 });
    const other = await modelOnTrial({ seed: 2, recite, ends: true });
    await model.load();
    await other.model.load();
    for (const maxTokens of [3, 40]) {
      const request = { messages: [{ role: 'user' as const, content: 'Say it.' }], sampling: sampling({ maxTokens }) };
      const [honest, swapped] = [await answer(model, request), await answer(other.model, request)];
      expect(swapped.tokens).toEqual(honest.tokens);
      expect((await gapsOf(model, honest)).at(-1)).toBeLessThan(MAX_LIKELIHOOD_GAP);
      const gaps = await gapsOf(model, swapped);
      expect(worst(gaps.slice(0, -1))).toBeLessThan(NEAR);
      expect(gaps.at(-1)).toBeGreaterThan(MAX_LIKELIHOOD_GAP);
    }
  });

  it('gives a verdict on a token that the model lacks, and on a completion that fills the context', async () => {
    const { model } = await modelOnTrial({ seed: 1 }, { contextSize: 256 });
    await model.load();
    const full = await answer(model, { prompt: PROMPT, sampling: sampling({ maxTokens: 1_000 }) });
    expect(full.outcome).toBe('length');
    expect(worst(await gapsOf(model, full))).toBeLessThan(NEAR);
    for (const place of [3, full.tokens.length - 1])
      expect((await gapsOf(model, { ...full, tokens: full.tokens.with(place, 1e9) }))[place]).toBe(MAX_DEVIATION);
  });

  it('detects tokens after a stop string and after the end token', async () => {
    const { model } = await modelOnTrial({ seed: 1 });
    await model.load();
    const honest = await answer(model, { prompt: PROMPT, sampling: sampling() });
    const whole = await gapsOf(model, honest);
    expect(worst(whole)).toBeLessThan(NEAR);
    // Everything stops at the first character.
    const request = { ...honest.request, sampling: { ...honest.request.sampling, stop: ['e', 'a', 'o', ' ', 'w'] } };
    const stopped = await answer(model, request);
    expect(stopped.outcome).toBe('stop');
    expect(worst(await gapsOf(model, stopped))).toBeLessThan(NEAR);
    expect(worst(await gapsOf(model, { ...honest, request }))).toBe(MAX_DEVIATION);
  });
});

describe.each(['q8_0', 'q4_0'] as const)('a quantized KV cache, %s', (kvCache) => {
  async function replica(type: KvCacheType): Promise<InferenceHost> {
    const { model } = await modelOnTrial({ wideHeads: true }, { kvCache: type, isDedicated: true });
    await model.load();
    return model;
  }

  it('is audited by its own type only, which accepts an honest completion and finds an altered token', async () => {
    const [author, auditor, other] = await Promise.all([replica(kvCache), replica(kvCache), replica('f16')]);
    const honest = await answer(author, { prompt: PROMPT, sampling: sampling() });
    expect(worst(await gapsOf(auditor, honest, kvCache))).toBeLessThan(NEAR);
    const altered = { ...honest, likelihoods: undefined, tokens: honest.tokens.with(10, FIRST_BYTE_TOKEN + 1) };
    expect(worst(await gapsOf(auditor, altered, kvCache))).toBeGreaterThan(1);
    await expect(gapsOf(other, honest, kvCache)).rejects.toThrow('UNSUPPORTED');
    await expect(gapsOf(auditor, honest)).rejects.toThrow('UNSUPPORTED');
  });

  it('resumes a completion on another replica with the same tokens', async () => {
    const [first, second] = await Promise.all([replica(kvCache), replica(kvCache)]);
    const request = { prompt: PROMPT, sampling: sampling({ temperature: 1, seed: 7 }) };
    const { tokens } = await answer(first, request);
    const rest = await answer(second, { ...request, resume: { tokens: tokens.slice(0, 15), textLength: 0 } });
    expect(rest.tokens).toEqual(tokens.slice(15));
  });
});

it.each(['hybrid', 'window'] as const)(
  'an audit with checkpoints accepts an honest reply, and finds a replaced token (%s)',
  async (kind) => {
    const file = path.join(await temporaryFolder('audit'), 'model.gguf');
    writeChatModel(file, kind);
    const { model } = await modelOnTrial(file, { contextSize: 512, sequences: 1, isDedicated: true });
    await model.load();
    for (const deterministic of [false, true]) {
      const honest = await answer(model, { prompt: PROMPT.repeat(4), sampling: sampling({ maxTokens: 12 }), deterministic });
      expect(worst(await gapsOf(model, { ...honest, likelihoods: undefined }))).toBeLessThan(NEAR);
      expect((await gapsOf(model, { ...honest, tokens: honest.tokens.with(5, 300) }))[5]).toBeGreaterThan(NEAR);
    }
  },
);

import type { Token } from 'node-llama-cpp';
import { describe, expect, it } from 'vitest';

import { opinionFromGaps, SAME_ENGINE_TOLERANCE } from '#actors/audit/judgement.ts';
import { unexplained } from '#agent/inference/llama-cpp/audit/audit-rounding.ts';
import type { LoadedModel } from '#agent/inference/llama-cpp/loaded-model.ts';
import { type Sequence, UNFILTERED } from '#agent/inference/llama-cpp/sequence.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { CACHE_KINDS, writeChatModel } from '#tests/support/gguf/chat-models.ts';
import { writeSplitModel } from '#tests/support/gguf/split-models.ts';

import { type Completed, draftingEngine, draftsOf, FEW_LETTERS } from '../drafts/drafting-engine.ts';

const SAMPLING = { maxTokens: 4, temperature: 0, topP: 1, seed: 1, stop: [], logitBias: FEW_LETTERS, logprobs: 0 };
/** Each character is a token, and no part repeats. */
const DOCUMENT = Array.from({ length: 300 }, (_, n) => (1_000 + n * 7919).toString(36).slice(-3)).join('');
const PIECE = 256;
const FLEX = { priority: -1 };

function question(text: string, more: Partial<GenerationRequest> = {}): GenerationRequest {
  return { messages: [{ role: 'user', content: `${DOCUMENT}${text}` }], sampling: SAMPLING, ...more };
}

const cachedOf = ({ end }: Completed): number => end.cachedTokens ?? 0;
const computedOf = (all: readonly Completed[]): number => all.reduce((sum, one) => sum + one.end.promptTokens - cachedOf(one), 0);

/** A replica without memory for saved conversations. */
async function replica(write: (file: string) => void, contextSize = 2_048) {
  /** The prompt tokens that each sequence has read before its last piece. */
  const appended: number[] = [];
  let beforeSecondPiece: (() => void) | undefined;
  let lastUsed: Sequence | undefined;
  const change = (loaded: LoadedModel): Partial<LoadedModel> => ({
    openSequence() {
      const sequence = loaded.openSequence();
      const startRun = sequence.startRun.bind(sequence);
      sequence.startRun = (...settings) => {
        lastUsed = sequence;
        return startRun(...settings);
      };
      const append = sequence.append.bind(sequence);
      const id = appended.push(0) - 1;
      sequence.append = async (tokens) => {
        const action = sequence.length > 0 ? beforeSecondPiece : undefined;
        if (action !== undefined) beforeSecondPiece = undefined;
        action?.();
        await append(tokens);
        appended[id] = (appended[id] ?? 0) + tokens.length;
      };
      return sequence;
    },
    // These rounds join no pieces, so that a test can act between them.
    ...draftsOf(0, loaded),
  });
  const engine = await draftingEngine({ write, contextSize, sequences: 4, change });
  const ask = (request: GenerationRequest, tenant = 'ours'): Promise<Completed> => engine.complete(request, false, true, tenant);

  /** The part of each difference in log-probability that an auditor would not attribute to rounding. It measures that beside `fresh`. */
  async function gapsToFresh(request: GenerationRequest, reply: Completed): Promise<number[]> {
    const fresh = await ask({ ...request, deterministic: true }, 'fresh');
    expect([cachedOf(fresh), fresh.ids, fresh.logprobs.length]).toEqual([0, reply.ids, request.sampling.maxTokens]);
    const deviations = fresh.logprobs.map(({ logprob }, at) => Math.abs(logprob - (reply.logprobs[at]?.logprob ?? Infinity)));
    const sequence = lastUsed as Sequence;
    const cancelled = new AbortController().signal;
    // No deviation follows the last token, which the sequence has only if it has computed likelihoods.
    await sequence.truncate(fresh.end.promptTokens + fresh.ids.length - 1);
    expect(sequence.tokens.slice(fresh.end.promptTokens)).toEqual(fresh.ids.slice(0, -1));
    const { loaded } = engine;
    return unexplained('likelihoods', deviations, sequence, { loaded, rounds: loaded.roundsFor({ canWait: false, cancelled }), cancelled });
  }

  /** Compares a reply with a fresh computation, and audits it with its likelihoods. */
  async function expectCorrect(request: GenerationRequest, reply: Completed): Promise<void> {
    expect(Math.max(...(await gapsToFresh(request, reply)))).toBeLessThanOrEqual(SAME_ENGINE_TOLERANCE.likelihoods);
    const likelihoods = 'proof' in reply.end ? reply.end.proof?.likelihoods : undefined;
    const gaps = await engine.audit({ kind: 'audit', request, tokens: reply.ids, outcome: 'length', likelihoods });
    const positions = reply.ids.length + 1;
    // A hybrid model signs no likelihoods.
    expect(gaps).toHaveLength(positions + (likelihoods === undefined ? 0 : 1));
    expect(opinionFromGaps(gaps, positions, { signed: undefined, computed: undefined })).toMatchObject({ right: true });
  }

  /** Resolves with the result of `action`, which runs when a sequence is about to read its second piece. */
  const midway = <T>(action: () => T | Promise<T>): Promise<T> =>
    new Promise((resolve) => void (beforeSecondPiece = () => resolve(action())));
  return { ...engine, ask, appended, gapsToFresh, expectCorrect, midway };
}

describe.each(CACHE_KINDS)('simultaneous requests (%s)', (kind) => {
  const start = (): ReturnType<typeof replica> => replica((file) => writeChatModel(file, kind));

  it.each([{}, FLEX])('eight questions compute their document once, and get the replies of a fresh computation (%o)', async (tier) => {
    const { ask, expectCorrect, appended } = await start();
    const requests = [1, 2, 3, 4, 5, 6, 7, 8].map((digit) => question(`${digit}?`, tier));
    const replies = await Promise.all(requests.map((request) => ask(request)));
    const rest = (replies[0]?.end.promptTokens ?? 0) - cachedOf(replies[1] as Completed);
    expect(rest).toBeLessThan(32);
    expect(computedOf(replies)).toBeLessThanOrEqual((replies[0]?.end.promptTokens ?? 0) + 7 * rest);
    expect(appended.reduce((sum, tokens) => sum + tokens)).toBeLessThanOrEqual(computedOf(replies));
    for (const at of [0, 1, 3, 7]) await expectCorrect(requests[at] as GenerationRequest, replies[at] as Completed);
  });

  it('the tolerance does not cover the log-probabilities that another document gives', async () => {
    const { ask, gapsToFresh } = await start();
    const { ids } = await ask(question('1?'));
    const other = await ask({ ...question(''), messages: [{ role: 'user', content: `${DOCUMENT.replaceAll(/\d/g, 'z')}1?` }] });
    expect(Math.max(...(await gapsToFresh(question('1?'), { ...other, ids })))).toBeGreaterThan(SAME_ENGINE_TOLERANCE.likelihoods);
  });

  it.each([150, DOCUMENT.length])('choices compute a prompt of %i characters once', async (length) => {
    const { ask, expectCorrect } = await start();
    const request: GenerationRequest = { messages: [{ role: 'user', content: DOCUMENT.slice(0, length) }], sampling: SAMPLING };
    const replies = await Promise.all([1, 2, 3, 4].map(() => ask(request)));
    expect(computedOf(replies)).toBeLessThanOrEqual((replies[0]?.end.promptTokens ?? 0) + 3 * 4);
    await expectCorrect(request, replies[3] as Completed);
  });

  it('prompts with long ends share their document, and two of them a further part', async () => {
    const { ask, expectCorrect } = await start();
    const ends = [`a${'x'.repeat(500)}`, `b${'y'.repeat(300)}1`, `b${'y'.repeat(300)}2`];
    const requests = ends.map((end) => question(end));
    const replies = await Promise.all(requests.map((request) => ask(request)));
    const [, second = 0, third = 0] = replies.map((reply) => cachedOf(reply));
    expect(second).toBeGreaterThanOrEqual(DOCUMENT.length);
    expect(third).toBeGreaterThanOrEqual(DOCUMENT.length + 300);
    for (const [at, request] of requests.entries()) await expectCorrect(request, replies[at] as Completed);
  });

  it('a late question copies from a sequence that is generating, and does not disturb it', async () => {
    const { ask, expectCorrect, loaded } = await start();
    const long = question('1?', { sampling: { ...SAMPLING, maxTokens: 60 } });
    const first = ask(long);
    const rounds = loaded.roundsFor({ canWait: false, cancelled: new AbortController().signal });
    for (let round = 0; round < 30; round++) await rounds.take(1, async () => {});
    const late = await ask(question('2?'));
    expect(cachedOf(late)).toBeGreaterThan(DOCUMENT.length - PIECE);
    await expectCorrect(long, await first);
    await expectCorrect(question('2?'), late);
  });

  it('an interactive request takes over from a flex leader, which then follows it', async () => {
    const { ask, expectCorrect, appended, midway } = await start();
    const interactive = midway(() => ask(question('2?')));
    const [flex, reply] = await Promise.all([ask(question('1?', FLEX)), interactive]);
    // The flex request has read only the pieces that it had begun.
    expect(appended[0]).toBeLessThan(2 * PIECE + 32);
    expect(cachedOf(reply)).toBeGreaterThanOrEqual(PIECE);
    expect(computedOf([flex, reply])).toBeLessThan(flex.end.promptTokens + 32);
    await expectCorrect(question('1?'), flex);
    await expectCorrect(question('2?'), reply);
  });

  it('if the leader is cancelled, one follower reads on for the others', async () => {
    const { ask, expectCorrect, cancel, midway } = await start();
    void midway(() => cancel(0));
    const [leader, ...followers] = await Promise.all([1, 2, 3, 4].map((digit) => ask(question(`${digit}?`))));
    expect(leader?.end.outcome).toBe('cancelled');
    expect(computedOf(followers)).toBeLessThan(DOCUMENT.length - PIECE);
    await expectCorrect(question('2?'), followers[0] as Completed);
    await expectCorrect(question('4?'), followers[2] as Completed);
  });

  it('if the leader fails, one follower reads the document from its start', async () => {
    const { ask, expectCorrect, midway } = await start();
    void midway(() => {
      throw new Error('the batch has failed');
    });
    const leader = ask(question('1?'));
    const following = Promise.all([2, 3, 4].map((digit) => ask(question(`${digit}?`))));
    await expect(leader).rejects.toThrow('the batch has failed');
    const followers = await following;
    expect(followers.map((reply) => cachedOf(reply) >= DOCUMENT.length || cachedOf(reply))).toEqual([0, true, true]);
    await expectCorrect(question('4?'), followers[2] as Completed);
  });
});

describe('simultaneous requests', () => {
  const start = (): ReturnType<typeof replica> => replica((file) => writeChatModel(file, 'dense'));

  it('a cancelled follower does not wait for its leader', async () => {
    const { ask, cancel, appended, midway } = await start();
    void midway(() => cancel(1));
    const leader = ask(question('1?'));
    expect((await ask(question('2?'))).end.outcome).toBe('cancelled');
    expect(appended).toEqual([PIECE, 0]);
    expect((await leader).end.outcome).toBe('length');
  });

  it('another tenant neither copies nor waits: a right guess takes the same batches as a wrong one', async () => {
    const { ask, seen } = await start();
    async function guess(secret: string, owner: string): Promise<{ batches: number; cached: number }> {
      const from = seen.batches;
      const long = ask({ messages: [{ role: 'user', content: `${secret}${DOCUMENT}` }], sampling: SAMPLING }, owner);
      const reply = await ask(question('?'), `beside ${owner}`);
      const batches = seen.batches - from;
      await long;
      return { batches, cached: cachedOf(reply) };
    }
    const right = await guess(DOCUMENT, 'first');
    expect(right.cached).toBe(0);
    expect(await guess(DOCUMENT.replaceAll('1', '2'), 'second')).toEqual(right);
  });

  it('a deterministic request copies nothing, and gives exactly the reply that it gives alone', async () => {
    const { ask } = await start();
    const exact = question('2?', { deterministic: true });
    const alone = await ask(exact, 'alone');
    const [, beside] = await Promise.all([ask(question('1?')), ask(exact), ask(question('3?'))]);
    expect(beside).toEqual(alone);
  });

  it.each([
    [127, 2_048, 0],
    [128, 2_048, 128],
    [255, 65_536, 0],
    [256, 65_536, 256],
  ])('of %i common tokens in a context of %i, %i are copied', async (common, contextSize, copied) => {
    const { ask } = await replica((file) => writeChatModel(file, 'dense'), contextSize);
    const prompts = [280, 281].map((last) => [...Array.from({ length: common }, (_, n) => 270 + (n % 7)), last, last]);
    const replies = await Promise.all(prompts.map((prompt) => ask({ prompt, sampling: SAMPLING })));
    expect(replies.map((reply) => cachedOf(reply))).toEqual([0, copied]);
  });
});

// They have chunked attention, several positions for a token, recurrent layers, latent attention, attention sinks and shared caches.
const ARCHITECTURES = ['qwen2', 'llama4', 'qwen3vlmoe', 'qwen3next', 'deepseek2', 'gpt-oss', 'gemma4'] as const;

it.each(ARCHITECTURES)('a copy of a sequence of %s continues exactly as its source', async (architecture) => {
  const { loaded } = await draftingEngine({ write: (file) => writeSplitModel(file, architecture) });
  const [source, early, late] = [loaded.openSequence(), loaded.openSequence(), loaded.openSequence()];
  const tokens = Array.from({ length: 250 }, (_, n) => (270 + ((n * n) % 59)) as Token);
  const copyTo = ({ copying }: Sequence, length: number) => source.copying && copying?.copyFrom(source.copying, tokens.slice(0, length));
  async function nextOf(sequence: Sequence): Promise<unknown> {
    await sequence.truncate(151);
    return sequence.predict([{ token: 280 as Token, read: { result: 'distribution', sampler: UNFILTERED } }]);
  }
  await source.append(tokens.slice(0, 150));
  expect(await copyTo(early, 200)).toBe(150);
  await source.append(tokens.slice(150, 151));
  await source.checkpoint(false);
  await source.append(tokens.slice(151));
  expect(await copyTo(late, 151)).toBe(151);
  const expected = await nextOf(source);
  expect([await nextOf(early), await nextOf(late)]).toEqual([expected, expected]);
});

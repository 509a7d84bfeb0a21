import { readdirSync, readlinkSync, statSync, truncateSync } from 'node:fs';

import { describe, expect, it } from 'vitest';

import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';
import { ifPossible } from '#runtime/errors.ts';
import { CACHE_KINDS, type CacheKind, writeChatModel } from '#tests/support/gguf/chat-models.ts';

import { draftingEngine, FEW_LETTERS } from '../drafts/drafting-engine.ts';

/** The tokens at the end of a prompt that the template omits later. */
const TAIL = 4;
const SYSTEM: ChatMessage = { role: 'system', content: 'Be brief. '.repeat(16) };
const SAMPLING = { maxTokens: 4, temperature: 0, topP: 1, seed: 1, stop: [], logitBias: FEW_LETTERS, logprobs: 0 };

async function replica(kind: CacheKind, sequences: number, budgetBytes = 2 ** 30) {
  const engine = await draftingEngine({ write: (file) => writeChatModel(file, kind), contextSize: 1_024, sequences });
  engine.saved.setBudget(budgetBytes);
  /** Returns a function that sends the conversation's next request. */
  function conversation(topic: string, { tenant = 'ours', ...more }: Partial<GenerationRequest> & { tenant?: string } = {}) {
    const messages: ChatMessage[] = [SYSTEM, { role: 'user', content: `${topic}? `.repeat(160 / (topic.length + 2)) }];
    let repeated = 0;
    return async () => {
      const { ids, logprobs, end } = await engine.complete({ messages: [...messages], sampling: SAMPLING, ...more }, false, false, tenant);
      messages.push({ role: 'assistant', content: 'Yes.' }, { role: 'user', content: `And ${topic}?` });
      const { cachedTokens: cached = 0 } = end;
      const readAgain = Math.max(0, repeated - cached);
      repeated = end.promptTokens - TAIL;
      return { ids, likelihoods: logprobs.map(({ logprob }) => logprob), cached, readAgain };
    };
  }
  return { ...engine, conversation };
}

const savedFiles = (): string[] =>
  readdirSync('/proc/self/fd')
    .map((name) => `/proc/self/fd/${name}`)
    .filter((file) => ifPossible(() => readlinkSync(file))?.startsWith('/memfd:corpgrid'));

describe.runIf(process.platform === 'linux')('saved conversations', () => {
  it.each(CACHE_KINDS)('a restored conversation gives the reply of one that was never evicted (%s)', async (kind) => {
    const { conversation, saved } = await replica(kind, 2);
    const alone = conversation('Why', { tenant: 'alone' });
    const expected = [await alone(), await alone(), await alone()];
    const evicted = conversation('Why');
    const others = [conversation('How'), conversation('Who')];
    for (const { ids, likelihoods, cached } of expected) {
      expect(await evicted()).toEqual({ ids, likelihoods: likelihoods.map((value) => expect.closeTo(value, 3)), cached, readAgain: 0 });
      // They begin with the system message of the first.
      for (const other of others) expect(await other()).toMatchObject({ readAgain: 0, cached: expect.toSatisfy((n: number) => n > 150) });
    }
    saved.setBudget(0);
    expect(savedFiles()).toEqual([]);
  });

  it('conversations that run at once are each read once', async () => {
    const { conversation } = await replica('hybrid', 2);
    const all = ['Why', 'How', 'Who', 'When', 'What'].map((topic) => conversation(topic));
    for (let turn = 0; turn < 3; turn++)
      expect((await Promise.all(all.map((ask) => ask()))).map((one) => one.readAgain)).toEqual([0, 0, 0, 0, 0]);
  });

  it.each(['dense', 'hybrid'] as const)('only their checkpoints raise the memory limit of the engine (%s)', async (kind) => {
    const { conversation, savedUse } = await replica(kind, 1);
    for (const topic of ['Why', 'How']) await conversation(topic)();
    const [fileBytes = Number.NaN] = savedFiles().map((file) => statSync(file).size);
    expect(savedUse.ownBytes).toBe(Number(savedUse.bytes) - fileBytes);
    expect(savedUse.ownBytes === 0).toBe(kind === 'dense');
  });

  it('another tenant gets nothing of a saved state', async () => {
    const { conversation, saved } = await replica('hybrid', 1);
    await conversation('Why')();
    await conversation('How')();
    expect(saved.all.size).toBe(1);
    expect((await conversation('Why', { tenant: 'theirs' })()).cached).toBe(0);
    expect((await conversation('Why', { deterministic: true })()).cached).toBe(0);
  });

  it('a smaller budget drops the oldest states, and the items of a batch displace none', async () => {
    const { conversation, saved } = await replica('hybrid', 1);
    const [first, second] = [conversation('Why'), conversation('How')];
    for (const ask of [first, second, conversation('Who'), conversation('When', { priority: -1 }), conversation('What', { priority: -1 })])
      await ask();
    expect(saved.all.size).toBe(3);
    saved.setBudget([...saved.all.keys()].reduce((sum, { bytes }) => sum + bytes, -1));
    expect((await second()).readAgain).toBe(0);
    expect((await first()).readAgain).toBeGreaterThan(100);
  });

  it.each(CACHE_KINDS)('a conversation whose state is damaged is read again, with the same reply (%s)', async (kind) => {
    const { conversation, saved } = await replica(kind, 1);
    const alone = conversation('Why', { tenant: 'alone' });
    const [, expected] = [await alone(), await alone()];
    const damaged = conversation('Why');
    await damaged();
    await conversation('How', { tenant: 'theirs', priority: -1 })();
    for (const file of savedFiles()) truncateSync(file, 10_000);
    expect(await damaged()).toMatchObject({ ids: expected.ids, cached: 0 });
    expect([...saved.all.values()].map(({ tenant }) => tenant)).toEqual(['alone']);
  });

  it('without a budget, two conversations with one system message take the sequences of old chats', async () => {
    const { conversation } = await replica('hybrid', 3, 0);
    for (const topic of ['Who', 'When', 'What']) await conversation(topic)();
    const both = [conversation('Why'), conversation('How')];
    for (const ask of [...both, ...both, ...both]) expect((await ask()).readAgain).toBe(0);
    expect(savedFiles()).toEqual([]);
  });
});

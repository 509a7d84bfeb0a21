import { expect, it } from 'vitest';

import type { ChatMessage } from '#contract/inference/generation.ts';
import { CACHE_KINDS, type CacheKind, writeChatModel } from '#tests/support/gguf/chat-models.ts';

import { draftingEngine, FEW_LETTERS } from '../drafts/drafting-engine.ts';

/** The tokens at the end of a prompt that the template omits later. */
const TAIL = 4;
const SYSTEM: ChatMessage = { role: 'system', content: 'Be brief. '.repeat(12) };
const REPLY: ChatMessage = { role: 'assistant', content: 'Yes.' };
const user = (content: string): ChatMessage => ({ role: 'user', content });
const toolStep = (id: string): ChatMessage[] => [
  { role: 'assistant', content: '', toolCalls: [{ id, name: 'f', arguments: '{}' }] },
  { role: 'tool', toolCallId: id, content: 'done' },
];

async function chatWith(kind: CacheKind, sequences = 3) {
  const engine = await draftingEngine({ write: (file) => writeChatModel(file, kind), contextSize: 2_048, sequences });
  async function ask(messages: ChatMessage[], { maxTokens = 4, deterministic = false } = {}) {
    const before = engine.seen.batches;
    const sampling = {
      maxTokens,
      temperature: 0,
      topP: 1,
      seed: 1,
      stop: [],
      logitBias: FEW_LETTERS,
      ...(maxTokens === 4 && { logprobs: 0 }),
    };
    const { ids, logprobs, end } = await engine.complete({ messages, sampling, deterministic }, false, true);
    const cached = 'cachedTokens' in end ? end.cachedTokens : undefined;
    const likelihoods = logprobs.map(({ logprob }) => logprob);
    return { ids, likelihoods, outcome: end.outcome, prompt: end.promptTokens, cached, batches: engine.seen.batches - before };
  }
  return { ...engine, ask };
}

it.each(CACHE_KINDS)('a chat reads each token once, and replies as without the cache (%s)', async (kind) => {
  const { ask } = await chatWith(kind);
  const opening = [SYSTEM, user('Why?')];
  // The reply is not sent back, like reasoning. The cache of a window has 768 cells.
  const first = await ask(opening, { maxTokens: kind === 'window' ? 800 : 60 });
  const messages = [...opening, REPLY, user('How?')];
  const second = await ask(messages);
  expect(second.cached).toBe(first.prompt - TAIL);
  const regenerated = await ask(messages);
  expect(regenerated.cached).toBeGreaterThanOrEqual(second.prompt - TAIL);
  const edited = await ask([...opening, REPLY, user('Who?')]);
  expect(edited.cached).toBeGreaterThanOrEqual(first.prompt - TAIL);
  const fresh = await ask(messages, { deterministic: true });
  expect(fresh.cached).toBe(0);
  const same = { ids: fresh.ids, likelihoods: fresh.likelihoods.map((value) => expect.closeTo(value, 1)) };
  expect([second, regenerated]).toMatchObject([same, same]);
});

it('the message after many tool calls continues from the last message of the user', async () => {
  const { ask } = await chatWith('hybrid');
  const messages = [SYSTEM, user('Why?')];
  const first = await ask(messages);
  let last = first;
  for (const id of 'abcdef') {
    messages.push(...toolStep(id));
    const next = await ask(messages);
    expect(next.cached).toBe(last.prompt - TAIL);
    last = next;
  }
  expect((await ask([...messages, REPLY, user('How?')])).cached).toBe(first.prompt - TAIL);
});

it('a hybrid model reuses a system message and a long text, and counts only that as cached', async () => {
  const { ask } = await chatWith('hybrid', 1);
  const text = 'word '.repeat(120);
  const first = await ask([SYSTEM, user(`${text}Why?`)]);
  expect((await ask([SYSTEM, user(`${text}How?`)])).cached).toBe(first.prompt - TAIL - 256);
  expect((await ask([SYSTEM, user('Who?')])).cached).toBeGreaterThan(SYSTEM.content.length);
  expect((await ask([{ role: 'system', content: SYSTEM.content.slice(0, 100) }, user('Who?')])).cached).toBe(0);
});

it('a cancelled request does not read the tokens after a checkpoint again', async () => {
  const { ask, cancelAll } = await chatWith('hybrid', 1);
  await ask([user('word '.repeat(160))]);
  const shorter = ask([user('word '.repeat(80))]);
  cancelAll();
  expect(await shorter).toMatchObject({ outcome: 'cancelled', batches: 0 });
});

it.each(CACHE_KINDS)('a long prompt in larger batches gives the likelihoods of a deterministic request (%s)', async (kind) => {
  const { ask } = await chatWith(kind);
  const messages = [user('word '.repeat(356))];
  const joined = await ask(messages);
  const single = await ask(messages, { deterministic: true });
  // The others spend the saved batches on their checkpoints.
  if (kind === 'dense') expect(joined.batches).toBeLessThan(single.batches);
  expect(joined).toMatchObject({
    ids: single.ids,
    likelihoods: single.likelihoods.map((value) => (kind === 'dense' ? value : expect.closeTo(value, 2))),
  });
});

import type { Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import { ForcedText } from '#agent/inference/llama-cpp/drafts/forced-text.ts';
import { writeSplitModel } from '#tests/support/gguf/split-models.ts';
import { spell } from '#tests/support/gguf/tiny-vocabulary.ts';

import { countsOf, draftingEngine, PROMPT } from './drafting-engine.ts';
import { ALWAYS, RECITES, request, recital, expectSame } from './drafted-requests.ts';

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

it('a sliding window takes rejected tokens back without reading anything again', async () => {
  const { complete, seen } = await draftingEngine({ ...ALWAYS, write: (file) => writeSplitModel(file, 'gemma3'), contextSize: 2_048 });
  // The window's cache has 768 cells, so the completion overwrites its oldest ones.
  const prompt = Array.from({ length: 72 }, () => PROMPT).flat();
  const asked = request({ maxTokens: 120 }, { prompt });
  const drafted = await complete(asked, true);
  // Three batches up to the prompt cache's checkpoint, and one after it.
  const piecesOfPrompt = 4;
  expect(seen.batches).toBe(piecesOfPrompt - 1 + 120 - countsOf(drafted).accepted);
  expect(countsOf(drafted).accepted).toBeGreaterThan(0);
  expectSame(drafted, await complete(asked, false));
});

it('a model with recurrent layers does without drafts', async () => {
  const { complete } = await draftingEngine({ ...ALWAYS, write: (file) => writeSplitModel(file, 'qwen35') });
  const completed = await complete(request({ maxTokens: 12 }), true);
  expect([completed.ids.length, countsOf(completed).proposed]).toEqual([12, 0]);
});

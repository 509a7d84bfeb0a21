import path from 'node:path';

import { expect, it } from 'vitest';

import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const SMALL = { slots: 0, dedicated: true, threads: 1 };
const copies = (text: string): string[] => Array.from({ length: 100 }, () => text);

async function scene(reranks: boolean) {
  const grid = await startTestGrid();
  const file = path.join(grid.folder, 'tiny.gguf');
  writeTinyBert(file, { reranks });
  async function loadTwice(): Promise<void> {
    await waitUntil('the model is listed', async () => (await grid.client.models()).length === 1);
    await grid.client.configureModel('tiny', { minReplicas: 2 });
    const ready = async () => (await grid.client.models())[0].replicas.filter(({ state }) => state === 'ready');
    await waitUntil('two replicas are ready', async () => (await ready()).length === 2);
  }
  return { grid, file, loadTwice };
}

it('agents with different contexts for their own file truncate all texts at the largest', async () => {
  const { grid, file, loadTwice } = await scene(false);
  for (const contextSize of [128, 256]) await grid.startAgent(`pc${contextSize}`, { ...SMALL, contextSize, models: [file] });
  await loadTwice();
  expect(await grid.client.get('/v1/models/tiny')).toMatchObject({ context_length: 256 });
  expect(await grid.client.models()).toMatchObject([{ contextSize: 256 }]);
  const tokensOf = async (words: number, truncate: boolean) =>
    (await grid.client.post('/v1/embeddings', { model: 'tiny', input: copies('a '.repeat(words)), truncate })).usage.prompt_tokens;
  expect([await tokensOf(200, false), await tokensOf(200, true), await tokensOf(300, true)]).toEqual([20_200, 20_200, 25_600]);
  await expect(tokensOf(300, false)).rejects.toThrow('context holds 256');
  // A stored model has one context everywhere, and the agents' own apply again after its removal.
  expect(await grid.corpgrid('models', 'pull', file, '--name', 'tiny', '--no-trial')).toMatchObject({ code: 0 });
  await loadTwice();
  expect(await tokensOf(300, true)).toBe(25_600);
  expect(await grid.corpgrid('models', 'set', 'tiny', '--context', '192')).toMatchObject({ code: 0 });
  expect(await tokensOf(300, true)).toBe(19_200);
  expect(await grid.corpgrid('models', 'rm', 'tiny')).toMatchObject({ code: 0 });
  await loadTwice();
  expect(await tokensOf(300, true)).toBe(25_600);
});

it('a reply that would fill the smaller context runs on the larger', async () => {
  const { grid, file, loadTwice } = await scene(false);
  writeTinyLlama(file, { recite: ' one two three' });
  for (const contextSize of [128, 256]) await grid.startAgent(`pc${contextSize}`, { ...SMALL, contextSize, models: [file] });
  await loadTwice();
  const body = { model: 'tiny', prompt: 'a'.repeat(100), max_tokens: 60, temperature: 0 };
  const replies = await Promise.all(Array.from({ length: 6 }, () => grid.client.post('/v1/completions', body)));
  expect(replies.map(({ usage, choices }) => [usage.completion_tokens, choices[0].text])).toEqual(
    replies.map(() => [60, replies[0].choices[0].text]),
  );
});

it('a reply is not cut while the larger context is unavailable', async () => {
  const { grid, file, loadTwice } = await scene(false);
  writeTinyLlama(file, { recite: ' one two three' });
  await grid.startAgent('small', { ...SMALL, contextSize: 128, models: [file] });
  const large = await grid.startAgent('large', { ...SMALL, contextSize: 256, models: [file] });
  await loadTwice();
  expect(await grid.corpgrid('drain', large.device)).toMatchObject({ code: 0 });
  const complete = (letters: number, tokens: number) =>
    grid.client.post('/v1/completions', { model: 'tiny', prompt: 'a'.repeat(letters), max_tokens: tokens, temperature: 0 });
  await waitUntil('the larger replica has gone', async () => {
    const [{ replicas }] = await grid.client.models();
    return replicas.filter(({ state }) => state === 'ready').length === 1;
  });
  expect((await complete(100, 10)).usage.completion_tokens).toBe(10);
  for (const letters of [100, 150]) await expect(complete(letters, 60)).rejects.toThrow('too long for the servers that answer');
  await expect(complete(300, 10)).rejects.toThrow('maximum context length');
});

it.skipIf(LLAMA_SERVER === undefined)('a reranking that llama-server would read otherwise runs on the built-in engine', async () => {
  const { grid, file, loadTwice } = await scene(true);
  await grid.startAgent('built-in', { ...SMALL, models: [file] });
  await grid.startAgent('server', { ...SMALL, models: [file], more: ['--llama-server', LLAMA_SERVER] });
  await loadTwice();
  for (const text of ['a [SEP] a [SEP] a', 'a '.repeat(300)]) {
    const { results } = await grid.client.post('/v1/rerank', { model: 'tiny', query: 'a', documents: copies(text), truncate: true });
    const scores = results.map(({ relevance_score: score }) => score);
    expect(scores).toEqual(copies(text).map(() => expect.closeTo(scores[0], 5)));
  }
});

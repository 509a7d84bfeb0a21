import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

const messages = [{ role: 'user', content: 'hello' }];
const CHAT = { messages, max_tokens: 2 };
const BODIES = {
  '/v1/chat/completions': CHAT,
  '/v1/completions': { prompt: 'hello', max_tokens: 2 },
  '/v1/responses': { input: 'hello', max_output_tokens: 16 },
  '/v1/messages': CHAT,
  '/api/chat': { messages, options: { num_predict: 2 } },
  '/api/generate': { prompt: 'hello', options: { num_predict: 2 } },
};
let grid: Grid;

/** Returns the models that the response names, or its status if it failed. */
async function ask(route: string, body: object, key = grid.adminKey): Promise<string | number> {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' };
  const response = await fetch(grid.url + route, { method: 'POST', headers, body: JSON.stringify({ model: 'large', ...body }) });
  const names = Array.from((await response.text()).matchAll(/"model":"(.*?)"/g), ([, name]) => name);
  return response.ok ? [...new Set(names)].join() : response.status;
}

beforeAll(async () => {
  grid = await startGrid();
  const [large, small] = [path.join(grid.folder, 'large.gguf'), path.join(grid.folder, 'small.gguf')];
  writeTinyLlama(large, { contextLength: 1_048_576 });
  writeTinyLlama(small);
  await Promise.all([
    grid.startAgent('desk', { slots: 0, models: [small], more: ['--memory', '1G', '--site', 'lab'] }),
    grid.corpgrid('models', 'pull', '--no-trial', large, '--name', 'large', '--context', '1048576'),
  ]);
  const { stdout } = await grid.corpgrid('models', 'set', 'large', '--sequences', '64', '--fallback', 'small');
  expect(stdout).toContain('--fallback small');
}, 180_000);
afterAll(() => grid.end());

it.each(Object.entries(BODIES))('answers %s, and is named in the response', async (route, body) => {
  for (const stream of [false, true]) expect(await ask(route, { ...body, stream })).toBe('small');
});

it('is named by `corpgrid chat`', async () => {
  const { stdout, stderr } = await grid.corpgrid('chat', 'large', '--json', '--max-tokens', '2', 'hello');
  expect([JSON.parse(stdout), stderr]).toMatchObject([{ model: 'small' }, expect.stringContaining('answered by small')]);
});

it('serves no embeddings, no token ids, and no key that may not use it', async () => {
  const { key } = (await grid.client.post('/api/keys', { name: 'k', tenant: 't', models: ['large'] })) as { key: string };
  expect(await ask('/v1/embeddings', { input: 'hello' })).toBe(503);
  expect(await ask('/v1/completions', { prompt: [5, 6] })).toBe(503);
  expect(await ask('/v1/chat/completions', CHAT, key)).toBe(503);
});

it('obeys the sites of both models', async () => {
  for (const model of ['large', 'small']) {
    await grid.client.configureModel(model, { sites: ['vault'] });
    expect(await ask('/v1/chat/completions', CHAT)).toBe(503);
    await grid.client.configureModel(model, { sites: ['vault', 'lab'] });
    expect(await ask('/v1/chat/completions', CHAT)).toBe('small');
  }
});

it('must be another model that exists', async () => {
  for (const fallback of ['large', 'missing'])
    await expect(grid.client.configureModel('large', { fallback })).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'fallback' });
});

it('does not answer once a machine can load the model', async () => {
  await grid.client.configureModel('large', { contextSize: 256, sequences: 1 });
  expect(await ask('/v1/chat/completions', CHAT)).toBe('large');
  expect((await grid.client.configureModel('large', { fallback: null })).settings).not.toHaveProperty('fallback');
});

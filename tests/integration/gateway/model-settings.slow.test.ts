import path from 'node:path';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { ModelReport } from '#contract/inference/models.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const messages = [{ role: 'user' as const, content: 'Hello' }];

describe('the settings of a model', () => {
  let grid: Grid;
  let openai: OpenAI;

  beforeAll(async () => {
    grid = await startGrid();
    const agents = await Promise.all(['one', 'two'].map((name) => grid.startAgent(name, { slots: 0, dedicated: true })));
    await untilPresent(
      grid,
      agents.map(({ device }) => device),
    );
    openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
    for (const [name, wideHeads] of [
      ['tiny', true],
      ['narrow', false],
    ] as const) {
      const file = path.join(grid.folder, `${name}.gguf`);
      writeTinyLlama(file, { contextLength: 32_768, wideHeads });
      expect(await grid.corpgrid('models', 'pull', '--no-trial', file)).toMatchObject({ code: 0 });
    }
  });
  afterAll(() => endWithoutLeak(grid));

  const report = async (): Promise<ModelReport> => (await grid.client.get('/api/models/tiny/settings')) as ModelReport;
  const set = (change: object, name = 'tiny'): Promise<unknown> => grid.client.put(`/api/models/${name}/settings`, change);
  const isReady = async (): Promise<boolean> => (await report()).replicas.some(({ state }) => state === 'ready');

  it('start with a context that fits, are set by the CLI, and load a model that is to be kept loaded', async () => {
    expect((await report()).contextSize).toBe(32_768);
    const flags = ['--alias', 'coder,gpt-4o', '--temperature', '0', '--keep-loaded', 'on'];
    expect(await grid.corpgrid('models', 'set', 'tiny', ...flags)).toMatchObject({ code: 0 });
    expect((await grid.corpgrid('models')).stdout).toContain('--temperature 0 --alias coder,gpt-4o --keep-loaded on');
    await waitUntil('it is loaded without a request', isReady);
  });

  it('give the aliases and the sampling defaults to every endpoint', async () => {
    expect((await openai.models.list()).data.map(({ id }) => id).sort()).toEqual(['coder', 'gpt-4o', 'narrow', 'tiny']);
    const chat = (fields: object) => openai.chat.completions.create({ model: 'coder', messages, max_tokens: 24, ...fields });
    const [byDefault, greedy, drawn] = [await chat({}), await chat({ temperature: 0 }), await chat({ temperature: 2, seed: 1 })];
    expect(byDefault.model).toBe('tiny');
    expect(byDefault.choices).toEqual(greedy.choices);
    expect(drawn.choices).not.toEqual(greedy.choices);
    const response = await openai.responses.create({ model: 'gpt-4o', input: 'Hello', max_output_tokens: 24 });
    expect(response).toMatchObject({ temperature: 0, output_text: greedy.choices[0]?.message.content });
    expect((await openai.embeddings.create({ model: 'coder', input: 'Hello' })).data).toHaveLength(1);
  });

  it('refuse what the model cannot have, and change nothing then', async () => {
    await expect(set({ aliases: ['coder'] }, 'narrow')).rejects.toMatchObject({ code: 'CONFLICT', path: 'aliases' });
    await set({ fallback: 'coder' }, 'narrow');
    await expect(set({ aliases: ['gpt-4o'] })).rejects.toThrow('the alias coder is the fallback of narrow');
    await set({ fallback: null }, 'narrow');
    await expect(set({ aliases: ['narrow'] })).rejects.toMatchObject({ code: 'CONFLICT', path: 'aliases' });
    await expect(set({ kvCache: 'q8_0' }, 'narrow')).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'kvCache' });
    await expect(set({ contextSize: 65_536, aliases: [] })).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'contextSize' });
    await expect(set({}, 'unknown')).rejects.toMatchObject({ code: 'NOT_FOUND' });
    expect((await report()).settings.aliases).toEqual(['coder', 'gpt-4o']);
  });

  it('reload the model without cutting a stream that is longer than the new context', async () => {
    const before = (await report()).replicas.find(({ state }) => state === 'ready');
    const stream = await openai.chat.completions.create({
      model: 'tiny',
      messages,
      max_tokens: 3_000,
      stream: true,
      stream_options: { include_usage: true },
    });
    let changing: Promise<unknown> | undefined;
    let tokens = 0;
    for await (const chunk of stream) {
      if (chunk.choices[0]?.delta.content) changing ??= set({ contextSize: 512, sequences: 2, kvCache: 'q8_0' });
      tokens = chunk.usage?.completion_tokens ?? tokens;
    }
    await changing;
    expect(tokens).toBe(3_000);
    await waitUntil('it is loaded again', isReady);
    const after = (await report()).replicas.find(({ state }) => state === 'ready');
    expect([before?.sequences, after?.sequences]).toEqual([4, 2]);
    expect(after?.memoryBytes).toBeLessThan(before?.memoryBytes ?? 0);
  });

  it('fail no request that arrives while they change', async () => {
    const ask = (): Promise<unknown> => openai.chat.completions.create({ model: 'coder', messages, max_tokens: 2 });
    await ask();
    await expect(Promise.all([ask(), set({ sequences: 3 }).then(ask), ask()])).resolves.toHaveLength(3);
  });

  it('let two machines agree on a completion with a quantized cache', async () => {
    const request = { model: 'coder', messages, max_tokens: 48, temperature: 1, quorum: 2 };
    expect((await openai.chat.completions.create(request)).usage?.completion_tokens).toBe(48);
  });

  it('survive a restart, and go with their model', async () => {
    const { settings } = await report();
    await grid.coordinator.stop();
    await grid.restartCoordinator();
    expect(await report()).toMatchObject({ contextSize: 512, settings });
    await grid.client.remove('/api/models/tiny');
    expect(await set({ aliases: ['coder'] }, 'narrow')).toMatchObject({ settings: { aliases: ['coder'] } });
  });
});

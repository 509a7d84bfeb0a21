import path from 'node:path';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { ModelReport } from '#contract/inference/models.ts';
import { AnswerReceipt } from '#contract/receipts/answer-receipt.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { randomAdapter, recitingAdapter, writeAdapter } from '#tests/support/gguf/tiny-adapter.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';

import { call, newKey } from './visitors.ts';

const BASE = { recite: ' one two three four' };

describe('a model with an adapter', () => {
  let grid: Grid;
  let openai: OpenAI;
  let key = '';
  let file: (name: string) => string;

  beforeAll(async () => {
    grid = await startGrid();
    file = (name) => path.join(grid.folder, `${name}.gguf`);
    writeTinyLlama(file('base'), BASE);
    writeAdapter(file('fox'), recitingAdapter(' a big red fox', BASE));
    writeAdapter(file('foreign'), randomAdapter([{ name: 'blk.0.attn_q.weight', shape: [4_096, 4_096] }]));
    const { device } = await grid.startAgent('one', { slots: 0, sequences: 1 });
    await untilPresent(grid, [device]);
    ({ key } = await newKey(grid, 'writers'));
    openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: key, maxRetries: 0 });
  });
  afterAll(() => endWithoutLeak(grid));

  const pull = (name: string, ...more: string[]) => grid.corpgrid('models', 'pull', file(name), ...more);

  async function ask(model: string): Promise<{ text: string; receipt: string }> {
    const request = { model, messages: [{ role: 'user' as const, content: 'Say it' }], max_tokens: 4 };
    const { data, response } = await openai.chat.completions.create(request).withResponse();
    return { text: data.choices[0]?.message.content ?? '', receipt: response.headers.get('x-corpgrid-receipt') ?? '' };
  }

  it('is refused with a fix if its base is missing or is another model', async () => {
    expect(await pull('fox', '--base', 'base')).toMatchObject({ code: 2, stderr: expect.stringContaining('models pull') });
    expect(await pull('base', '--json')).toMatchObject({ code: 0 });
    expect(await pull('fox')).toMatchObject({ code: 2, stderr: expect.stringContaining('--base') });
    expect(await pull('fox', '--scale', '1')).toMatchObject({ code: 2, stderr: expect.stringContaining('--base') });
    expect(await pull('foreign', '--base', 'base')).toMatchObject({ code: 2, stderr: expect.stringContaining('for another model') });
    expect(await pull('base', '--base', 'base', '--name', 'twice')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('not an adapter'),
    });
  });

  it('has its own name, responds as it was trained, and lists its files in its receipts', async () => {
    const pulled = await pull('fox', '--base', 'base', '--json');
    expect(pulled).toMatchObject({ code: 0 });
    const report = JSON.parse(pulled.stdout) as ModelReport;
    const { adapter, sha256 } = report;
    expect(report).toMatchObject({ name: 'fox', stored: true, fitsOn: ['one'], adapter: { scale: 1 } });
    const base = ((await grid.client.get('/api/models')) as ModelReport[]).find(({ name }) => name === 'base');
    expect(base).toMatchObject({ sha256, adapter: null });
    expect(report.needsBytes).toBe((base?.needsBytes ?? 0) + (adapter?.size ?? 0));
    expect(await pull('fox', '--base', 'base', '--scale', '0', '--name', 'unchanged')).toMatchObject({ code: 0 });
    expect((await openai.models.list()).data.map(({ id }) => id).sort()).toEqual(['base', 'fox', 'unchanged']);

    expect((await ask('base')).text).toBe('one two three four');
    expect((await ask('unchanged')).text).toBe('one two three four');
    const { text, receipt } = await ask('fox');
    expect(text).toBe('a big red fox');
    const { statement } = AnswerReceipt.parse((await call(grid.url, 'GET', `/api/receipts/${receipt}`, { key })).body);
    expect(statement).toMatchObject({ model: sha256, adapter: { sha256: adapter?.sha256, scale: 1 } });
  });

  it('still works after the name of its base is removed', async () => {
    expect(await grid.corpgrid('models', 'rm', 'base')).toMatchObject({ code: 0 });
    expect(await grid.corpgrid('models', 'unload', 'fox')).toMatchObject({ code: 0 });
    const { device } = await grid.startAgent('two', { slots: 0, sequences: 1 });
    await untilPresent(grid, [device]);
    expect(await grid.corpgrid('models', 'load', 'fox', '--device', device)).toMatchObject({ code: 0 });
    expect((await ask('fox')).text).toBe('a big red fox');
  });
});

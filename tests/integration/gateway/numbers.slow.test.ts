import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { BERT_WIDTH, writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';

import { newKey } from './visitors.ts';

describe('embeddings and reranking with real models', () => {
  let grid: Grid;
  let key = '';

  beforeAll(async () => {
    grid = await startGrid();
    const models = ['vectors', 'scores'].map((name) => path.join(grid.folder, `${name}.gguf`));
    for (const file of models) writeTinyBert(file, { reranks: file.endsWith('scores.gguf') });
    const { device } = await grid.startAgent('one', { slots: 0, models });
    await untilPresent(grid, [device]);
    ({ key } = await newKey(grid, 'readers'));
  });
  afterAll(async () => endWithoutLeak(grid));

  async function ask(endpoint: string, body: object): Promise<{ status: number; body: unknown }> {
    const headers = { 'content-type': 'application/json', authorization: `Bearer ${key}` };
    const response = await fetch(`${grid.url}/v1/${endpoint}`, { method: 'POST', headers, body: JSON.stringify(body) });
    return { status: response.status, body: await response.json() };
  }

  it('are served by the API, and chat requests to them are refused', async () => {
    const embedded = await ask('embeddings', { model: 'vectors', input: ['the fox', 'a tree'] });
    expect(embedded).toMatchObject({ status: 200, body: { data: [{ index: 0 }, { index: 1 }] } });
    const { data } = embedded.body as { data: { embedding: number[] }[] };
    expect(data.map(({ embedding }) => embedding.length)).toEqual([BERT_WIDTH, BERT_WIDTH]);
    const ranked = await ask('rerank', { model: 'scores', query: 'fox', documents: ['the fox', 'a tree'] });
    expect(ranked).toMatchObject({ status: 200, body: { results: [{ relevance_score: expect.any(Number) }, {}] } });
    const messages = [{ role: 'user', content: 'hello' }];
    expect(await ask('chat/completions', { model: 'vectors', messages })).toMatchObject({ status: 400 });
  });
});

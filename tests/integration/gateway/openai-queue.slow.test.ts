import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { ModelReport } from '#contract/inference/models.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { newKey } from './visitors.ts';

const MODEL = 'tiny';
const CONTEXT = 16_384;
const WAITING = 6;

describe('a queue in front of a model', () => {
  let grid: Grid;

  beforeAll(async () => {
    grid = await startGrid();
    const file = path.join(grid.folder, `${MODEL}.gguf`);
    writeTinyLlama(file, { contextLength: CONTEXT });
    for (const name of ['a', 'b']) await grid.startAgent(name, { slots: 0, models: [file], contextSize: CONTEXT, sequences: 1 });
    await untilPresent(grid, grid.agents.map(({ device }) => device)); // prettier-ignore
  });
  afterAll(() => endWithoutLeak(grid));

  it('loads a second replica, which takes the waiting requests', async () => {
    const { key } = await newKey(grid, 'writers');
    const replicas = async (): Promise<ModelReport['replicas']> =>
      ((await grid.client.get('/api/models')) as ModelReport[]).flatMap((model) => model.replicas);
    const leave = new AbortController();
    const answers = Array.from({ length: WAITING }, async () => {
      // Repeated, so that there is a queue until the second replica is ready.
      while (!leave.signal.aborted) {
        const response = await fetch(`${grid.url}/v1/chat/completions`, {
          method: 'POST',
          headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
          body: JSON.stringify({ model: MODEL, messages: [{ role: 'user', content: 'Hello' }], max_tokens: CONTEXT - 200, stream: true }),
          signal: leave.signal,
        });
        for await (const _part of response.body ?? []);
      }
    });
    const over = Promise.allSettled(answers);
    await waitUntil('a second replica is ready', async () => (await replicas()).filter(({ state }) => state === 'ready').length === 2);
    await waitUntil('both serve', async () => (await replicas()).every(({ active }) => active === 1));
    leave.abort();
    await over;
    const free = async (): Promise<boolean> => (await replicas()).every(({ active }) => active === 0);
    await waitUntil('all slots are free again', free);
    expect(await replicas()).toHaveLength(2);
  });
});

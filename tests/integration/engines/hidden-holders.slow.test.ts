import path from 'node:path';

import { io } from 'socket.io-client';
import { expect, it, onTestFinished } from 'vitest';

import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { call } from '#tests/integration/gateway/visitors.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';

it('the waits of jobs and requests name no model that a key may not see', async () => {
  const grid = await startTestGrid();
  const file = path.join(grid.folder, 'tiny.gguf');
  writeTinyLlama(file, { contextLength: 65_536 });
  let needsBytes = 0;
  for (const name of ['secret-model', 'open']) {
    await grid.corpgrid('models', 'pull', '--no-trial', file, '--name', name, '--context', '65536');
    needsBytes = (await grid.client.configureModel(name, { sequences: 4, keepLoaded: name !== 'open' })).needsBytes ?? 0;
  }
  const memory = ['--memory', `${Math.ceil((1.3 * needsBytes) / 1024 ** 2)}M`];
  await untilPresent(grid, [(await grid.startAgent('desk', { slots: 1, more: memory })).device]);
  await grid.client.post('/v1/completions', { model: 'secret-model', prompt: 'a', max_tokens: 1 });

  const { key } = (await grid.client.post('/api/keys', { name: 'k', tenant: 'default', models: ['open'] })) as { key: string };
  const events: unknown[] = [];
  const socket = io(grid.url, { auth: { key } }).on('jobs:changed', (job: unknown) => events.push(job));
  onTestFinished(() => void socket.close());
  await socket.emitWithAck('jobs');
  const { stdout, stderr, code } = await grid.corpgrid('run', ...memory, '--no-wait', '--json', '--', 'true');
  expect(code, stderr).toBe(0);
  const waiting = grid.client.post('/v1/completions', { model: 'open', prompt: 'a', max_tokens: 1 });
  const routes = ['/api/models', '/api/jobs', `/api/jobs/${JSON.parse(stdout).id}/why`];
  const views = routes.map((route) => async () => (await call(grid.url, 'GET', route, { key })).body);
  for (const view of [...views, () => socket.emitWithAck('jobs'), () => events]) {
    await expect.poll(async () => JSON.stringify(await view()), { timeout: 30_000 }).toContain('another model (kept loaded)');
    expect(JSON.stringify(await view())).not.toContain('secret-model');
  }
  expect((await grid.corpgrid('models')).stdout).toContain('the model “secret-model” (kept loaded)');
  await grid.client.configureModel('secret-model', { keepLoaded: false });
  await waiting;
});

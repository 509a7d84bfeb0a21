import { expect, it, onTestFinished } from 'vitest';

import { startGrid } from '#tests/support/grid.ts';
import { json, scriptedHttp } from '#tests/support/scripted-http.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { servedModel } from './served-model.ts';

const COMMAND = ['batches', 'run', '--model', 'echo', '--csv', 'in.csv', '--prompt', '{Text}', '--table', 'out.csv', '--json'];

it('a table keeps its answers until the server may answer otherwise', async () => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  await grid.startAgent('first', { slots: 2 });
  const echo = servedModel(grid, 'echo');
  const serve = (word: string, ...options: string[]) =>
    echo.serve(import.meta.dirname, ...options, '--input', 'echo-server.py', '--', 'python3', 'echo-server.py', word);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n2,b\n' });
  const run = async (...more: string[]): Promise<unknown> => JSON.parse((await corpgrid(...COMMAND, ...more)).stdout);

  await serve('one');
  expect(await run()).toMatchObject({ sent: 2, failed: 0 });
  const model = await grid.client.callableModel('echo');
  await serve('one', '--idle-timeout', '1s', '--memory', '300M');
  expect(await grid.client.callableModel('echo')).toEqual({ ...model, created: expect.any(Number) });
  expect(await echo.report()).toMatchObject({ isNew: true });
  expect(await run()).toMatchObject({ reused: 2, sent: 0 });
  await serve('two');
  expect(await run()).toMatchObject({ reused: 0, sent: 2, failed: 0 });

  // With a network, the server may load any weights at each start.
  await serve('two', '--idle-timeout', '1s', '--grid-models');
  expect(await run('--no-wait')).toMatchObject({ sent: 2 });
  await expect.poll(async () => (await grid.client.batches(1)).data[0]?.status, { timeout: 120_000 }).toBe('completed');
  await echo.untilNoJob();
  expect(await run()).toMatchObject({ reused: 2, sent: 0 });
  expect(await corpgrid(...COMMAND)).toMatchObject({ code: 1, stderr: expect.stringContaining('cannot tell whether echo') });
  expect(await run('--same-weights')).toMatchObject({ reused: 2, sent: 0 });
});

it('a table keeps Ollama’s answers until its digest changes, even a moment before the run', async () => {
  const version = (created: number) => ({
    '/v1/models': json({ data: [{ id: 'echo', created }] }),
    '/api/tags': json({ models: [{ name: 'echo', size: 1, digest: `digest ${created}` }] }),
  });
  const shown = { parameters: 'num_ctx 4096', capabilities: ['embedding'], model_info: { 'general.parameter_count': 1 } };
  const vector = [0.6, 0.8];
  const replies = {
    ...version(1),
    '/api/show': json(shown),
    '/api/ps': json({ models: [] }),
    '/api/embed': json({ embeddings: [vector], prompt_eval_count: 1 }),
    '/v1/embeddings': json({ data: [{ index: 0, embedding: vector }], usage: { prompt_tokens: 1 } }),
  };
  const { url } = await scriptedHttp(replies);
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  await grid.startAgent('first', { more: ['--upstream', `${url}/v1`] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n' });
  const run = async (): Promise<unknown> => JSON.parse((await corpgrid(...COMMAND)).stdout);
  expect(await run()).toMatchObject({ sent: 1, failed: 0 });
  expect(await run()).toMatchObject({ reused: 1, sent: 0 });
  Object.assign(replies, version(2));
  expect(await run()).toMatchObject({ reused: 0, sent: 1, failed: 0 });
});

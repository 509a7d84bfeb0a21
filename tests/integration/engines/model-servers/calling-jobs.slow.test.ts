import { expect, it, onTestFinished } from 'vitest';

import { startGrid } from '#tests/support/grid.ts';

import { servedModel } from './served-model.ts';

it.for([
  { slots: 2, shards: 12 },
  { slots: 1, shards: 1 },
])('a job that fills all $slots slots makes room for the server that it calls', async ({ slots, shards }) => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const echo = servedModel(grid, 'echo');
  await echo.serve(import.meta.dirname, '--input', 'echo-server.py', '--', 'python3', 'echo-server.py', 'echo');
  await grid.startAgent('first', { slots });
  const { key } = await grid.client.createKey({ name: 'sales', tenant: 'sales', role: 'submitter' });

  const { code, stdout, stderr } = await servedModel(grid, 'echo', key).askFromJob('hi', '--array', `1-${shards}`);
  expect([code, stdout.match(/echo hi/g)?.length], stderr).toEqual([0, shards]);
  expect(await echo.jobs()).toHaveLength(1);
});

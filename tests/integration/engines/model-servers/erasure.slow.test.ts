import { spawnSync } from 'node:child_process';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { type Grid, startGrid } from '#tests/support/grid.ts';

import { servedModel } from './served-model.ts';

const POLL = { timeout: 60_000, interval: 200 };
const SECRET = 'the salary of the chief';

const filesWithSecret = (grid: Grid) =>
  spawnSync('grep', ['-rlF', '-D', 'skip', SECRET, path.join(grid.folder, 'first')], { encoding: 'utf8' }).stdout;

async function serveEcho(grid: Grid) {
  const echo = servedModel(grid, 'echo');
  await echo.serve(import.meta.dirname, '--input', 'echo-server.py', '--', 'python3', 'echo-server.py', 'echo');
  return echo;
}

it.for(['running', 'stopped', 'running again'])(
  'a machine erases a tenant’s prompts from the files of a server that is %s',
  async (state) => {
    const grid = await startGrid();
    onTestFinished(() => grid.end());
    let agent = await grid.startAgent('first');
    const echo = await serveEcho(grid);
    const { key } = await grid.client.createKey({ name: 'sales', tenant: 'sales', role: 'submitter' });
    expect(await servedModel(grid, 'echo', key).ask(SECRET)).toBe(`echo ${SECRET}`);
    if (state !== 'running') {
      await grid.client.modelAction('echo', 'unload');
      await echo.untilNoJob();
      await expect.poll(() => filesWithSecret(grid), POLL).toContain('/builds/');
      expect(agent.output()).not.toContain('HOST_LOST');
      await (state === 'stopped' ? agent.stop() : agent.kill());
      agent = await grid.startAgent('first');
    }
    if (state === 'running again') expect(await echo.ask('hi')).toBe('echo hi');
    expect(filesWithSecret(grid)).toContain('home/prompts');

    await grid.client.post('/api/pools', { name: 'closed', tenants: ['default'] });
    expect(await grid.corpgrid('pools', 'add', 'closed', agent.device)).toMatchObject({ code: 0 });
    await expect.poll(() => grid.client.get('/api/erasures'), POLL).toMatchObject([{ tenant: 'sales', confirmed: 1 }]);
    expect(filesWithSecret(grid)).toBe('');
    expect(await echo.ask('next')).toBe('echo next');
    expect(await echo.exec('cat ~/prompts')).toBe('next\n');
  },
);

it('a machine that left a pool while it was off erases the prompts of that pool’s jobs', async () => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const agent = await grid.startAgent('first', { slots: 2 });
  await grid.client.post('/api/pools', { name: 'eu', tenants: ['*'] });
  expect(await grid.corpgrid('pools', 'add', 'eu', agent.device)).toMatchObject({ code: 0 });
  const echo = await serveEcho(grid);
  const { key } = await grid.client.createKey({ name: 'sales', tenant: 'sales', role: 'submitter' });
  const run = await servedModel(grid, 'echo', key).askFromJob(SECRET, '--pool', 'eu', '--name', 'ask');
  expect(run.stdout, run.stderr).toContain(`echo ${SECRET}`);

  // The job's own files have the same scope, and would cause the erasure too.
  const [job] = await grid.client.jobs(1, undefined, { name: 'ask' });
  expect(await grid.corpgrid('delete', job?.id ?? '')).toMatchObject({ code: 0 });
  await expect.poll(() => grid.client.get('/api/erasures'), POLL).toMatchObject([{ confirmed: 1 }]);
  await grid.client.modelAction('echo', 'unload');
  await echo.untilNoJob();
  await expect.poll(() => filesWithSecret(grid), POLL).toContain('/builds/');

  await agent.stop();
  expect(await grid.corpgrid('pools', 'remove', 'eu', agent.device)).toMatchObject({ code: 0 });
  await grid.startAgent('first');
  await expect.poll(() => grid.client.get('/api/erasures'), POLL).toMatchObject([{ confirmed: 1 }, { confirmed: 1 }]);
  expect(filesWithSecret(grid)).toBe('');
});

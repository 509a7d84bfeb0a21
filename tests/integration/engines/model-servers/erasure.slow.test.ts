import { spawnSync } from 'node:child_process';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { startGrid } from '#tests/support/grid.ts';

import { servedModel } from './served-model.ts';

const POLL = { timeout: 60_000, interval: 200 };
const SECRET = 'the salary of the chief';

it.for(['running', 'stopped', 'running again'])(
  'a machine erases a tenant’s prompts from the files of a server that is %s',
  async (state) => {
    const grid = await startGrid();
    onTestFinished(() => grid.end());
    let agent = await grid.startAgent('first');
    const filesWithSecret = () =>
      spawnSync('grep', ['-rlF', '-D', 'skip', SECRET, path.join(grid.folder, 'first')], { encoding: 'utf8' }).stdout;
    const echo = servedModel(grid, 'echo');
    await echo.serve(import.meta.dirname, '--input', 'echo-server.py', '--', 'python3', 'echo-server.py', 'echo');
    const { key } = await grid.client.createKey({ name: 'sales', tenant: 'sales', role: 'submitter' });
    expect(await servedModel(grid, 'echo', key).ask(SECRET)).toBe(`echo ${SECRET}`);
    if (state !== 'running') {
      await grid.client.modelAction('echo', 'unload');
      await echo.untilNoJob();
      await expect.poll(filesWithSecret, POLL).toContain('/builds/');
      expect(agent.output()).not.toContain('HOST_LOST');
      await (state === 'stopped' ? agent.stop() : agent.kill());
      agent = await grid.startAgent('first');
    }
    if (state === 'running again') expect(await echo.ask('hi')).toBe('echo hi');
    expect(filesWithSecret()).toContain('home/prompts');

    await grid.client.post('/api/pools', { name: 'closed', tenants: ['default'] });
    expect(await grid.corpgrid('pools', 'add', 'closed', agent.device)).toMatchObject({ code: 0 });
    await expect.poll(() => grid.client.get('/api/erasures'), POLL).toMatchObject([{ tenant: 'sales', confirmed: 1 }]);
    expect(filesWithSecret()).toBe('');
    expect(await echo.ask('next')).toBe('echo next');
    expect(await echo.exec('cat ~/prompts')).toBe('next\n');
  },
);

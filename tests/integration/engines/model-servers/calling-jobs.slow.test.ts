import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';

import { type ServedModel, servedModel } from './served-model.ts';

/** Jobs call a server on the only machine, which has one slot and whose user allows one core. The tests continue one another. */

let grid: Grid;
let agent: AgentProcess;
beforeAll(async () => {
  grid = await startGrid();
  agent = await grid.startAgent('first', { slots: 1 });
  const limits = ['--cores', '1', '--memory', '8G', '--state', path.join(grid.folder, 'first')];
  expect(await grid.corpgrid('agent', 'set', ...limits)).toMatchObject({ code: 0 });
  expect(await grid.corpgrid('tenants', 'set', 'default', '--max-running', '1')).toMatchObject({ code: 0 });
});
afterAll(() => grid.end());

async function serve(...flags: string[]): Promise<ServedModel> {
  const echo = servedModel(grid, 'echo');
  await echo.serve(import.meta.dirname, ...flags, '--input', 'echo-server.py', '--', 'python3', 'echo-server.py', 'echo');
  return echo;
}

/** The job's three shards get their replies, and none is interrupted or repeated. */
async function expectReplies(model: ServedModel): Promise<void> {
  const { code, stdout, stderr } = await model.askFromJob('hi', '--array', '1-3');
  expect([code, stdout.match(/echo hi/g)?.length], stderr).toEqual([0, 3]);
  expect(stderr).not.toMatch(/suspended|released/);
}

it('refuses a request if no machine can build the server', async () => {
  const echo = await serve('--conda', 'python=3.12');
  await expect(echo.ask('hi')).rejects.toThrow('no connected machine can build its server');
  expect((await echo.report())?.jobs?.[0]?.reason).toContain('builder');
});

it('builds and starts the server beside a job that has the slot, the core and the quota', async () => {
  const echo = await serve('--conda', 'python=3.13');
  await echo.untilNoJob();
  expect(await grid.corpgrid('builders', 'add', agent.device)).toMatchObject({ code: 0 });
  await expectReplies(echo);
  expect(await echo.jobs()).toHaveLength(2);
});

it('runs another tenant’s job beside a server that is kept loaded, also after a restart', async () => {
  const echo = servedModel(grid, 'echo');
  const replica = await echo.job();
  expect(await grid.corpgrid('models', 'set', 'echo', '--min-replicas', '1')).toMatchObject({ code: 0 });
  await grid.coordinator.kill();
  await grid.restartCoordinator();
  await echo.until('ready');
  const { key } = await grid.client.createKey({ name: 'sales', tenant: 'sales', role: 'submitter' });
  await expectReplies(servedModel(grid, 'echo', key));
  expect(await echo.job()).toBe(replica);
  expect(await grid.corpgrid('models', 'set', 'echo', '--min-replicas', '0')).toMatchObject({ code: 0 });
});

it('tells a job that it holds the server’s memory, and serves it once it asks for less', async () => {
  const echo = await serve('--memory', '5G');
  await echo.untilNoJob();
  const { code, stdout, stderr } = await echo.askFromJob('hi', '--memory', '5G');
  expect(code).not.toBe(0);
  expect(stdout + stderr).toMatch(/hold the GPU or memory that the server needs.*less `--memory`/);
  expect(await echo.askFromJob('hi', '--memory', '1G')).toMatchObject({ code: 0, stdout: expect.stringContaining('echo hi') });
});

it('an agent with a running server stops while its coordinator is down', async () => {
  await servedModel(grid, 'echo').until('ready');
  await grid.coordinator.stop();
  expect(await agent.stop()).toBe(0);
  expect(agent.output()).not.toContain('actor crashed');
});

import path from 'node:path';

import { expect, it } from 'vitest';

import { busiestDescendantSeconds, childrenOf } from '#tests/support/process-list.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import { submitWalk, type Walk, walkAlone } from '#tests/support/walk-job.ts';

import { startAgents, startTestGrid, untilPresent } from './grid-under-test.ts';

const WALK: Walk = ['200', '16000000', '7'];

it('a paused machine releases its shard with a checkpoint, stays paused over a restart, and works again when resumed', async () => {
  const grid = await startTestGrid({ logLevel: 'info' });
  const [first] = await startAgents(grid, ['desk']);
  if (first === undefined) throw new Error('no agent');
  const { device } = first;
  const state = ['--state', path.join(grid.folder, 'desk')];
  const id = await submitWalk(grid.client, WALK, 86_400);
  const attempts = async (): Promise<string[]> => (await grid.client.shard(id, 0)).attempts.map((attempt) => attempt.state);
  // A process that is still starting has nothing to save.
  await waitUntil('the module computes', () => busiestDescendantSeconds(first.pid) >= 2, 60_000, 250);

  const paused = await grid.corpgrid('agent', 'pause', '--for', '1h', ...state, '--json');
  expect([paused.code, JSON.parse(paused.stdout)]).toMatchObject([0, { name: 'desk', device, paused: { until: expect.any(Number) } }]);
  await waitUntil('nothing of the grid runs there', () => childrenOf(first.pid).length === 0);
  await waitUntil('its shard was released', async () => (await attempts()).join() === 'released');
  expect((await grid.corpgrid('devices')).stdout).toMatch(/ paused by its owner until /);
  expect((await grid.corpgrid('jobs', id, '--why')).stdout).toContain('was paused by its owner');

  await first.stop();
  const again = await grid.startAgent('desk');
  await untilPresent(grid, [device]);
  expect((await grid.client.device(device)).paused).toEqual((JSON.parse(paused.stdout) as { paused: object }).paused);
  expect((await grid.corpgrid('agent', 'status', ...state)).stdout).toMatch(/^desk is paused by its owner until /);
  expect(childrenOf(again.pid)).toEqual([]);

  expect((await grid.corpgrid('agent', 'resume', ...state)).code).toBe(0);
  await waitUntil('the job is done', async () => (await grid.client.job(id)).state === 'done', 200_000);
  expect(await attempts()).toEqual(['released', 'voted']);
  expect(grid.coordinator.output()).toContain('a shard resumes from a checkpoint');
  const output = await (await grid.client.output(id, 0)).arrayBuffer();
  expect(Buffer.from(output).equals(walkAlone(WALK))).toBe(true);
});

import { readdir, readFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { MIN_PART_BYTES } from '#agent/bundle/output-parts.ts';
import { VoteLog } from '#agent/link/vote-log.ts';
import { INLINE_LIMIT } from '#contract/primitives.ts';
import { submitPicture, untilOver } from '#tests/support/fault-job.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { startProxy } from '#tests/support/proxy.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid } from './grid-under-test.ts';

it('a large result of a machine that is offline outlives its agent, and is uploaded when both are back', async () => {
  const grid = await startTestGrid();
  const line = await startProxy(grid.url);
  onTestFinished(() => line.close());
  const agent = await grid.startAgent('away', { url: line.url });
  const job = await submitPicture(grid.client, { side: 64, tile: 64, samples: 256, quorum: 1 });
  const state = path.join(grid.folder, agent.name);
  // The agent has the module and its input, so it no longer needs the grid.
  const started = async (): Promise<boolean> =>
    (await readdir(path.join(state, 'work'), { recursive: true })).some((n) => n.endsWith('output'));
  await waitUntil('its shard runs', started);
  line.cut();
  const kept = async () => (await VoteLog.open(path.join(state, 'votes.journal'), logRecord())).found.filter((one) => !one.isAcknowledged);
  await waitUntil('its result is on the disk', async () => (await kept()).length > 0);
  await agent.kill();
  line.repair();
  await grid.startAgent('away', { url: line.url });

  expect((await untilOver(grid.client, job)).state).toBe('done');
  const { votes, attempts, output } = await grid.client.shard(job, 0);
  expect(output?.size).toBeGreaterThan(INLINE_LIMIT);
  // It may have been given the shard again before it could report that it has the result.
  expect(votes.find((vote) => vote.state === 'accepted')?.fence).toEqual(attempts[0]?.fence);
  await waitUntil('nothing is left to deliver', async () => (await kept()).length === 0);
  await waitUntil('its copy of the result is gone', async () => (await readdir(path.join(state, 'outputs'))).length === 0);
});

it.runIf(hasFullSandbox)('an output file that was moved into the journal outlives its agent', async () => {
  const grid = await startTestGrid();
  const agent = await grid.startAgent('slow');
  const state = path.join(grid.folder, agent.name);
  expect(await grid.corpgrid('agent', 'set', '--state', state, '--bandwidth', '1Mbit')).toMatchObject({ code: 0 });
  const { folder, corpgrid } = await userFolder(grid, {});
  const running = corpgrid('run', '--output', 'large', '--', 'sh', '-c', `head -c ${MIN_PART_BYTES} /dev/urandom >large`);
  await waitUntil(
    'its result is on the disk',
    async () => (await VoteLog.open(path.join(state, 'votes.journal'), logRecord())).found.length > 0,
  );
  await agent.kill();
  const [, part = ''] = (await readdir(path.join(state, 'outputs'))).sort();
  const made = await readFile(path.join(state, 'outputs', part));
  await grid.corpgrid('agent', 'set', '--state', state, '--bandwidth', 'none');
  await grid.startAgent('slow');

  expect(await running).toMatchObject({ code: 0 });
  expect((await readFile(path.join(folder, 'results/large'))).equals(made)).toBe(true);
  await waitUntil('its copy of the result is gone', async () => (await readdir(path.join(state, 'outputs'))).length === 0);
});

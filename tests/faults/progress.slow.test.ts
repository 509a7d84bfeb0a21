import { randomUUID } from 'node:crypto';

import { expect, it, onTestFinished } from 'vitest';

import { packDefinition } from '#sdk/client/pack-job.ts';
import { submitPacked } from '#sdk/client/submit-job.ts';
import { startGrid } from '#tests/support/grid.ts';
import { folderWith } from '#tests/support/packed-jobs.ts';

it('a job shows the progress of a shard again when its silent machine returns', async () => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const agent = await grid.startAgent('desk', { slots: 1 });
  const id = randomUUID();
  const definition = { run: ['sh', '-c', 'echo progress 40% >&2; sleep 600'], limits: { memoryMiB: 64 } };
  await submitPacked(grid.client, [await packDefinition(definition, await folderWith({}), id)]);
  const fraction = async () => (await grid.client.job(id)).progress?.fraction;
  await expect.poll(fraction).toBe(0.4);

  agent.freeze();
  await expect.poll(fraction).toBe(0);
  agent.thaw();
  await expect.poll(fraction).toBe(0.4);
});

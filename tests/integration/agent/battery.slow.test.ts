import { expect, it, onTestFinished } from 'vitest';

import { statusOf } from '#contract/api/device-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { startGrid } from '#tests/support/grid.ts';
import { laptop } from '#tests/support/laptop.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('on battery the local agent takes all work, and another agent only that with --power any', async () => {
  const { systemRoot, plug } = await laptop(await temporaryFolder('laptop'));
  await plug(0);
  const grid = await startGrid({ withAgent: true, environment: { CORPGRID_SYSTEM_ROOT: systemRoot } });
  onTestFinished(() => grid.end());
  const echo = (...flags: string[]) => grid.corpgrid('run', '--no-workdir', ...flags, '--', 'echo', 'ran');

  expect(await echo()).toMatchObject({ code: 0, stdout: 'ran\n' });
  await expect.poll(async () => (await grid.client.devices()).map((one) => [one.power, statusOf(one)])).toEqual([['battery', 'idle']]);

  const [local] = await grid.client.devices();
  expect(await grid.corpgrid('drain', local?.id ?? '')).toMatchObject({ code: 0 });
  await grid.startAgent('laptop', { systemRoot });
  const { id } = JSON.parse((await echo('--no-wait', '--json')).stdout) as JobSummary;
  await expect.poll(async () => (await grid.client.job(id)).waiting?.text).toContain('`--power any` allows battery');
  expect(await echo('--power', 'any')).toMatchObject({ code: 0, stdout: 'ran\n' });
  expect((await grid.client.job(id)).counts.pending).toBe(1);
  expect(await echo('--power', 'battery')).toMatchObject({ code: 2, stderr: expect.stringContaining('give mains, or any') });
});

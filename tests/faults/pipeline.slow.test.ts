import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { readFiles } from '#tests/support/file-sets.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startAgents, startTestGrid } from './grid-under-test.ts';

const EXAMPLE = path.join(import.meta.dirname, '..', '..', 'examples', 'pipeline');

it('a pipeline gives the same files when the coordinator and an agent are killed in each step', { timeout: 280_000 }, async () => {
  const grid = await startTestGrid();
  const agents = await startAgents(grid, ['ada', 'blaise']);
  const example = await readFiles(EXAMPLE);
  // The steps of the example would end before a fault could hit them.
  const slow = example['pipeline.yaml']?.replaceAll('run: ', 'run: sleep 3 && ') ?? '';
  const { folder, corpgrid } = await userFolder(grid, { ...example, 'slow.yaml': slow });
  const calm = await corpgrid('submit', 'pipeline.yaml', '--out', 'results');
  expect(calm.code, calm.stderr).toBe(0);
  const before = new Set((await grid.client.jobs()).map(({ id }) => id));

  let early: unknown;
  const run = corpgrid('submit', 'slow.yaml', '--out', 'again').then((ended) => (early = ended));
  for (const name of ['split', 'sum', 'merge']) {
    const running = { job: '', device: '' };
    await waitUntil(`an attempt of ${name}`, async () => {
      expect(early, 'the command has ended before its last fault').toBeUndefined();
      const job = (await grid.client.jobs()).find((each) => each.name === name && !before.has(each.id));
      const leased = job && (await grid.client.shardReports(job.id, 0)).find(({ state }) => state === 'leased');
      Object.assign(running, { job: job?.id, device: leased?.device });
      return leased !== undefined;
    }).catch(async (cause: unknown) => {
      const steps = (await grid.client.jobs()).filter(({ id }) => !before.has(id));
      const states = steps.map(async (job) => [
        job.name,
        job.state,
        await grid.client.get(`/api/jobs/${job.id}/why`),
        await grid.client.shardReports(job.id, 0),
      ]);
      throw new Error(`${JSON.stringify(await Promise.all(states))}\n${grid.coordinator.output()}`, { cause });
    });
    const victim = agents.find(({ device }) => device === running.device)?.name ?? '';
    await Promise.all([grid.agents.findLast((agent) => agent.name === victim)?.kill(), grid.coordinator.kill()]);
    await grid.restartCoordinator();
    expect((await grid.client.job(running.job)).state).toBe('running');
    await grid.startAgent(victim);
  }
  const ended = await run;
  expect(ended.code, ended.stderr).toBe(0);

  const totals = await Promise.all(['results', 'again'].map((out) => readFile(path.join(folder, out, 'totals.csv'), 'utf8')));
  expect(totals).toEqual(Array(2).fill('east,344\nnorth,503\nsouth,151\nwest,274\n'));
  const verified = await corpgrid('verify', 'again', '--grid-key', grid.gridKey, '--json');
  expect(JSON.parse(verified.stdout)).toMatchObject({ invalid: 0, sources: [4, 1].map((receipts) => ({ state: 'valid', receipts })) });
});

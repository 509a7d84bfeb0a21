import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { createGridClient } from '#sdk/client/grid-client.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { newToken } from './visitors.ts';

it('access to the data folder is enough to replace a lost admin key, with the coordinator running or stopped', async () => {
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  const recover = (): ReturnType<typeof grid.corpgrid> => grid.corpgrid('keys', 'recover', '--data', path.join(grid.folder, 'data'));
  const whoami = (key: string) => createGridClient({ url: grid.url, key }).whoami();

  const first = await recover();
  expect(first).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/created the admin key .*\nstill valid: .*"first admin"/) as string,
  });
  expect(await whoami(first.stdout.trim())).toMatchObject({ role: 'admin', name: expect.stringMatching(/^recovered by /) as string });
  await waitUntil('the coordinator logs it', () => grid.coordinator.output().includes('created by `corpgrid keys recover` is in use'));

  await grid.coordinator.stop();
  const second = await recover();
  expect(second.code).toBe(0);
  await grid.restartCoordinator();
  for (const { stdout } of [first, second]) expect(await whoami(stdout.trim())).toMatchObject({ role: 'admin' });

  const elsewhere = await grid.corpgrid('keys', 'recover', '--data', path.join(grid.folder, 'none'));
  expect(elsewhere).toMatchObject({
    code: 2,
    stdout: '',
    stderr: expect.stringMatching(/no database in .*\n.*fix: .*DATABASE_URL/) as string,
  });
});

it('a leaked enrolment token can be revoked before it expires', async () => {
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  const tokens = async (): Promise<{ id: string; usesLeft: number }[]> =>
    JSON.parse((await grid.corpgrid('tokens', 'list', '--json')).stdout) as { id: string; usesLeft: number }[];
  const [leaked, other] = [await newToken(grid), await newToken(grid)];
  expect(await tokens()).toMatchObject([{ usesLeft: 1 }, { usesLeft: 1 }]);
  expect(await grid.corpgrid('tokens', 'revoke', leaked)).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^revoked [0-9a-f]{16}; /) as string,
  });
  const [left, ...more] = await tokens();
  expect(more).toEqual([]);
  const join = ['agent', '--url', grid.url, '--state', path.join(grid.folder, 'state'), '--token'];
  expect(await grid.corpgrid(...join, leaked)).toMatchObject({ code: 2, stderr: expect.stringContaining('revoked') as string });
  expect((await grid.corpgrid('tokens', 'revoke', left?.id ?? '')).code).toBe(0);
  expect(await grid.corpgrid('tokens', 'revoke', other)).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/no token .*\n.*tokens list/) as string,
  });
});

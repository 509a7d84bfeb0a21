import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { isAlive } from '#runtime/os/processes.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid } from './grid-under-test.ts';

it('a coordinator whose actors fail permanently exits and reports why', async () => {
  const folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-give-up-'));
  const server = await openDatabase({ dataFolder: folder, log: { info: () => undefined, warn: () => undefined, error: () => undefined } });
  onTestFinished(async () => {
    await server.close();
    await rm(folder, { recursive: true, force: true });
  });
  const grid = await startTestGrid({ environment: { DATABASE_URL: server.url } });
  // Simulates a defect that no restart fixes.
  const admin = await connectSql(server.url, 30_000);
  await admin.query('alter table api_keys rename to lost');
  await admin.close();

  const outsider = createGridClient({ url: grid.url, key: `cg_${'0'.repeat(16)}_${'0'.repeat(32)}` });
  await waitUntil('the coordinator ended', async () => {
    await outsider.whoami().catch(() => undefined);
    return !isAlive(grid.coordinator.pid);
  });
  expect(await grid.coordinator.stop()).toBe(1);
  // Its output may arrive after its exit event.
  await waitUntil('the coordinator logged the cause', () =>
    grid.coordinator.output().includes('the coordinator stopped after repeated failures'),
  );
});

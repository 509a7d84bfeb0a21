import path from 'node:path';

import { expect, it } from 'vitest';

import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid } from './grid-under-test.ts';

it('db backup and db compact explain a lost PostgreSQL connection without a stack trace', async () => {
  const grid = await startTestGrid();
  const data = path.join(grid.folder, 'data');
  const url = (await runningUrl(data)) ?? '';
  const locker = await connectSql(url, 60_000);
  const killer = await connectSql(url, 60_000);
  await locker.query('begin');
  await locker.query('lock batch_results');
  const terminate = `select pg_terminate_backend(pid) from pg_locks where not granted and relation = 'batch_results'::regclass`;
  for (const args of [['backup', path.join(grid.folder, 'backups')], ['compact']]) {
    let hasEnded = false;
    const command = grid.corpgrid('db', ...args, '--data', data).finally(() => (hasEnded = true));
    await waitUntil('the command has ended', async () => (await killer.query(terminate)) && hasEnded);
    const { stderr } = await command;
    expect(stderr).toContain('PostgreSQL failed during the command');
    expect(stderr).not.toMatch(/^\s+at /m);
  }
  await Promise.all([locker.close(), killer.close()]);
});

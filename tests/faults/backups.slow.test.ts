import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { watch } from 'node:fs';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { getPriority } from 'node:os';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { connectSql } from '#runtime/database/sql-client.ts';
import { isAlive } from '#runtime/os/processes.ts';
import { ADVISORY_LOCKS } from '#store/postgres/advisory-locks.ts';
import { damage } from '#tests/support/damage.ts';
import { startPostgres15 } from '#tests/support/postgres-15.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startAgents, startTestGrid } from './grid-under-test.ts';

it('a backup that is killed halfway leaves the previous one restorable', async () => {
  const backups = await temporaryFolder('backups');
  const grid = await startTestGrid({ more: ['--backup', backups] });
  const at = (name: string): string => path.join(grid.folder, name);
  const backUp = ['db', 'backup', backups, '--data', at('data')];
  const restore = (name: string) => grid.corpgrid('db', 'restore', backups, '--data', at(name));
  await waitUntil('the first backup is made', async () => typeof (await grid.client.maintenance()).backup?.lastAt === 'number');
  await startAgents(grid, ['desk']);
  const { stdout: numbers } = await grid.corpgrid('run', '--name', 'old', '--no-workdir', '--', 'seq', '9999');
  expect(await grid.corpgrid(...backUp)).toMatchObject({ code: 0 });
  await writeFile(at('large'), randomBytes(100 * 1024 ** 2));
  expect(await grid.corpgrid('run', '--no-workdir', '--input', at('large'), '--', 'true')).toMatchObject({ code: 0 });
  await grid.corpgrid('log', '--kept', at('head'));

  const drafts = path.join(backups, 'backup-objects/tmp');
  const killed = spawn(process.execPath, [CORPGRID, ...backUp], { stdio: 'ignore', detached: true });
  const watcher = watch(drafts).once('change', () => process.kill(-Number(killed.pid), 'SIGKILL'));
  expect(await once(killed, 'exit').finally(() => watcher.close())).toEqual([null, 'SIGKILL']);
  expect(await restore('restored')).toMatchObject({ code: 0, stderr: expect.stringContaining('revocations and deletions are undone') });

  expect(await grid.corpgrid(...backUp)).toMatchObject({ code: 0, stdout: expect.stringContaining('backup-000003') });
  expect([await readdir(drafts), (await readdir(backups)).length]).toEqual([[], 4]);
  await damage(path.join(backups, 'backup-000003.export'), 'cut short');
  expect(await restore('other')).toMatchObject({ code: 2, stderr: expect.stringMatching(/is damaged.*restore \S+backup-000002/s) });

  await grid.coordinator.stop();
  await grid.joinCoordinator({ folder: 'restored', port: new URL(grid.url).port });
  expect((await grid.corpgrid('logs', 'old', '--stdout')).stdout).toContain(numbers.slice(-5));
  expect(await grid.client.verifyObjects(false)).toMatchObject({ objects: 1, damaged: [], missing: [] });
  expect((await grid.corpgrid('events')).stdout).toContain('restore');
  expect((await grid.corpgrid('log', '--kept', at('head'))).stderr).toContain('A restore from a backup');
}, 240_000);

it('a restore repeats the options of `up`, and the local agent keeps its device', async () => {
  const backups = await temporaryFolder('backups');
  const grid = await startTestGrid({ more: ['--tls', 'auto', '--with-agent', '--listen', '127.0.0.1'] });
  const at = (name: string): string => path.join(grid.folder, name);
  const run = (name: string) => grid.corpgrid('run', '--name', name, '--no-workdir', '--', 'echo', name);
  await run('old');
  const [before] = await grid.client.devices();
  await grid.corpgrid('db', 'backup', backups, '--data', at('data'));
  await grid.coordinator.stop();
  const { stdout } = await grid.corpgrid('db', 'restore', backups, '--data', at('restored'));
  expect(stdout).toMatch(/ up --data \S+restored --backup \S+ --listen 127.0.0.1 .*--with-agent .*--tls auto\n/);

  await grid.joinCoordinator({ folder: 'restored', port: new URL(grid.url).port, more: ['--tls', 'auto', '--with-agent'] });
  expect(await run('new')).toMatchObject({ code: 0, stdout: 'new\n' });
  expect(await grid.client.devices()).toMatchObject([{ id: before?.id, trusted: true }]);
  for (const name of ['old', 'new']) {
    await grid.corpgrid('results', name, '--out', at(name));
    expect(await grid.corpgrid('verify', at(name), '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
  }
}, 240_000);

it('the automatic backup has a process of low priority, which cleans up and ends with its coordinator', async () => {
  const postgres = await startPostgres15();
  onTestFinished(() => postgres.end());
  const grid = await startTestGrid({ environment: { DATABASE_URL: postgres.url } });
  await grid.coordinator.stop();
  const backups = await temporaryFolder('backups');
  const blocker = await connectSql(postgres.url, 10_000);
  onTestFinished(() => blocker.close());
  const locks = (condition: string) => blocker.query(`select from pg_locks where ${condition}`);

  for (const end of ['stop', 'kill'] as const) {
    // The dump waits for this table, which an idle grid does not use.
    await blocker.query('begin; lock table vote_signatures');
    const coordinator = await grid.joinCoordinator({ folder: 'data', more: ['--backup', backups] });
    const isWaiting = `relation = 'vote_signatures'::regclass and not granted`;
    await waitUntil('the dump waits', async () => (await locks(isWaiting)).length > 0, 60_000);
    const child = Number(await readFile(`/proc/${coordinator.pid}/task/${coordinator.pid}/children`, 'utf8'));
    expect(getPriority(child)).toBeGreaterThan(0);
    await coordinator[end]();
    await waitUntil('its process has ended', () => !isAlive(child));
    expect(await readdir(backups)).toEqual(['backup-objects']);
    await blocker.query('rollback');
    await waitUntil('the server has released the lock', async () => (await locks(`classid = ${ADVISORY_LOCKS.backup}`)).length === 0);
  }
}, 240_000);

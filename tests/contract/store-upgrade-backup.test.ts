import { randomBytes } from 'node:crypto';
import { readdir, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';
import { expect, it, onTestFinished, vi } from 'vitest';

import { migrate, openOrm } from '#runtime/database/orm.ts';
import { realHost } from '#runtime/host.ts';
import { UPGRADE_BACKUPS } from '#store/dump/backup-folder.ts';
import { readHeader } from '#store/dump/dump-file.ts';
import { gridTables } from '#store/dump/dump-tables.ts';
import { backUpBeforeUpgrade } from '#store/dump/upgrade-backup.ts';
import { migrations } from '#store/migrations.ts';
import { clusterSecret, GRID_KEY } from '#store/postgres/cluster-secret.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { contents, opened, tables, take, usePostgres } from './store-exports.ts';

usePostgres();

const FIRST_RELEASE = '2026-12-22-listed-jobs';
const LAST_RELEASE = '2027-01-04-warned-outputs';
const dbOf = (orm: MikroORM) => orm.em.fork().getKysely<unknown>();

async function setUp(last: string | null) {
  const orm = await opened('empty');
  const dataFolder = await temporaryFolder('upgrade');
  const folder = path.join(dataFolder, UPGRADE_BACKUPS);
  if (last !== null) {
    await orm.migrator.up({ to: last });
    await clusterSecret(dbOf(orm), GRID_KEY, () => randomBytes(32));
    await sql`insert into batch_results values ('b', 0, false, repeat('é"\\', 20000) || chr(10))`.execute(dbOf(orm));
  }
  const log = { info() {}, warn: vi.fn(), error() {} };
  const backUp = vi.fn((tx: ReturnType<typeof dbOf>, schema: string[]) => backUpBeforeUpgrade(tx, schema, { dataFolder }));
  const start = (on = orm) => migrate(on, { log, host: realHost(), backUp });
  const files = async (): Promise<string[]> => (await readdir(folder)).map((name) => path.join(folder, name));
  return { orm, dataFolder, folder, log, backUp, start, files };
}

it('a new database is not backed up, and neither is a current one', async () => {
  const { dataFolder, start } = await setUp(null);
  await start();
  await start();
  expect(await readdir(dataFolder)).toEqual([]);
});

it('two coordinators with one connection each make one backup, which restores the rows of the first release', async () => {
  const { orm, log, backUp, start, files } = await setUp(FIRST_RELEASE);
  await sql`create table of_another_program (n int)`.execute(dbOf(orm));
  const { connectionString: url } = orm.config.get<'driverOptions', { connectionString: string }>('driverOptions');
  const both = await Promise.all([0, 1].map(() => openOrm({ url, entities: [], migrations, log, poolSize: 1 })));
  onTestFinished(async () => void (await Promise.all(both.map((one) => one.close(true)))));
  await Promise.all(both.map((one) => start(one)));
  expect(backUp).toHaveBeenCalledOnce();
  const [file = ''] = await files();
  expect(log.warn).toHaveBeenCalledWith({}, expect.stringContaining(`corpgrid db import ${file}`));
  const target = await opened('empty');
  await take(file, target);
  const { batch_results, cluster_secrets } = await contents(orm);
  expect(await contents(target)).toMatchObject({ batch_results, cluster_secrets });
});

it('an interrupted upgrade keeps its backup once a step has committed, and replaces it before', async () => {
  const { orm, log, backUp, start, files } = await setUp(LAST_RELEASE);
  const up = orm.migrator.up.bind(orm.migrator);
  const killed = new Error('killed');
  vi.spyOn(orm.migrator, 'up').mockRejectedValueOnce(killed).mockImplementationOnce(up).mockRejectedValueOnce(killed);
  for (let tries = 0; tries < 2; tries++) await expect(start()).rejects.toThrow('killed');
  log.warn.mockClear();
  await start();
  expect(backUp).toHaveBeenCalledTimes(2);
  const [file = '', ...others] = await files();
  expect([(await readHeader(file)).schema.at(-1), others]).toEqual([LAST_RELEASE, []]);
  expect(log.warn).toHaveBeenCalledWith({}, expect.stringContaining(file));

  // The next upgrade gets a backup of its own.
  await orm.migrator.down();
  await start();
  expect(await files()).toHaveLength(2);
});

it('a database is not migrated if its backup fails', async () => {
  const { orm, folder, start } = await setUp(LAST_RELEASE);
  await writeFile(folder, '');
  await expect(start()).rejects.toMatchObject({
    message: expect.stringContaining('not migrated'),
    fix: expect.stringContaining('--backup'),
  });
  expect((await orm.migrator.getExecuted()).at(-1)?.name).toBe(LAST_RELEASE);
  await rm(folder);
  await start();
});

it('a backup has all tables of every schema', async () => {
  const orm = await opened('empty');
  for (const { name } of migrations) {
    await orm.migrator.up({ to: name });
    const { rows: unlogged } = await sql`select from pg_class where relkind = 'r' and relpersistence = 'u'`.execute(dbOf(orm));
    expect(await gridTables(dbOf(orm)), name).toHaveLength((await tables(orm)) - unlogged.length);
  }
});

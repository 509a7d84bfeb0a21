import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { defineEntity, p } from '@mikro-orm/core';
import { Migration } from '@mikro-orm/migrations';
import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';
import { expect, it, onTestFinished } from 'vitest';
import { isConnectionLost } from '#runtime/database/connection-errors.ts';
import { clusterFolder } from '#runtime/database/embedded/cluster-folder.ts';
import { postgresIn } from '#runtime/database/embedded/processes.ts';
import { logProgress } from '#runtime/database/migration-progress.ts';
import { type Database, openDatabase } from '#runtime/database/open-database.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { startProxy } from '#tests/support/proxy.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const Entry = defineEntity({
  name: 'Entry',
  tableName: 'entries',
  properties: { id: p.integer().primary(), at: p.bigint('number'), tags: p.json<string[]>() },
});

class First extends Migration {
  override up(): void {
    this.addSql('create table entries (id int primary key, at bigint not null, tags jsonb not null)');
    this.addSql('select pg_sleep(0.2)');
  }
}

class Second extends Migration {
  override up(): void {
    this.addSql("insert into entries values (1, 1767225600000, '[]')");
  }
}

class Broken extends Migration {
  override up(): void {
    this.addSql('create table half (id int)');
    this.addSql('select 1 / 0');
  }
}

class Third extends Migration {
  override up(): void {
    this.addSql('create table half (id int)');
  }
}

class Endless extends Migration {
  override up(): void {
    this.addSql('select pg_sleep(900)');
  }
}

class SlowIndex extends Migration {
  override up(): void {
    this.addSql('insert into entries select n, 0, to_jsonb(n) from generate_series(2, 10000) n');
    this.addSql("create function slow(id int) returns int immutable language sql as 'select id from pg_sleep(900 * (id = 5000)::int)'");
    this.addSql('create index on entries (slow(id))');
  }
}

const SLEEPS = "select 1 from pg_stat_activity where query = 'select pg_sleep(900)'";
const END_SLEEP = "select pg_terminate_backend(pid) from pg_stat_activity where query = 'select pg_sleep(900)'";

const migrations = [
  { name: 'first', class: First },
  { name: 'second', class: Second },
];

async function database(): Promise<Database> {
  const opened = await openDatabase({ dataFolder: await temporaryFolder('orm'), log: logRecord() });
  onTestFinished(() => opened.close());
  return opened;
}

async function orm(url: string, list: Parameters<typeof openOrm>[0]['migrations'] = migrations, poolSize = 10): Promise<MikroORM> {
  const opened = await openOrm({ url, entities: [Entry], migrations: list, log: logRecord(), poolSize });
  onTestFinished(() => opened.close(true));
  return opened;
}

it('of many concurrent starts with one connection each, one migrates and the others wait and find nothing to do', async () => {
  const { url } = await database();
  const starters = await Promise.all(Array.from({ length: 5 }, () => orm(url, migrations, 1)));
  const applied = await Promise.all(starters.map((starter) => migrate(starter)));
  expect(applied.toSorted((a, b) => b.length - a.length)).toEqual([['first', 'second'], [], [], [], []]);
  expect(await starters[0]?.em.fork().count(Entry)).toBe(1);
});

it('a start waits for the lock without holding a connection, and gets it when its holder dies', async () => {
  const { url } = await database();
  const holder = await connectSql(url, 30_000);
  await holder.query('begin; select pg_advisory_xact_lock(7165071359267203428)');
  const waiting = await orm(url, migrations, 1);
  const [host, log] = [virtualHost(1), logRecord()];
  let done = false;
  const applied = migrate(waiting, { host, log }).finally(() => (done = true));
  await waitUntil('the starter waits', () => host.advance(1_000).then(() => log.lines.length > 0));
  expect(done).toBe(false);
  await waiting.em.getConnection().execute("select pg_terminate_backend(pid) from pg_locks where locktype = 'advisory' and granted");
  await waitUntil('it has migrated', () => host.advance(200).then(() => done));
  expect(await applied).toEqual(['first', 'second']);
  await holder.close();
});

it('a start gives up when another process keeps the lock', async () => {
  const { url } = await database();
  const holder = await connectSql(url, 30_000);
  await holder.query('begin; select pg_advisory_xact_lock(7165071359267203428)');
  const host = virtualHost(1);
  let failure: unknown;
  void migrate(await orm(url), { host, log: logRecord() }).catch((error: unknown) => (failure = error));
  await waitUntil('it gives up', () => host.advance(60_000).then(() => failure !== undefined));
  expect(failure).toMatchObject({ code: 'DATABASE', message: expect.stringContaining('two minutes') });
  await holder.close();
});

it('a failing migration of a new database rolls back the whole run, and frees the lock', async () => {
  const { url } = await database();
  await expect(migrate(await orm(url, [...migrations, { name: 'third', class: Broken }]))).rejects.toMatchObject({ code: '22012' });
  const healthy = await orm(url);
  const tables = await healthy.em.fork().getConnection().execute("select 1 from pg_tables where tablename in ('entries', 'half')");
  expect(tables).toEqual([]);
  expect(await migrate(healthy)).toEqual(['first', 'second']);
});

it('a failing upgrade keeps its finished steps, and the next start continues', async () => {
  const { url } = await database();
  await migrate(await orm(url, migrations.slice(0, 1)));
  await expect(migrate(await orm(url, [...migrations, { name: 'third', class: Broken }], 1))).rejects.toMatchObject({ code: '22012' });
  const repaired = await orm(url, [...migrations, { name: 'third', class: Third }], 1);
  expect(await migrate(repaired)).toEqual(['third']);
  expect(await repaired.em.fork().count(Entry)).toBe(1);
});

it('the progress of an index build has a percentage', async () => {
  const { url } = await database();
  await migrate(await orm(url));
  const [host, log] = [virtualHost(1), logRecord()];
  const applied = migrate(await orm(url, [...migrations, { name: 'index', class: SlowIndex }]), { host, log }).catch(() => {});
  await waitUntil('the build is reported', async () => {
    await host.advance(15_000);
    return log.lines.some((line) => /step 1 of 1 is running, and builds an index of entries \(scanning table: [45]\d%\)/.test(line));
  });
  const watcher = await connectSql(url, 30_000);
  await watcher.query('select pg_terminate_backend(pid) from pg_stat_progress_create_index');
  await Promise.all([applied, watcher.close()]);
});

it('the pool can be closed after the database was lost during a migration', async () => {
  const { url } = await database();
  const opened = await openOrm({ url, entities: [], migrations: [{ name: 'endless', class: Endless }], log: logRecord() });
  const applied = migrate(opened).catch((error: unknown) => error);
  const watcher = await connectSql(url, 30_000);
  await waitUntil('it migrates', async () => (await watcher.query(END_SLEEP)).length === 1);
  await watcher.close();
  expect(await applied, 'it printed a stack trace').toMatchObject({
    code: 'DATABASE',
    message: expect.stringContaining('terminating connection'),
    fix: expect.stringContaining('Start again'),
  });
  await opened.close(true);
});

it('a start on a slow server does not say that another process migrates', async () => {
  const { url } = await database();
  const [host, log] = [virtualHost(1), logRecord()];
  const reported = logProgress(await orm(url), { host, log });
  await host.advance(60_000);
  reported.end();
  expect(log.lines).toEqual([]);
});

it('a long migration logs its progress, and that it is safe to stop', async () => {
  const { url } = await database();
  const list = [...migrations, { name: 'endless', class: Endless }];
  // A new database gets no warning.
  await migrate(await orm(url, migrations.slice(0, 1)));
  const [first, second] = [await orm(url, list), await orm(url, list)];
  const watcher = await connectSql(url, 30_000);
  const [host, log] = [virtualHost(1), logRecord()];
  const applied = migrate(first, { host, log }).catch((error: unknown) => error);
  await waitUntil('it migrates', async () => (await watcher.query(SLEEPS)).length === 1);
  expect(log.lines).toEqual([]);
  await host.advance(3_000);
  await host.advance(15_000);
  const line = expect.stringMatching(/^warn .*step 2 of 2 is running.*It is safe to stop.*endless/);
  expect(log.lines).toEqual([line, line]);

  const [otherHost, otherLog] = [virtualHost(2), logRecord()];
  const waiting = migrate(second, { host: otherHost, log: otherLog }).catch((error: unknown) => error);
  await waitUntil('the other one waits', () => otherHost.advance(1_000).then(() => otherLog.lines.length > 0));
  expect(otherLog.lines).toEqual([expect.stringMatching(/^warn Waiting for another CorpGrid process/)]);
  for (const work of [applied, waiting]) {
    await waitUntil('it migrates', async () => {
      await otherHost.advance(200);
      return (await watcher.query(END_SLEEP)).length === 1;
    });
    expect(await work).toMatchObject({ code: 'DATABASE' });
  }
  await watcher.close();
  expect([host.pendingTimers, otherHost.pendingTimers]).toEqual([0, 0]);
});

it('a database with newer migrations is refused and left unchanged', async () => {
  const { url } = await database();
  await migrate(await orm(url));
  const older = await orm(url, migrations.slice(0, 1));
  const refusal = {
    code: 'CONFLICT',
    message: expect.stringMatching(/newer CorpGrid: migration second/),
    fix: expect.stringContaining('before-upgrade'),
  };
  await expect(migrate(older)).rejects.toMatchObject(refusal);
  expect(await migrate(await orm(url))).toEqual([]);
});

it('bigint is returned as an exact number or fails, and arrays and entities round-trip', async () => {
  const { url } = await database();
  const opened = await orm(url);
  await migrate(opened);
  const em = opened.em.fork();
  em.create(Entry, { id: 2, at: 1_767_225_600_123, tags: ['a', "it's"] });
  await em.flush();
  expect(await opened.em.fork().findOne(Entry, { id: 2 })).toMatchObject({ id: 2, at: 1_767_225_600_123, tags: ['a', "it's"] });
  const kysely = opened.em.fork().getKysely();
  const { rows } = await sql`select at, count(*) over () as rows from entries where id = any(${[1, 2]}::int[]) order by id`.execute(kysely);
  expect(rows).toEqual([
    { at: 1_767_225_600_000, rows: 2 },
    { at: 1_767_225_600_123, rows: 2 },
  ]);
  await expect(sql`select 9007199254740993::bigint as big`.execute(kysely)).rejects.toThrow('does not fit');
  expect((await sql`select 1 as one`.execute(kysely)).rows, 'the connection is still usable').toEqual([{ one: 1 }]);
});

it('random_page_cost is lowered, so that key lookups do not scan unanalysed tables', async () => {
  const { url } = await database();
  const kysely = (await orm(url)).em.fork().getKysely();
  expect((await sql`show random_page_cost`.execute(kysely)).rows).toEqual([{ random_page_cost: '1.1' }]);
});

it('URL parameters apply, and the pool has the configured size', async () => {
  const { url } = await database();
  const opened = await openOrm({
    url: `${url}&options=-c%20statement_timeout%3D4242`,
    entities: [],
    migrations: [],
    log: logRecord(),
    poolSize: 3,
  });
  onTestFinished(() => opened.close(true));
  const connection = opened.em.fork().getConnection();
  expect(await connection.execute("select current_setting('statement_timeout') as timeout")).toEqual([{ timeout: '4242ms' }]);
  await Promise.all(Array.from({ length: 12 }, () => connection.execute('select pg_sleep(0.02)')));
  const [used] = await connection.execute<{ connections: number }[]>(
    "select count(*) as connections from pg_stat_activity where application_name = 'corpgrid'",
  );
  expect(used).toEqual({ connections: 3 });
});

it('statements fail as soon as their server is known to be lost', async () => {
  const { url } = await database();
  const proxy = await startProxy(url);
  onTestFinished(() => proxy.close());
  const through = new URL(url);
  through.port = new URL(proxy.url).port;
  let lose = (): void => undefined;
  const onLost = (callback: () => void): (() => void) => {
    lose = callback;
    return () => undefined;
  };
  const opened = await openOrm({ url: through.href, entities: [], migrations: [], log: logRecord(), onLost });
  onTestFinished(() => opened.close(true));
  const connection = opened.em.fork().getConnection();
  const unanswered = connection.execute('select pg_sleep(900)').catch((error: unknown) => error);
  const watcher = await connectSql(url, 30_000);
  await waitUntil('the server has it', async () => (await watcher.query(SLEEPS)).length === 1);
  await watcher.close();
  proxy.swallow();
  lose();
  expect(isConnectionLost(await unanswered)).toBe(true);
  proxy.repair();
  expect(await connection.execute('select 3 as three')).toEqual([{ three: 3 }]);
});

it('keeps no connection to a read-only server, even one that only reads', async () => {
  const { url } = await database();
  const admin = await connectSql(url, 30_000);
  onTestFinished(() => admin.close());
  const opened = await openOrm({ url, entities: [], migrations: [], log: logRecord(), onLost: () => () => undefined });
  onTestFinished(() => opened.close(true));
  const read = () => opened.em.fork().getConnection().execute('show transaction_read_only');
  await admin.query('alter role current_user set default_transaction_read_only = on');
  await Promise.allSettled([read(), read(), read()]);
  await admin.query('alter role current_user reset default_transaction_read_only');
  expect(await read()).toEqual([{ transaction_read_only: 'off' }]);
});

it('the MikroORM command line starts the embedded database for as long as a command takes', async () => {
  const folder = await temporaryFolder('cli');
  const root = fileURLToPath(new URL('../../../', import.meta.url));
  const { DATABASE_URL: _, ...environment } = process.env;
  const command = async (...words: string[]): Promise<{ status: unknown; output: string }> => {
    const child = spawn(process.execPath, [path.join(root, 'node_modules/@mikro-orm/cli/cli.js'), ...words], {
      cwd: folder,
      env: { ...environment, MIKRO_ORM_ALLOW_GLOBAL_CLI: '1', MIKRO_ORM_CLI_CONFIG: path.join(root, 'mikro-orm.config.ts'), NO_COLOR: '1' },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let output = '';
    child.stdout.on('data', (text: Buffer) => (output += text.toString()));
    child.stderr.on('data', (text: Buffer) => (output += text.toString()));
    const [status] = (await once(child, 'close')) as [unknown];
    return { status, output };
  };
  expect(await command('migration:up')).toMatchObject({ status: 0, output: expect.stringContaining('Successfully migrated') });
  expect(await command('migration:check')).toMatchObject({ status: 0, output: expect.stringContaining('up-to-date') });
  const { data } = clusterFolder(path.join(folder, 'data'));
  await waitUntil('its server has ended', async () => (await postgresIn(data)).length === 0);
  expect(await readdir(data)).not.toContain('postmaster.pid');
});

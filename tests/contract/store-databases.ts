import { mkdtemp, rm } from 'node:fs/promises';
import path from 'node:path';

import { sql } from 'kysely';
import { expect } from 'vitest';
import type { MikroORM } from '@mikro-orm/postgresql';

import { createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import type { DatabaseLog } from '#runtime/database/database-log.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { openOrm, migrate } from '#runtime/database/orm.ts';
import { connectSql, type SqlClient } from '#runtime/database/sql-client.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import { SCRATCH } from '#tests/support/scratch.ts';
import type { StoreWithCluster } from '#tests/support/take-partitions.ts';

/** Creates databases on one server: that of DATABASE_URL, or an embedded one that runs for the tests of one file. */
export interface Databases {
  /** The server's URL. */
  readonly url: string;
  /** Creates a migrated database. */
  fresh(): Promise<TestDatabase>;
  /** As `fresh`, but much faster: closing it restores its rows and sequences for the next test. The test must not change the schema. */
  reused(): Promise<TestDatabase>;
  /** Creates a database without tables. */
  empty(): Promise<TestDatabase>;
  readonly close: () => Promise<void>;
}

export interface TestDatabase {
  readonly orm: MikroORM;
  /** Drops the database, which PostgreSQL refuses while anything is still connected to it. */
  readonly close: () => Promise<void>;
}

const quiet: DatabaseLog = { info: () => undefined, warn: () => undefined, error: () => undefined };

export async function openDatabases(url = process.env['DATABASE_URL']): Promise<Databases> {
  const folder = await mkdtemp(path.join(SCRATCH, 'corpgrid-store-'));
  const server = await openDatabase({ dataFolder: folder, url, log: quiet });
  const admin = await connectSql(server.url, 10_000);
  const prefix = `store_${process.pid}_${Date.now().toString(36)}`;
  const template = `${prefix}_template`;
  const idle: TestDatabase[] = [];
  let count = 0;

  await admin.query(`create database ${template}`);
  const orm = await ormOf(server.url, template);
  await migrate(orm);
  const reset = await resetScriptOf(orm);
  await orm.close(true);

  const create = async (from: string): Promise<TestDatabase> => {
    const name = `${prefix}_${(count += 1)}`;
    await admin.query(`create database ${name} template ${from}`);
    const own = await ormOf(server.url, name);
    return {
      orm: own,
      close: async () => {
        await own.close(true);
        await admin.query(`drop database ${name}`);
      },
    };
  };

  return {
    url: server.url,
    fresh: () => create(template),
    empty: () => create('template0'),
    async reused() {
      const database = idle.pop() ?? (await create(template));
      const close = async (): Promise<void> => {
        await sql.raw(reset).execute(database.orm.em.fork().getKysely());
        idle.push(database);
      };
      return { orm: database.orm, close };
    },
    close: async () => {
      for (const database of idle) await database.close();
      await admin.query(`drop database ${template}`);
      const forgotten = await left(admin, prefix);
      await admin.close();
      await server.close();
      await rm(folder, { recursive: true });
      expect(forgotten).toEqual([]);
    },
  };
}

/** The statement that returns all tables and sequences to their present contents. It waits for a transaction that a test has left open. */
async function resetScriptOf(orm: MikroORM): Promise<string> {
  const texts = async (query: string): Promise<string[]> =>
    (await sql.raw<{ text: string }>(query).execute(orm.em.fork().getKysely())).rows.map(({ text }) => text);
  const tables = await texts(`select quote_ident(tablename) as text from pg_tables where schemaname = 'public'`);
  const insertOf = (table: string): string =>
    `select format('insert into ${table} overriding system value select * from json_populate_recordset(null::${table}, %L)', json_agg(t)) as text
     from ${table} t having count(*) > 0`;
  const steps = [
    `lock ${tables.join()}`,
    // Foreign keys are checked at the end of the statement, so the order of the tables does not matter.
    `with ${tables.map((table, n) => `d${n} as (delete from ${table})`).join()} select 1 into unused`,
    ...(await texts(tables.map(insertOf).join(' union all '))),
    ...(await texts(`select format('perform setval(%L, %s, %L)', sequencename, coalesce(last_value, start_value), last_value is not null) as text
      from pg_sequences`)),
  ];
  return `do $$ declare unused int; begin ${steps.join(';')}; end $$`;
}

export function storesOf(orm: MikroORM): StoreWithCluster {
  return { store: createPostgresStore(orm), cluster: createPostgresClusterStore(orm.em.fork().getKysely<unknown>()) };
}

function ormOf(serverUrl: string, name: string): Promise<MikroORM> {
  const url = new URL(serverUrl);
  url.pathname = `/${name}`;
  return openOrm({ url: url.href, entities, migrations, log: quiet });
}

async function left(admin: SqlClient, prefix: string): Promise<readonly string[]> {
  const rows = await admin.query<{ datname: string }>(`select datname from pg_database where datname like '${prefix}%'`);
  return rows.map((row) => row.datname);
}

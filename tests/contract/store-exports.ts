import { createHash } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';

import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';
import { afterAll, beforeAll, onTestFinished } from 'vitest';

import { localKeyEvent } from '#coordinator/operator.ts';
import { createPostgresClusterStore } from '#runtime/cluster/postgres/cluster-store.ts';
import { checkDump } from '#store/dump/dump-file.ts';
import { exportGrid } from '#store/dump/export-grid.ts';
import { importGrid } from '#store/dump/import-grid.ts';
import { recordStart } from '#store/dump/last-start.ts';
import { entities } from '#store/entities.ts';
import { ClusterNode } from '#store/entities/cluster.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { type Databases, openDatabases } from './store-databases.ts';
import { HistoryRunner } from './store-history-runner.ts';
import { historyOf } from './store-histories.ts';
import { spec, USED } from './store-scene.ts';
import { SCHEDULE } from './store-schedules.contract.ts';

/** Exports for tests. */

let databases: Databases;

/** Runs a PostgreSQL server for the tests of the calling file. */
export function usePostgres(): void {
  beforeAll(async () => {
    databases = await openDatabases();
  });
  afterAll(() => databases.close());
}

export const KEY = { publicKey: 'ab'.repeat(32), pem: 'a private key\nof two lines' };
export const calm = { onTable: () => {}, onObjects: () => {} };

export async function opened(kind: 'fresh' | 'empty'): Promise<MikroORM> {
  const { orm, close } = await databases[kind]();
  onTestFinished(close);
  return orm;
}

/** Creates a grid with a history and objects, and exports it. */
export async function exported(withObjects = true) {
  const orm = await opened('fresh');
  const runner = new HistoryRunner(createPostgresStore(orm), createPostgresClusterStore(orm.em.fork().getKysely<unknown>()));
  await runner.prepare();
  for (const { steps } of historyOf(7, 60)) for (const step of steps) await runner.concurrently([step], false);
  const text = 'ü\n"\\ with \u2028 and 😀';
  await runner.store.reserveUpload('acme', [{ sha256: 'e'.repeat(64), size: 2 ** 33 }], 1);
  await runner.store.saveFile({
    id: 'file-1',
    tenant: 'acme',
    purpose: 'batch',
    filename: text,
    sha256: 'f'.repeat(64),
    size: 9,
    createdAt: 1,
  });
  const key = { id: 'k', tenant: 't', name: 'ann', role: 'admin', createdAt: 1, revokedAt: null } as const;
  await runner.store.recordAuditEvents([localKeyEvent('corpgrid up', key)]);
  const grid = { devices: 1, cores: 8, coresClaimed: 0.1, gpus: 0, gpusBusy: 0 };
  await runner.store.recordSample({ at: 10, grid, tenants: new Map() }, [10, 100]);
  await runner.store.recordAvailability(0, new Map([['dev-1', '1']]));
  await runner.store.sumUsage();
  await runner.store.recordUsage([{ ...USED, id: 'not summed yet', at: 5 }]);
  await runner.store.setPrices({ currency: 'EUR', coreHour: 0.04, gpuHour: 1, millionPromptTokens: 0, millionCompletionTokens: 0 });
  await runner.store.createPool('finance', ['acme'], 1);
  await runner.store.setTenantPolicy('acme', { pools: ['finance'] }, 0);
  await runner.store.changeDevices(
    (await runner.store.listDevices()).map(({ id }) => id),
    { pools: { add: ['finance'], remove: [] } },
  );
  const targets = [{ to: 'chat.test', on: 'end', digest: 'd', ciphertext: 'c' }] as const;
  await recordStart(orm, ['--listen=0.0.0.0']);
  await runner.store.startRequest('hash', 1, 0);
  await runner.store.setCountedResource('matlab', 2);
  await runner.store.changePersonLimits({ tenant: 'acme', name: 'ann' }, { maxCores: 1_000 });
  await runner.store.setTenantPolicy('acme', { ...DEFAULT_POLICY, notify: targets }, 1);
  const schedule = { ...SCHEDULE, reason: text };
  const steps = [{ id: SCHEDULE.id, spec: spec({ args: [text] }), targets }];
  await runner.store.saveSchedule(schedule, { steps, notice: { type: 'schedule.failed', reason: text, at: 5 } });
  const objects = memoryObjects();
  const large = objects.keep(Buffer.alloc(2_000_000, 'large '));
  const small = objects.keep(Buffer.from('small'));
  await runner.store.recordObjects([large, small, { sha256: 'f'.repeat(64), size: 9 }], 5);
  await runner.store.saveChunkList({ owner: 'acme', object: large, list: small }, [1, 2 ** 47], 5);
  const file = path.join(await temporaryFolder('dump'), 'grid.export');
  const report = await exportGrid({ orm, objects, file, key: KEY, withObjects, at: 99, ...calm });
  // An import differs from its source in this alone.
  const members = await orm.em.fork().nativeUpdate(ClusterNode, { status: { $ne: 'gone' } }, { status: 'gone' });
  return { orm, objects, file, report, large, members };
}

export async function contents(orm: MikroORM): Promise<Record<string, string[]>> {
  const db = orm.em.fork().getKysely<unknown>();
  const all: Record<string, string[]> = {};
  for (const { meta } of entities) {
    const { rows } = await sql<{ row: string }>`select row_to_json(t)::text as row from ${sql.table(meta.tableName)} t`.execute(db);
    all[meta.tableName] = rows.map(({ row }) => row).toSorted();
  }
  return all;
}

export async function tables(orm: MikroORM): Promise<number> {
  const { rows } = await sql`
    select 1 from pg_class where relkind = 'r' and relnamespace = 'public'::regnamespace and relname not like 'mikro_orm_migrations%'
  `.execute(orm.em.fork().getKysely<unknown>());
  return rows.length;
}

export async function take(file: string, orm: MikroORM, objects = memoryObjects()) {
  const header = await checkDump(file);
  return importGrid({ orm, file, header, openObjects: async () => objects, ...calm });
}

/** Rewrites an export's lines, with a matching checksum. */
export async function rewritten(file: string, change: (lines: string[]) => string[]): Promise<string> {
  const lines = change(
    gunzipSync(await readFile(file))
      .toString()
      .trimEnd()
      .split('\n')
      .slice(0, -1),
  );
  const text = `${lines.join('\n')}\n`;
  const end = { lines: lines.length, sha256: createHash('sha256').update(text).digest('hex') };
  const other = `${file}.other`;
  await writeFile(other, gzipSync(`${text}E ${JSON.stringify(end)}\n`));
  return other;
}

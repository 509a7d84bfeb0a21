import { randomUUID } from 'node:crypto';
import { readdir, rename } from 'node:fs/promises';
import path from 'node:path';

import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';
import { describe, expect, it, vi } from 'vitest';

import { UNFINISHED_IMPORT } from '#runtime/database/orm.ts';
import { checkDump, writeDump } from '#store/dump/dump-file.ts';
import { exportGrid } from '#store/dump/export-grid.ts';
import { importGrid } from '#store/dump/import-grid.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { calm, KEY, opened, exported, contents, tables, take, rewritten, usePostgres } from './store-exports.ts';

usePostgres();

describe('an export', () => {
  it('restores every row, sequence and object into an empty installation', async () => {
    const { orm, objects, file, report, large } = await exported();
    const target = await opened('empty');
    const store = memoryObjects();
    const taken = await take(file, target, store);
    const missing = expect.arrayContaining([{ sha256: 'f'.repeat(64), usedBy: ['file file-1'] }]);
    expect(taken).toEqual({ ...report, missing, pem: KEY.pem });
    expect(report.missing).toEqual(missing);
    expect(report.objects).toBe(2);
    const restored = await contents(target);
    expect(restored).toEqual(await contents(orm));
    for (const table of ['usage_entries', 'usage_totals', 'usage_prices', 'device_work', 'notices', 'schedules'])
      expect(restored[table], table).not.toEqual([]);
    const pools = await createPostgresStore(target).poolSnapshot('');
    expect(pools?.rules.bound.get('acme')).toEqual(['finance']);
    expect(pools).toEqual(await createPostgresStore(orm).poolSnapshot(''));
    expect(await store.verify(large.sha256)).toBe(true);
    expect(await objects.head(large.sha256)).toEqual(await store.head(large.sha256));
    // The new installation must not reuse a fence.
    const next = (from: MikroORM) => sql<{ next: number }>`select nextval('attempt_fence') as next`.execute(from.em.fork().getKysely());
    expect((await next(target)).rows).toEqual((await next(orm)).rows);
  });

  it('keeps all indexes and constraints, and runs no trigger on the imported rows', async () => {
    const { orm, file } = await exported();
    const target = await opened('empty');
    const run = async (on: MikroORM, text: string) => (await sql.raw(text).execute(on.em.fork().getKysely())).rows;
    const trigger = `
      create function refuse() returns trigger language plpgsql as $$ begin raise 'the trigger has run'; end $$;
      create trigger refuse before insert on objects execute function refuse()
    `;
    await run(orm, trigger);
    const up = target.migrator.up.bind(target.migrator);
    vi.spyOn(target.migrator, 'up').mockImplementationOnce(async (options) => {
      const applied = await up(options);
      await run(target, trigger);
      return applied;
    });
    await take(file, target);
    const definitions = `
      select indexdef from pg_indexes where schemaname = 'public'
      union all select conname || pg_get_constraintdef(oid) from pg_constraint where connamespace = 'public'::regnamespace
      union all select tgname || tgenabled::text from pg_trigger where not tgisinternal order by 1
    `;
    expect(await run(target, definitions)).toEqual(await run(orm, definitions));
  });

  it('leaves no file that it cannot read back', async () => {
    const folder = await temporaryFolder('dump');
    const writer = await writeDump(path.join(folder, 'grid.export'), { gridKey: KEY.publicKey, at: 1, schema: ['a'], objects: 'listed' });
    await writer.putBytes(Buffer.from('R {"half":'));
    await expect(writer.end()).rejects.toMatchObject({ code: 'BAD_EXPORT' });
    await writer.abandon();
    expect(await readdir(folder)).toEqual([]);
  });

  it('is not said to be imported after a killed import', async () => {
    const { file } = await exported();
    const target = await opened('empty');
    await target.migrator.logMigration(UNFINISHED_IMPORT);
    await expect(take(file, target)).rejects.toThrow('its import has not finished');
  });

  it('removes what a killed export of the same name has left', async () => {
    const { orm, objects, file } = await exported();
    const folder = path.dirname(file);
    await rename(file, path.join(folder, `.grid.export.${randomUUID()}`));
    await exportGrid({ orm, objects, file, key: KEY, withObjects: true, at: 99, ...calm });
    expect(await readdir(folder)).toEqual(['grid.export']);
  });

  it('is undone completely if a row cannot be inserted', async () => {
    const { file } = await exported();
    const twice = await rewritten(file, (lines) => lines.flatMap((line) => (line.startsWith('R {"id":"c0ffee') ? [line, line] : [line])));
    const target = await opened('empty');
    await expect(take(twice, target)).rejects.toThrow(/duplicate key/);
    expect(await tables(target)).toBe(0);
    await take(file, target);
  });

  it('whose import is interrupted among its objects deletes those that it has stored, and no others', async () => {
    const { file, objects, large } = await exported();
    const store = memoryObjects();
    const earlier = store.keep(Buffer.from('small'));
    const options = { orm: await opened('empty'), file, header: await checkDump(file), openObjects: async () => store, ...calm };
    const failing = (count: number): void => {
      if (count === 2) throw new Error('interrupted');
    };
    await expect(importGrid({ ...options, onObjects: failing })).rejects.toThrow('interrupted');
    expect([await store.head(large.sha256), await store.head(earlier.sha256)]).toEqual([null, await objects.head(earlier.sha256)]);
  });
});

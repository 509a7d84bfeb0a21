import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';

import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';
import { describe, expect, it } from 'vitest';

import { migrate } from '#runtime/database/orm.ts';
import { shareKey } from '#runtime/identity/keys.ts';
import { checkDump } from '#store/dump/dump-file.ts';
import { realHost } from '#runtime/host.ts';
import { openDiskObjects } from '#runtime/objects/disk-objects.ts';
import { exportGrid } from '#store/dump/export-grid.ts';
import { importGrid } from '#store/dump/import-grid.ts';
import { ClusterNode } from '#store/entities/cluster.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { KEY, calm, opened, exported, contents, tables, take, rewritten, usePostgres } from './store-exports.ts';

usePostgres();

describe('an export', () => {
  it('of a running grid does not make its coordinators members of the imported grid', async () => {
    const { file, members } = await exported();
    const target = await opened('empty');
    await take(file, target);
    expect(members).toBeGreaterThan(0);
    expect(await target.em.fork().count(ClusterNode, { status: { $ne: 'gone' } })).toBe(0);
  });

  it('with rows of several megabytes is imported in small batches', async () => {
    const orm = await opened('fresh');
    const store = createPostgresStore(orm);
    await store.recordObjects(
      Array.from({ length: 250 }, (_, n) => ({ sha256: String(n).padStart(64, '0'), size: 1 })),
      5,
    );
    await sql`
      insert into api_files (id, tenant, purpose, filename, sha256, size, created_at)
      select n::text, 'acme', 'batch', repeat('x', ${6 * 1024 ** 2}::int), '', 9, 1 from generate_series(1, 4) n
    `.execute(orm.em.fork().getKysely());
    const file = path.join(await temporaryFolder('dump'), 'grid.export');
    const steps: [table: string, rows: number][] = [];
    const onTable = (table: string, rows: number): void => void steps.push([table, rows]);
    await exportGrid({ orm, objects: memoryObjects(), file, key: KEY, withObjects: true, at: 99, ...calm, onTable });
    const stepsOf = (name: string): number[] => [...new Set(steps.flatMap(([table, rows]) => (table === name ? rows : [])))];
    // The export passes on each large row before it has the next.
    expect([stepsOf('api_files'), stepsOf('objects').at(-1)]).toEqual([[0, 1, 2, 3, 4], 250]);
    steps.length = 0;
    const target = await opened('empty');
    await importGrid({ orm: target, file, header: await checkDump(file), openObjects: async () => memoryObjects(), ...calm, onTable });
    expect(steps.filter(([table]) => table === 'api_files')).toEqual([2, 4].map((rows) => ['api_files', rows]));
    expect(await contents(target)).toEqual(await contents(orm));
  });

  it('restores the revisions that keep discarded answers from being used again', async () => {
    const orm = await opened('fresh');
    await createPostgresStore(orm).reviseRequests('acme', ['a'], 'first');
    const file = path.join(await temporaryFolder('dump'), 'grid.export');
    await exportGrid({ orm, objects: memoryObjects(), file, key: KEY, withObjects: true, at: 99, ...calm });
    const target = await opened('empty');
    await take(file, target);
    expect(await createPostgresStore(target).requestRevisions('acme', ['a', 'b'])).toEqual({ a: 'first' });
  });

  it('restores a row of more than 64 MiB', async () => {
    const orm = await opened('fresh');
    const run = async (on: MikroORM, text: string) => (await sql.raw(text).execute(on.em.fork().getKysely())).rows;
    await run(orm, `insert into batch_results values ('b', 0, false, 'short'), ('b', 1, false, repeat('0.125,', 11200000) || '’')`);
    const file = path.join(await temporaryFolder('dump'), 'grid.export');
    await exportGrid({ orm, objects: memoryObjects(), file, key: KEY, withObjects: true, at: 99, ...calm });
    const target = await opened('empty');
    await take(file, target);
    const digests = 'select md5(body) from batch_results order by line';
    expect(await run(target, digests)).toEqual(await run(orm, digests));
  });

  it('that only lists its objects requires them in the store', async () => {
    const { objects, file } = await exported(false);
    const target = await opened('empty');
    await expect(take(file, target)).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
    expect(await tables(target)).toBe(0);
    await take(file, target, objects);
  });

  it('is refused by a CorpGrid that is older than the database', async () => {
    const orm = await opened('fresh');
    await orm.migrator.logMigration('2099-01-01-flight');
    const file = path.join(await temporaryFolder('dump'), 'grid.export');
    const written = exportGrid({ orm, objects: memoryObjects(), file, key: KEY, withObjects: true, at: 99, ...calm });
    await expect(written).rejects.toMatchObject({ code: 'CONFLICT', message: expect.stringMatching(/newer CorpGrid/) });
    expect(existsSync(file)).toBe(false);
  });

  it('is not imported into a database that holds a grid', async () => {
    const { orm, file } = await exported();
    const before = await contents(orm);
    await expect(take(file, orm)).rejects.toMatchObject({ code: 'CONFLICT' });
    expect(await contents(orm)).toEqual(before);
  });

  it('whose import was killed leaves a database that coordinators refuse', async () => {
    const { file } = await exported();
    const target = await opened('empty');
    const found: unknown[] = [];
    // What a coordinator would find if the import ended here.
    const openObjects = async () => {
      found.push(await migrate(target).catch((error: unknown) => error));
      return memoryObjects();
    };
    await importGrid({ orm: target, file, header: await checkDump(file), openObjects, ...calm });
    expect(found).toMatchObject([{ code: 'CONFLICT', message: expect.stringContaining('import'), fix: expect.stringContaining('empty') }]);
    expect(await migrate(target)).toEqual([]);
  });

  it('keeps the grid key even if its import was killed before writing the key file', async () => {
    const source = await opened('fresh');
    const folder = await temporaryFolder('dump');
    const keyOf = (name: string, orm: MikroORM) =>
      shareKey(path.join(folder, name), 'grid', (seed) => createPostgresStore(orm).gridKeySeed(seed));
    const { publicKey } = await keyOf('old', source);
    const file = path.join(folder, 'grid.export');
    const key = { publicKey, pem: await readFile(path.join(folder, 'old', 'grid.key'), 'utf8') };
    await exportGrid({ orm: source, objects: memoryObjects(), file, key, withObjects: true, at: 99, ...calm });
    const target = await opened('empty');
    await take(file, target);
    expect((await keyOf('new', target)).publicKey).toBe(publicKey);
  });

  it('with a damaged object, as earlier versions wrote it, restores everything else', async () => {
    const { orm, file, large } = await exported();
    const flipped = await rewritten(file, (lines) =>
      lines.with(lines.findIndex((line) => line.startsWith(`O {"sha256":"${large.sha256}`)) + 1, 'B "AAAA"'),
    );
    const target = await opened('empty');
    const objects = await openDiskObjects({
      folder: await temporaryFolder('dump'),
      secret: Buffer.alloc(32),
      baseUrl: () => '',
      clock: realHost().clock,
      onDefect: () => {},
    });
    const taken = await importGrid({
      orm: target,
      file: flipped,
      header: await checkDump(flipped),
      openObjects: async () => objects,
      ...calm,
    });
    expect(taken).toMatchObject({ objects: 1, damaged: [{ sha256: large.sha256 }] });
    expect(await contents(target)).toEqual(await contents(orm));
  });

  it('whose import failed and could not be undone leaves a refused database, and reports the original error', async () => {
    const { file } = await exported(false);
    const target = await opened('empty');
    target.migrator.on('reverting', () => {
      throw new Error('no space left on device');
    });
    await expect(take(file, target)).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
    await expect(migrate(target)).rejects.toMatchObject({ code: 'CONFLICT', message: expect.stringContaining('import') });
  });

  it('from before a table was dropped is imported without that table', async () => {
    const { orm, file } = await exported();
    const then = await opened('empty');
    await then.migrator.up({ to: '2026-12-22-shard-chunks' });
    const { rows } = await sql<{ name: string; columns: string[] }>`
      select table_name as name, array_agg(column_name::text) as columns from information_schema.columns where table_schema = 'public' group by 1
    `.execute(then.em.fork().getKysely<unknown>());
    const existed = new Map(rows.map(({ name, columns }) => [name, columns]));
    let table = '';
    const old = await rewritten(file, ([head = '', ...rest]) => [
      head.replace(/,"2026-12-22-no-events"[^\]]*/, ''),
      'T "events"',
      'R {"id":1,"at":1,"subject":"a","kind":"note","text":"of old"}',
      ...rest.filter((line) => {
        if (line.startsWith('T ')) table = JSON.parse(line.slice(2)) as string;
        return !/^[TR] /.test(line) || existed.has(table);
      }),
    ]);
    const target = await opened('empty');
    await take(old, target);
    // An export of that time has neither the later tables nor the later columns.
    const oldColumns = (name: string, row: string): string =>
      JSON.stringify(Object.entries(JSON.parse(row) as object).filter(([column]) => existed.get(name)?.includes(column)));
    const oldTables = async (of: MikroORM): Promise<unknown> =>
      Object.entries(await contents(of))
        .filter(([name]) => existed.has(name))
        .map(([name, all]) => [name, all.map((row) => oldColumns(name, row)).toSorted()]);
    expect(await oldTables(target)).toEqual(await oldTables(orm));
  });

  it('is refused with the cause if it is truncated, altered, foreign, of another version or of a newer schema', async () => {
    const { file } = await exported();
    const bytes = await readFile(file);
    const other = async (content: Uint8Array): Promise<string> => {
      await writeFile(`${file}.bad`, content);
      return `${file}.bad`;
    };
    const refused = (message: RegExp) => ({ code: 'BAD_EXPORT', message: expect.stringMatching(message) });
    await expect(checkDump(await other(bytes.subarray(0, bytes.length / 2)))).rejects.toMatchObject(refused(/its end is missing/));
    const lines = gunzipSync(bytes).toString().split('\n');
    await expect(checkDump(await other(gzipSync(lines.toSpliced(9, 1).join('\n'))))).rejects.toMatchObject(refused(/altered/));
    await expect(checkDump(await other(gzipSync(`${lines.join('\n')}R {}\n`)))).rejects.toMatchObject(refused(/has data after its end/));
    await expect(checkDump(await other(Buffer.from('create table jobs ();')))).rejects.toMatchObject(refused(/not a grid export/));
    await expect(checkDump(await other(gzipSync('{}\n')))).rejects.toMatchObject(refused(/not a grid export/));
    await expect(checkDump(`${file}.none`)).rejects.toMatchObject({ code: 'NOT_FOUND' });
    const newer = await rewritten(file, ([head = '', ...rest]) => [head.replace('"version":1', '"version":2'), ...rest]);
    await expect(checkDump(newer)).rejects.toMatchObject(refused(/version 2/));
    const target = await opened('empty');
    const later = await rewritten(file, ([head = '', ...rest]) => [head.replace('"schema":[', '"schema":["2099-01-01-flight",'), ...rest]);
    await expect(take(later, target)).rejects.toMatchObject(refused(/newer CorpGrid/));
    const foreign = await rewritten(file, (all) => all.map((line) => (line === 'T "usage"' ? 'T "pg_authid"' : line)));
    await expect(take(foreign, target)).rejects.toMatchObject(refused(/pg_authid/));
    expect(await tables(target)).toBe(0);
  });
});

import { sql } from 'kysely';
import { expect, it } from 'vitest';

import { migrate } from '#runtime/database/orm.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';

import { exported, opened, rewritten, tables, take, usePostgres } from './store-exports.ts';

usePostgres();

/** The last migration of data format 8. */
const RELEASED = '2027-01-04-warned-outputs';
const [COPY, SHARED] = ['a'.repeat(64), 'b'.repeat(64)];

it('the sweep deletes a stored copy after its table is dropped, unless something else refers to its bytes', async () => {
  const orm = await opened('empty');
  await orm.migrator.up({ to: RELEASED });
  const db = orm.em.fork().getKysely<unknown>();
  await sql`insert into objects (sha256, size, recorded_at) values (${COPY}, 9, 5), (${SHARED}, 9, 5)`.execute(db);
  await sql`insert into copy_uses select sha256, 'acme', 'parts', '', size, 5 from objects`.execute(db);
  await migrate(orm);
  const store = createPostgresStore(orm);
  await store.saveFile({ id: 'file-1', tenant: 'acme', purpose: 'batch', filename: 'a', sha256: SHARED, size: 9, createdAt: 1 });
  expect(await store.sweepObjects({ before: 6, among: [COPY, SHARED] }, async () => {})).toEqual([{ sha256: COPY, size: 9 }]);
  expect(await store.objectsWithRows([COPY, SHARED])).toEqual(new Set([SHARED]));
});

it('an export with rows of the dropped tables is imported without them', async () => {
  const rows = {
    coordinators: { id: 'one', took_partitions_at: 1 },
    cluster_entities: { kind: 'counter', id: 'a', partition: 1, epoch: 1, version: 1, state: null },
    cluster_timers: { kind: 'counter', id: 'a', timer: 't', partition: 1, version: 1, due_at: '2027-01-01T00:00:00Z', payload: '\\x00' },
    copy_uses: { sha256: COPY, tenant: 'acme', original: 'parts', holder: '', size: 9, used_at: 5 },
  };
  const old = await rewritten((await exported()).file, ([head = '', ...rest]) => [
    head.replace(new RegExp(`(?<="${RELEASED}")[^\\]]*`), ''),
    ...Object.entries(rows).flatMap(([table, row]) => [`T "${table}"`, `R ${JSON.stringify(row)}`]),
    ...rest.filter((line) => !/^[TR] /.test(line)),
  ]);
  const target = await opened('empty');
  expect(await take(old, target)).toMatchObject({ rows: 4 });
  expect(await tables(target)).toBe(await tables(await opened('fresh')));
});

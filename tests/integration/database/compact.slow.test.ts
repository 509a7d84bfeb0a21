import { expect, it, onTestFinished } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('db compact shrinks a table with free space, skips one that is in use, and leaves a full one alone', async () => {
  const dataFolder = await temporaryFolder('compact');
  const database = await openDatabase({ dataFolder, log: logRecord() });
  onTestFinished(() => database.close());
  const client = await connectSql(database.url, 30_000);
  onTestFinished(() => client.close());
  for (const table of ['sparse', 'busy', 'dense']) {
    await client.query(`create table ${table} as select id, repeat('x', 200) as text from generate_series(1, 30000) id`);
    await client.query(`alter table ${table} add primary key (id)`);
    if (table !== 'dense') await client.query(`delete from ${table} where id % 10 > 0`);
  }
  const compact = () => runCorpgrid(['db', 'compact', '--json', '--data', dataFolder]);

  await client.query('begin; lock table busy in access share mode');
  const first = await compact();
  await client.query('commit');
  expect(first).toMatchObject({ code: 1, stderr: expect.stringContaining('each table is locked') });
  const { tables } = JSON.parse(first.stdout) as { tables: { table: string; outcome: string; bytesBefore: number; bytesAfter: number }[] };
  const shrunk = tables.map(({ table, outcome, bytesBefore, bytesAfter }) => `${table} ${outcome} ${bytesAfter < bytesBefore / 5}`);
  expect(shrunk.toSorted()).toEqual(['busy in-use false', 'sparse compacted true']);

  const second = await compact();
  expect([second.code, JSON.parse(second.stdout)]).toMatchObject([0, { tables: [{ table: 'busy', outcome: 'compacted' }] }]);
  expect(await client.query('select count(*)::int as kept from sparse')).toEqual([{ kept: 3_000 }]);
});

it('db compact refuses an external database', async () => {
  const refused = await runCorpgrid(['db', 'compact'], { DATABASE_URL: 'postgres://127.0.0.1:1/grid' });
  expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining('only the embedded database') });
});

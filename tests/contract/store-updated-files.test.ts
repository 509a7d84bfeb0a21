import { sql } from 'kysely';
import { expect, it, onTestFinished } from 'vitest';

import { openDatabases } from './store-databases.ts';

it('a model’s name keeps its meaning across the upgrade: the newest file, or the first upstream', async () => {
  const databases = await openDatabases();
  onTestFinished(() => databases.close());
  const { orm, close } = await databases.empty();
  onTestFinished(close);
  const db = orm.em.fork().getKysely<unknown>();
  await orm.migrator.up({ to: '2027-01-08-turn-records' });
  await sql`
    insert into models (name, sha256, size, context_size, first_seen_at) values
      ('file', 'undated', 9, 8, null), ('file', 'old', 9, 8, 1), ('file', 'new', 9, 8, 2), ('single', 'only', 9, 8, null),
      ('upstream', 'first', 1, 8, 1), ('upstream', 'second', 1, 8, 2)
  `.execute(db);
  await orm.migrator.up({ to: '2027-01-08-updated-files' });
  const { rows } = await sql<{ sha256: string }>`select sha256 from models order by name, first_seen_at`.execute(db);
  expect(rows.map(({ sha256 }) => sha256)).toEqual(['new', 'only', 'first', 'second']);
});

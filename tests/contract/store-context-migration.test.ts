import { sql } from 'kysely';
import { expect, it, onTestFinished } from 'vitest';

import { migrate } from '#runtime/database/orm.ts';

import { openDatabases, storesOf } from './store-databases.ts';

it('a model that was stored without a context gets 4,096 tokens, or its trained length if that is less', async () => {
  const databases = await openDatabases();
  onTestFinished(() => databases.close());
  const { orm, close } = await databases.empty();
  onTestFinished(close);
  await orm.migrator.up({ to: '2027-01-04-warned-outputs' });
  await sql`
    insert into stored_models (name, sha256, size, chunks, header, context_size, source, created_at) values
      ('long', 'a', 1, 'c', '{"contextLength": 10000000000}', null, 'here', 1),
      ('short', 'a', 1, 'c', '{"contextLength": 512}', null, 'here', 1),
      ('unknown', 'a', 1, 'c', '{"contextLength": null}', null, 'here', 1),
      ('chosen', 'a', 1, 'c', '{"contextLength": 32768}', 8192, 'here', 1)
  `.execute(orm.em.fork().getKysely<unknown>());
  await migrate(orm);
  const models = await storesOf(orm).store.listStoredModels();
  const contexts = Object.fromEntries(models.map(({ name, contextSize }) => [name, contextSize]));
  expect(contexts).toEqual({ long: 4_096, short: 512, unknown: 4_096, chosen: 8_192 });
});

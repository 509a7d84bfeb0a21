import { sql } from 'kysely';
import { expect, it, onTestFinished } from 'vitest';

import { migrate } from '#runtime/database/orm.ts';

import { openDatabases, storesOf } from './store-databases.ts';

it('a device that was stored as draining stays drained, also when its connection ends', async () => {
  const databases = await openDatabases();
  onTestFinished(() => databases.close());
  const { orm, close } = await databases.empty();
  onTestFinished(close);
  await orm.migrator.up({ to: '2027-01-04-warned-outputs' });
  await sql`
    insert into devices (id, name, public_key, state, state_at, enrolled_at, enrolled_with, principal, trusted)
    select state, state, state, state, 1000, 1, 'token', 'ann', false from unnest(array['draining', 'present']) state
  `.execute(orm.em.fork().getKysely<unknown>());
  await migrate(orm);
  const { store } = storesOf(orm);
  expect((await store.listDevices()).map(({ state }) => state)).toEqual(['draining', 'present']);
  await store.setDeviceState('draining', 0, 'absent', 2_000);
  expect((await store.listDevices()).map(({ drainEndsAt }) => drainEndsAt)).toEqual([86_401_000, undefined]);
});

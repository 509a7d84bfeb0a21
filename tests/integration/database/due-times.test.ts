import { sql } from 'kysely';
import { expect, it, onTestFinished } from 'vitest';

import { MAX_DUE_MS } from '#store/clock/clock-record.ts';
import { openDatabases, storesOf } from '#tests/contract/store-databases.ts';
import { object } from '#tests/contract/store-scene.ts';

it('stores the clock’s record, and rewinds only the times that a clock ahead has written', async () => {
  const databases = await openDatabases();
  onTestFinished(() => databases.close());
  const { orm, close } = await databases.fresh();
  onTestFinished(close);
  const { store } = storesOf(orm);
  const at = 1_800_000_000_000;
  const record = { checkedAt: at, jumps: [{ ms: 5, leftMs: 6 }] };
  await store.saveClockRecord(record, 0);
  await store.saveClockRecord({ checkedAt: 1, jumps: [] }, 0);
  expect(await store.clockRecord()).toEqual(record);

  await store.recordObjects([object('near', 1)], at + MAX_DUE_MS);
  await store.recordObjects([object('far', 2)], at + MAX_DUE_MS + 1);
  await store.takeSweep('ahead', { at: 2 * at, until: 2 * at, early: false });
  await store.rewindDueTimes(at);
  expect(await store.takeSweep('right', { at, until: at, early: false })).toBe(true);
  const { rows } = await sql`select recorded_at as at from objects order by 1`.execute(orm.em.fork().getKysely());
  expect(rows).toEqual([{ at }, { at: at + MAX_DUE_MS }]);
});

import { sql } from 'kysely';
import { afterAll, expect, it } from 'vitest';

import { openDatabases, storesOf } from '#tests/contract/store-databases.ts';
import { CAPABILITIES, Scene } from '#tests/contract/store-scene.ts';

const databases = await openDatabases();
afterAll(() => databases.close());

it('lists and placement read no row of 10,000 retired devices, of their tokens or of their reputations', async () => {
  const { orm, close } = await databases.fresh();
  const scene = await Scene.open(async () => ({ ...storesOf(orm), close }));
  const { store } = scene;
  const run = async (text: string) => (await sql.raw<{ n: number }>(text).execute(orm.em.fork().getKysely())).rows;
  const desks = Array.from({ length: 20 }, (_, n) => `desk-${n}`);
  await scene.enrolled(...desks);
  for (const desk of desks) await store.openSession(desk, CAPABILITIES, 1_000);
  await scene.runningJob({ shards: { count: 1_000 }, quorum: 2 });
  await scene.claim(desks.slice(0, 1), { limit: 20 });
  const reads = {
    devices: () => store.listDevices(),
    tokens: () => store.listEnrolmentTokens(2_000),
    pools: () => store.poolSnapshot('unknown'),
    map: () => store.lowestReputations(),
    reputations: () => store.reputations({ app: 'app', withoutRetired: true }),
    leases: () => store.leasedAttempts(desks.slice(1)),
    retirement: () => store.retireDevices(0),
    claim: () => scene.claim(desks, { limit: 1, place: () => [] }),
  };

  /** Consecutive statements use one connection of the pool, whose counters this flushes. */
  async function rowsSoFar(): Promise<number> {
    await run('select pg_stat_force_next_flush()');
    const [{ n }] = await run(`select sum(pg_stat_get_tuples_returned(oid))::int as n from pg_class
      where relname ~ '^(devices|enrolment_tokens|device_reputation)'`);
    return n;
  }
  async function measure(read: () => Promise<unknown>): Promise<{ rows: number; ms: number }> {
    const [before, times] = [await rowsSoFar(), [] as number[]];
    while (times.length < 15) {
      const start = performance.now();
      await read();
      times.push(performance.now() - start);
    }
    return { rows: Math.round(((await rowsSoFar()) - before) / times.length), ms: Number(Math.min(...times).toFixed(2)) };
  }
  async function measureAll() {
    await run(`insert into device_reputation (app, device, a, b, results, strikes, updated_at)
      select 'app', id, 1, 1, 1, 0, 0 from devices on conflict do nothing`);
    await run('vacuum analyze');
    const costs = [];
    for (const [name, read] of Object.entries(reads)) costs.push({ name, ...(await measure(read)) });
    return costs;
  }

  const without = await measureAll();
  await run(`insert into enrolment_tokens (hash, name, uses_left, created_at, expires_at, principal, trusted)
    select n, 'autoscaler', 0, 0, 10000, 'temporary:slurm', false from generate_series(1, 10000) n`);
  await run(`insert into devices (id, name, public_key, state, state_at, enrolled_at, enrolled_with, principal, trusted, capabilities)
    select n, n, n, 'absent', 0, 0, n, 'temporary:slurm', false, '${JSON.stringify(CAPABILITIES)}' from generate_series(1, 10000) n`);
  expect((await measure(reads.devices)).rows).toBeGreaterThan(10_000);
  expect(await store.retireDevices(1)).toHaveLength(10_000);
  const retired = await measureAll();
  console.info(JSON.stringify({ without, retired }));
  expect(retired.filter(({ rows }) => rows > 10 * desks.length)).toEqual([]);
});

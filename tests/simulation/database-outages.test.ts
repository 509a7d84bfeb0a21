import { expect, it } from 'vitest';

import { pause } from '#runtime/actor/pause.ts';
import type { ClusterStore } from '#runtime/cluster/cluster-store.ts';
import { CLUSTER_TIMEOUT_MS } from '#runtime/cluster/postgres/cluster-store.ts';
import { virtualHost, type VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { clusterWorld, type World } from '#tests/support/cluster-world.ts';

type Outage = 'refuses' | 'is silent';

/** The cluster's store with an outage until it is cancelled. Meanwhile calls fail at once or time out. */
function cutDatabase({ database: { store } }: World, host: VirtualHost, outage: Outage): () => void {
  const there: ClusterStore = { ...store };
  async function fail(): Promise<never> {
    if (outage === 'is silent') await pause(host, CLUSTER_TIMEOUT_MS);
    throw new Error('the database is offline');
  }
  Object.assign(store, Object.fromEntries(Object.keys(there).map((method) => [method, fail])));
  return () => void Object.assign(store, there);
}

const COUNTERS = Array.from({ length: 20 }, (_, n) => `counter-${n}`);

it.each((['refuses', 'is silent'] as const).flatMap((outage) => [1, 2, 4, 7].map((seed) => ({ outage, seed }))))(
  'three nodes keep their incarnations, partitions and messages when the database $outage for 10 s (seed $seed)',
  async ({ outage, seed }) => {
    const host = virtualHost(seed);
    const world = clusterWorld(host);
    for (const id of ['a', 'b', 'c']) {
      await world.join(id, 1_500);
    }
    await host.advance(3_000 + host.random() * 2_000);
    const { store } = world.database;
    const partitions = await store.partitions();

    const restore = cutDatabase(world, host, outage);
    const answers: Promise<unknown>[] = [];
    let reported = 0;
    async function speakFor(ms: number): Promise<void> {
      for (const until = host.clock.now() + ms; host.clock.now() < until; await host.advance(500)) {
        reported += 1;
        for (const { id: sender, cluster } of world.nodes) {
          for (const id of COUNTERS) cluster.tell('counter', id, 'note', { sender, n: reported });
          answers.push(cluster.ask('counter', COUNTERS[reported % COUNTERS.length] ?? '', 'peek', undefined, 30_000));
        }
      }
    }
    await speakFor(10_000 + host.random() * 2_000);
    restore();
    await speakFor(10_000);
    await host.advance(5_000);

    expect((await store.nodes()).map(({ id, incarnation }) => [id, incarnation])).toEqual(['a', 'b', 'c'].map((id) => [id, 1]));
    expect(await store.partitions()).toEqual(partitions);
    expect((await Promise.allSettled(answers)).filter(({ status }) => status === 'rejected')).toEqual([]);
    for (const { id: sender } of world.nodes) {
      for (const id of COUNTERS) {
        const received = world.notes.filter((note) => note.id === id && note.sender === sender).map(({ n }) => n);
        expect(received).toEqual(Array.from({ length: reported }, (_, at) => at + 1));
      }
    }
    await world.end();
  },
);

it.each([1, 2, 3, 4])(
  'a node that joins just as the database returns does not evict nodes that have yet to renew (seed %i)',
  async (seed) => {
    const host = virtualHost(seed);
    const world = clusterWorld(host);
    for (const id of ['a', 'b']) {
      await world.join(id, 1_500);
    }
    await host.advance(3_000);
    const restore = cutDatabase(world, host, 'is silent');
    await host.advance(10_000 + host.random() * 2_000);
    restore();
    await world.join('c', 10_000);
    const { store } = world.database;
    expect((await store.nodes()).map(({ id, incarnation }) => [id, incarnation])).toEqual(['a', 'b', 'c'].map((id) => [id, 1]));
    expect(new Set((await store.partitions()).map(({ owner }) => owner?.id))).toEqual(new Set(['a', 'b', 'c']));
    await world.end();
  },
);

it('a node that starts after all others have crashed owns every partition once it has started', async () => {
  const host = virtualHost(1);
  const world = clusterWorld(host);
  const first = await world.join('a', 1_500);
  first.kill();
  await host.advance(20_000);
  const next = world.add('b');
  let owned: number | undefined;
  void next.start().then(() => (owned = next.cluster.owned.size));
  await host.advance(10_000);
  expect(owned).toBe((await world.database.store.partitions()).length);
  await world.end();
});

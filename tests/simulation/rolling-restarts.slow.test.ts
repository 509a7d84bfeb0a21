import { expect, it } from 'vitest';

import { pause } from '#runtime/actor/pause.ts';
import type { ClusterStore } from '#runtime/cluster/cluster-store.ts';
import { virtualHost, type VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { clusterWorld, type World } from '#tests/support/cluster-world.ts';

const IDS = Array.from({ length: 12 }, (_, n) => `counter-${n}`);

/** The maximum latency of the cluster store's methods. */
function slowDown({ database: { store } }: World, host: VirtualHost, maxMs: number): void {
  const quick: ClusterStore = { ...store };
  async function late<R>(method: () => Promise<R>): Promise<R> {
    await pause(host, host.random() * maxMs);
    return method();
  }
  Object.assign(store, {
    nodes: () => late(() => quick.nodes()),
    partitions: () => late(() => quick.partitions()),
    takeOver: (incarnation, partitions, seen) => late(() => quick.takeOver(incarnation, partitions, seen)),
    release: (incarnation, epochs) => late(() => quick.release(incarnation, epochs)),
    drain: (incarnation) => late(() => quick.drain(incarnation)),
    leave: (incarnation) => late(() => quick.leave(incarnation)),
  } satisfies Partial<ClusterStore>);
}

it.each([120, 122, 123, 124, 125, 128])(
  'nodes that join and leave gracefully lose, repeat, reorder and refuse nothing (seed %i)',
  async (seed) => {
    const host = virtualHost(seed);
    const world = clusterWorld(host);
    slowDown(world, host, Math.max(0, host.random() - 0.5) * 300);
    for (const id of ['a', 'b', 'c']) {
      await world.join(id, 1_500);
    }
    await host.advance(3_000);

    const reported = new Map<string, number>();
    const left = new Set<string>();
    const failures: unknown[] = [];
    function speak(): void {
      for (const { id: sender, cluster } of world.nodes) {
        if (left.has(sender)) continue;
        for (const id of IDS) {
          if (host.random() < 0.5) continue;
          const n = (reported.get(`${sender} ${id}`) ?? 0) + 1;
          reported.set(`${sender} ${id}`, n);
          expect(cluster.tell('counter', id, 'note', { sender, n })).toBe('accepted');
        }
        if (host.random() < 0.3) {
          const id = `counter-${Math.floor(host.random() * IDS.length)}`;
          cluster.ask('counter', id, 'peek', undefined, 10_000).catch((error: unknown) => failures.push(error));
        }
      }
    }

    for (let round = 0; round < 4; round++) {
      const there = world.nodes.filter(({ id }) => !left.has(id));
      const leaver = there[Math.floor(host.random() * there.length)];
      if (host.random() < 0.5 || there.length < 3 || leaver === undefined) void world.add(`d${round}`).start();
      else {
        void leaver.cluster.stop();
        left.add(leaver.id);
      }
      for (let step = 50 + host.random() * 300; step > 0; step--) {
        speak();
        await host.advance(host.random() * 6);
      }
    }
    await host.advance(20_000);

    expect(failures).toEqual([]);
    for (const [key, n] of reported) {
      const received = world.notes.filter(({ id, sender }) => `${sender} ${id}` === key).map((note) => note.n);
      expect(received).toEqual(Array.from({ length: n }, (_, at) => at + 1));
    }
  },
);

it('a leaving node waits until its links have sent everything', async () => {
  const host = virtualHost(1);
  const world = clusterWorld(host);
  await world.join('a', 1_500);
  const b = await world.join('b', 1_500);
  await host.advance(3_000);
  const stopped = b.cluster.stop();
  while (b.cluster.owned.size > 0) await host.advance(1);
  const ids = Array.from({ length: 1_000 }, (_, n) => `counter-${n}`);
  for (const id of ids) expect(b.cluster.tell('counter', id, 'note', { sender: 'b', n: 1, text: 'x'.repeat(10_000) })).toBe('accepted');
  await host.advance(10_000);
  await stopped;
  expect(world.notes.map(({ id }) => id).sort()).toEqual(ids.toSorted());
});

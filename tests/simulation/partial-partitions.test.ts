import { describe, expect, it } from 'vitest';

import { WORLD_PARTITIONS } from '#tests/support/cluster-world.ts';

import { countAll, nodeOf, play, shares } from './cluster-scene.ts';

describe('a cluster', () => {
  it('leaves all partitions to the older of two nodes that cannot reach each other, until the repair', async () => {
    await play(['b', 'a'], async (world, host) => {
      const [a, b] = [nodeOf(world, 'a'), nodeOf(world, 'b')];
      world.part('a', 'b');
      expect(Math.max(...(await countAll(b, host, 1, 9_000)).values())).toBeLessThanOrEqual(7_000);
      expect([shares(world), b.cluster.standby, b.cluster.peers]).toEqual([{ a: 0, b: WORLD_PARTITIONS }, null, []]);
      expect(a.cluster.standby).toContain('it cannot reach b');
      world.repair();
      await host.advance(10_000);
      expect(shares(world)['a']).toBeGreaterThan(0);
      await countAll(a, host, 2, 1_000);
    });
  });

  it('does not give way to an older node that is frozen', async () => {
    await play(['a', 'b'], async (world, host) => {
      let standbys = 0;
      nodeOf(world, 'b').cluster.onStandby(() => (standbys += 1));
      nodeOf(world, 'a').freeze();
      await host.advance(20_000);
      expect(standbys).toBe(0);
    });
  });

  it('gives no partition to a released node that it cannot reach', async () => {
    await play(['a'], async (world, host) => {
      const { store } = world.database;
      const released = await store.join({ id: 'old', address: 'nowhere', host: 'other', publicKey: '00'.repeat(32), weight: 1 }, 6_000);
      for (let second = 0; second < 20; second++) {
        await host.advance(1_000);
        expect([await store.renew(released, 6_000), shares(world)]).toEqual([true, { a: WORLD_PARTITIONS }]);
      }
    });
  });
});

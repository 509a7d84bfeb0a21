import { describe, expect, it } from 'vitest';

import type { VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { type World, WORLD_PARTITIONS } from '#tests/support/cluster-world.ts';

import { countAll, nodeOf, play, shares } from './cluster-scene.ts';

/** Lets time pass while clients contact these nodes twice a second. Returns the nodes that then serve. */
async function contact(world: World, host: VirtualHost, ids: readonly string[], ms: number): Promise<string> {
  for (let passed = 0; passed < ms; passed += 500) {
    for (const id of ids) nodeOf(world, id).cluster.contact.note();
    await host.advance(500);
  }
  return world.nodes.flatMap(({ id, cluster }) => (cluster.standby === null ? id : [])).join('');
}

/** The ids of the nodes, each time that one goes on standby. */
function standbysOf({ nodes }: World): string[] {
  const standbys: string[] = [];
  for (const { id, cluster } of nodes) cluster.onStandby(() => standbys.push(id));
  return standbys;
}

describe('of two nodes that cannot reach each other', () => {
  it('the younger one serves if clients reach only that one', async () => {
    await play(['a', 'b'], async (world, host) => {
      const standbys = standbysOf(world);
      world.part('a', 'b');
      expect(await contact(world, host, ['b'], 9_000)).toBe('b');
      expect(shares(world)).toEqual({ a: 0, b: WORLD_PARTITIONS });
      expect([await contact(world, host, ['a', 'b'], 20_000), await contact(world, host, [], 20_000), standbys]).toEqual(['b', 'b', ['a']]);
    });
  });

  it('the serving one stays while clients try both in turn, or an idle agent answers it', async () => {
    await play(['a', 'b'], async (world, host) => {
      const standbys = standbysOf(world);
      world.part('a', 'b');
      await contact(world, host, ['a', 'b'], 9_000);
      for (let pauseMs = 1_000; pauseMs < 9_000; pauseMs += 700) {
        for (const id of 'ba') nodeOf(world, id).cluster.contact.note();
        await host.advance(pauseMs);
      }
      const { note, prompts } = nodeOf(world, 'a').cluster.contact;
      prompts.push(note);
      expect([await contact(world, host, ['b'], 30_000), standbys]).toEqual(['a', ['b']]);
    });
  });

  it('the serving one changes ever more rarely when each has clients of its own at times', async () => {
    await play(['a', 'b'], async (world, host) => {
      const standbys = standbysOf(world);
      world.part('a', 'b');
      const turns = async (): Promise<number> => {
        for (const id of 'abababab') await contact(world, host, [id], 12_000);
        return standbys.splice(0).length;
      };
      expect([(await turns()) > 2, await turns()]).toEqual([true, 0]);
    });
  });

  it('one that has just started does not displace the other, but does so later', async () => {
    await play(['a'], async (world, host) => {
      world.part('a', 'b');
      const started = world.add('b').start();
      expect([await contact(world, host, ['b'], 25_000), await contact(world, host, ['b'], 12_000)]).toEqual(['a', 'b']);
      await started;
    });
  });
});

describe('a node without its object store', () => {
  function withStorage({ nodes }: World): Set<string> {
    const lacking = new Set<string>();
    for (const { id, cluster } of nodes) cluster.storage.check = async () => (lacking.has(id) ? 'the object store does not answer' : null);
    return lacking;
  }

  it('goes on standby if another has it, and stays there while it works only at times', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [lacking, standbys] = [withStorage(world), standbysOf(world)];
      for (const ms of [10_000, 4_000, 4_000]) {
        await host.advance(ms);
        lacking.add('a');
        await host.advance(10_000);
        expect(shares(world)).toEqual({ a: 0, b: WORLD_PARTITIONS });
        expect(nodeOf(world, 'a').cluster.standby).toContain('the object store does not answer');
        lacking.clear();
      }
      expect([await contact(world, host, [], 35_000), standbys]).toEqual(['ab', ['a']]);
    });
  });

  it('does not return for one failed check of the other, but does if that one loses it too', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [lacking, standbys] = [withStorage(world), standbysOf(world)];
      lacking.add('a');
      await host.advance(15_000);
      lacking.add('b');
      await host.advance(2_500);
      lacking.delete('b');
      expect([await contact(world, host, [], 20_000), standbys]).toEqual(['b', ['a']]);
      lacking.add('b');
      expect(await contact(world, host, [], 12_000)).toBe('ab');
    });
  });

  it('keeps serving if all lose it and get it back at about the same time', async () => {
    await play(['a', 'b'], async (world, host) => {
      const [lacking, standbys] = [withStorage(world), standbysOf(world)];
      await host.advance(10_000);
      for (const id of 'abab') {
        if (!lacking.delete(id)) lacking.add(id);
        await host.advance(id === 'a' ? 2_000 : 20_000);
      }
      expect(standbys).toEqual([]);
    });
  });
});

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
});

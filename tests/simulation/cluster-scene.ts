import { expect } from 'vitest';

import type { ClusterTimes } from '#runtime/cluster/cluster-options.ts';
import { virtualHost, type VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { clusterWorld, WORLD_PARTITIONS, type World, type WorldNode } from '#tests/support/cluster-world.ts';
import type { Counted } from '#tests/support/counter-entity.ts';

/** Runs a cluster in virtual time and stops it. Afterwards every message must be accounted for. */
export async function play(
  ids: readonly string[],
  scene: (world: World, host: VirtualHost) => Promise<void>,
  { seed = 1, times = {} }: { seed?: number; times?: Partial<ClusterTimes> } = {},
): Promise<World> {
  const host = virtualHost(seed);
  const world = clusterWorld(host, times);
  for (const id of ids) {
    await world.join(id, 500);
  }
  await host.advance(3_000);
  await scene(world, host);
  for (const { cluster, state } of world.nodes) {
    if (state !== 'alive') continue;
    const { sent, received, delivered, forwarded, returned, deadLettered, waiting } = cluster.counts();
    expect(delivered + forwarded + returned + deadLettered + waiting).toBe(sent + received);
  }
  await world.end();
  return world;
}

export function nodeOf(world: World, id: string): WorldNode {
  const node = world.nodes.find((one) => one.id === id);
  if (node === undefined) throw new Error(`no node ${id}`);
  return node;
}

/** How many partitions each node owns. Each partition has exactly one owner. */
export function shares(world: World): Record<string, number> {
  const owners = world.nodes.flatMap(({ id, cluster, state }) =>
    state === 'alive' ? [...cluster.owned.keys()].map((p) => ({ p, id })) : [],
  );
  expect(owners.map(({ p }) => p).sort((a, b) => a - b)).toEqual(Array.from({ length: WORLD_PARTITIONS }, (_, p) => p));
  return Object.fromEntries(world.nodes.map(({ id }) => [id, owners.filter((one) => one.id === id).length]));
}

export const COUNTERS = Array.from({ length: 40 }, (_, n) => `counter-${n}`);

/** Increments each counter once from that node, with the number `n`, retrying until it is counted. */
export async function countAll(node: WorldNode, host: VirtualHost, n: number, withinMs: number): Promise<Map<string, number>> {
  const tookMs = new Map<string, number>();
  const begin = host.clock.now();
  const all = COUNTERS.map(async (id) => {
    while (!tookMs.has(id)) {
      const answer = (await node.cluster.ask('counter', id, 'add', { sender: node.id, n }, 400).catch(() => null)) as Counted | null;
      if (answer !== null) tookMs.set(id, host.clock.now() - begin);
    }
  });
  for (let passed = 0; passed < withinMs && tookMs.size < COUNTERS.length; passed += 20) await host.advance(20);
  expect([...tookMs.keys()].sort()).toEqual([...COUNTERS].sort());
  await Promise.all(all);
  return tookMs;
}

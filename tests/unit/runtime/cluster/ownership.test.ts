import { describe, expect, it } from 'vitest';

import type { PartitionRow } from '#runtime/cluster/cluster-store.ts';
import { createMemoryCluster } from '#runtime/cluster/memory/memory-cluster.ts';
import { createOwnership } from '#runtime/cluster/ownership.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const NODE = { address: 'http://a', host: 'machine', publicKey: '00'.repeat(32), weight: 1, reach: { rank: 1, peers: [] } };

async function open() {
  const host = virtualHost(1);
  const { store } = createMemoryCluster(host.clock, 2);
  const ownership = createOwnership({
    store,
    hosts: new Map(),
    router: { setLocal: () => undefined, learn: () => undefined },
    onOwned: () => undefined,
    onFreed: () => undefined,
  });
  const incarnation = await store.join({ id: 'a', ...NODE }, 60_000);
  const poll = async (seen: ReadonlyMap<number, number>, rows?: readonly PartitionRow[]): Promise<void> =>
    ownership.reconcile(incarnation, await store.nodes(), rows ?? (await store.partitions()), seen);
  await poll(new Map());
  return { host, ownership, poll, life: incarnation };
}

describe('a node whose database lost its last commits', () => {
  it('claims a partition again, above every epoch that was seen', async () => {
    const { host, ownership, poll } = await open();
    const [first, other] = [ownership.active.get(0) ?? 0, ownership.active.get(1)];
    await host.advance(20);
    await poll(new Map([[0, first + 10]]));
    expect(ownership.active.get(0)).toBeGreaterThan(first + 10);
    expect(ownership.active.get(1)).toBe(other);
  });

  it('gives up a partition that the database no longer assigns to it, even at an older epoch', async () => {
    const { ownership, poll, life: incarnation } = await open();
    const [first, other] = [ownership.active.get(0) ?? 0, ownership.active.get(1) ?? 0];
    await poll(new Map([[0, first]]), [
      { id: 0, epoch: first - 5, owner: { id: 'b', incarnation: 1 } },
      { id: 1, epoch: other, owner: incarnation },
    ]);
    expect([...ownership.active]).toEqual([[1, other]]);
  });
});

describe('a handover that fails halfway', () => {
  // Otherwise the partitions stay the old owner's by their rows but are active nowhere, and their jobs never run again.
  it('is activated on its old owner, and handed over again', async () => {
    const host = virtualHost(1);
    const { store } = createMemoryCluster(host.clock, 8);
    let fails = true;
    const ownership = createOwnership({
      store: {
        ...store,
        async release(incarnation, epochs) {
          if (fails) throw new Error('the database is offline');
          await store.release(incarnation, epochs);
        },
      },
      hosts: new Map(),
      router: { setLocal: () => undefined, learn: () => undefined },
      onOwned: () => undefined,
      onFreed: () => undefined,
    });
    const incarnation = await store.join({ id: 'a', ...NODE }, 60_000);
    const poll = async (): Promise<void> => ownership.reconcile(incarnation, await store.nodes(), await store.partitions(), new Map());
    await poll();
    expect(ownership.active.size).toBe(8);
    await store.join({ id: 'b', ...NODE, address: 'http://b' }, 60_000);
    await expect(poll()).rejects.toThrow('the database is offline');
    const kept = ownership.active.size;
    expect(kept).toBeLessThan(8);

    fails = false;
    await poll();
    await poll();
    const rows = await store.partitions();
    expect(rows.filter(({ owner }) => owner === null)).toHaveLength(8 - kept);
    expect([...ownership.active.keys()]).toEqual(rows.filter(({ owner }) => owner?.id === 'a').map(({ id }) => id));
  });
});

it('nothing is activated for an incarnation that ended during the takeover', async () => {
  const host = virtualHost(1);
  const { store } = createMemoryCluster(host.clock, 2);
  const ownership = createOwnership({
    store: {
      ...store,
      async takeOver(incarnation, partitions) {
        const taken = await store.takeOver(incarnation, partitions);
        await ownership.loseAll();
        return taken;
      },
    },
    hosts: new Map(),
    router: { setLocal: () => undefined, learn: () => undefined },
    onOwned: () => undefined,
    onFreed: () => undefined,
  });
  const incarnation = await store.join({ id: 'a', ...NODE }, 60_000);
  await ownership.reconcile(incarnation, await store.nodes(), await store.partitions(), new Map());
  expect(ownership.active.size).toBe(0);
});

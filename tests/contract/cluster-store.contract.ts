import { describe, expect, it, onTestFinished } from 'vitest';

import type { ClusterStore, EntityStore, NewNode, TimerStore } from '#runtime/cluster/cluster-store.ts';

export interface OpenedNodes {
  readonly store: ClusterStore;
  /** Advances the database's clock. */
  readonly pass: (ms: number) => Promise<void>;
  readonly close: () => Promise<void>;
}

export interface OpenedCluster extends OpenedNodes {
  readonly entities: EntityStore;
  readonly timers: TimerStore;
}

const TTL = 60_000;
const node = (id: string, changes: Partial<NewNode> = {}): NewNode => ({
  id,
  address: `http://${id}`,
  host: 'machine',
  publicKey: '00'.repeat(32),
  weight: 1,
  reach: { rank: 1, peers: [] },
  ...changes,
});

function closing<T extends OpenedNodes>(open: () => Promise<T>): () => Promise<T> {
  return async () => {
    const cluster = await open();
    onTestFinished(() => cluster.close());
    return cluster;
  };
}

/** The contract of every cluster store for nodes and partitions. Each test opens its own store with 256 partitions. */
export function clusterStoreContract(open: () => Promise<OpenedNodes>): void {
  const opened = closing(open);

  describe('incarnations', () => {
    it('are listed while their lease is renewed, and not after it expires', async () => {
      const { store, pass } = await opened();
      const a = await store.join(node('a'), TTL);
      const b = await store.join(node('b', { weight: 2 }), TTL);
      await pass(TTL - 10_000);
      expect(await store.renew(a, TTL)).toBe(true);
      await pass(20_000);
      expect(await store.nodes()).toMatchObject([{ ...node('a'), incarnation: 1, status: 'up' }]);
      // No node took b's partitions in the meantime, so b may continue.
      expect(await store.renew(b, TTL)).toBe(true);
      expect((await store.nodes()).map(({ id, weight }) => [id, weight])).toEqual([
        ['a', 1],
        ['b', 2],
      ]);
    });

    it('record whom they reach, and are draining while they have no rank', async () => {
      const { store } = await opened();
      const standby = { rank: null, peers: [] };
      const serving = { rank: 3, peers: [{ id: 'b', incarnation: 1, failure: 'name' as const }] };
      const a = await store.join(node('a', { reach: standby }), TTL);
      await store.join(node('b'), TTL);
      const recorded = async (): Promise<unknown> => (await store.nodes()).map(({ status, reach }) => [status, reach]);
      const other = ['up', node('b').reach];
      expect(await recorded()).toEqual([['draining', standby], other]);
      await store.report(a, serving);
      expect(await recorded()).toEqual([['up', serving], other]);
      await store.report(a, standby);
      expect(await recorded()).toEqual([['draining', standby], other]);
      await store.expire(a);
      await store.report(a, serving);
      expect(await recorded()).toEqual([other]);
      await store.join(node('a'), TTL);
      await store.report(a, serving);
      expect(await recorded()).toEqual([other, other]);
    });

    it('can be expired unless they have renewed their lease meanwhile', async () => {
      const { store, pass } = await opened();
      const a = await store.join(node('a'), TTL);
      const [first] = await store.nodes();
      expect((await store.nodes())[0]?.renewal).toBe(first?.renewal);
      await pass(10);
      await store.renew(a, TTL);
      expect(await store.expire(a, first?.renewal)).toBe(false);
      const [second] = await store.nodes();
      expect(second?.renewal).not.toBe(first?.renewal);
      expect(await store.expire(a, second?.renewal)).toBe(true);
      expect(await store.nodes()).toEqual([]);
    });

    it('end when another node expires them, and a new one can start', async () => {
      const { store } = await opened();
      const first = await store.join(node('a'), TTL);
      expect(await store.expire(first)).toBe(true);
      expect(await store.expire(first)).toBe(false);
      expect(await store.renew(first, TTL)).toBe(false);
      expect(await store.nodes()).toEqual([]);
      const second = await store.join(node('a'), TTL);
      expect(second.incarnation).toBe(first.incarnation + 1);
      expect(await store.renew(first, TTL)).toBe(false);
      expect(await store.renew(second, TTL)).toBe(true);
    });

    it('end when a new one joins with the same address on the same host', async () => {
      const { store } = await opened();
      const old = await store.join(node('a', { address: 'http://x' }), TTL);
      const far = await store.join(node('b', { address: 'http://x', host: 'elsewhere' }), TTL);
      await store.join(node('c', { address: 'http://x' }), TTL);
      expect(await store.renew(old, TTL)).toBe(false);
      expect(await store.renew(far, TTL)).toBe(true);
    });

    it('drain before they leave', async () => {
      const { store } = await opened();
      const a = await store.join(node('a'), TTL);
      await store.drain(a);
      expect(await store.nodes()).toMatchObject([{ id: 'a', status: 'draining' }]);
      expect(await store.renew(a, TTL)).toBe(true);
      await store.leave(a);
      expect(await store.nodes()).toEqual([]);
    });
  });

  describe('partitions', () => {
    it('go to exactly one of several concurrent takers', async () => {
      const { store } = await opened();
      const incarnations = await Promise.all(['a', 'b', 'c', 'd'].map((id) => store.join(node(id), TTL)));
      const all = Array.from({ length: 256 }, (_, p) => p);
      const taken = await Promise.all(
        incarnations.map((incarnation, i) => store.takeOver(incarnation, i % 2 === 0 ? all : all.toReversed())),
      );
      expect(taken.flatMap((map) => [...map.keys()]).sort((x, y) => x - y)).toEqual(all);
      for (const [i, map] of taken.entries()) {
        const mine = (await store.partitions()).filter(({ owner }) => owner?.id === incarnations[i]?.id);
        expect(new Map(mine.map(({ id, epoch }) => [id, epoch]))).toEqual(map);
      }
    });

    it('stay with a live owner, even while it drains', async () => {
      const { store } = await opened();
      const [a, b] = [await store.join(node('a'), TTL), await store.join(node('b'), TTL)];
      await store.takeOver(a, [1, 2]);
      await store.drain(a);
      expect(await store.takeOver(b, [1, 2, 3])).toEqual(new Map([[3, expect.any(Number) as number]]));
    });

    it('move at a higher epoch when their owner is declared dead, leaves, or lets its lease expire', async () => {
      const { store, pass } = await opened();
      const survivor = await store.join(node('z'), TTL * 10);
      const owner = async (id: string, p: number): Promise<{ life: Awaited<ReturnType<ClusterStore['join']>>; epoch: number }> => {
        const incarnation = await store.join(node(id), TTL);
        return { life: incarnation, epoch: (await store.takeOver(incarnation, [p])).get(p) ?? 0 };
      };
      const [dead, gone, late] = [await owner('a', 1), await owner('b', 2), await owner('c', 3)];
      expect((await store.takeOver(survivor, [1, 2, 3])).size).toBe(0);
      await store.expire(dead.life);
      await store.leave(gone.life);
      expect([...(await store.takeOver(survivor, [1, 2, 3])).keys()]).toEqual([1, 2]);
      await pass(TTL + 1_000);
      expect([...(await store.takeOver(survivor, [1, 2, 3])).keys()]).toEqual([3]);
      const epochs = (await store.partitions()).slice(1, 4).map(({ epoch }) => epoch);
      for (const [i, before] of [dead, gone, late].entries()) expect(epochs[i]).toBeGreaterThan(before.epoch);
    });

    it('end the incarnation of an owner with an expired lease when they are taken, so that it cannot renew', async () => {
      const { store, pass } = await opened();
      const [a, idle] = [await store.join(node('a'), TTL), await store.join(node('idle'), TTL)];
      await store.takeOver(a, [7]);
      await pass(TTL + 10_000);
      const b = await store.join(node('b'), TTL);
      expect((await store.takeOver(b, [7, 8])).size).toBe(2);
      expect(await store.renew(a, TTL)).toBe(false);
      expect(await store.renew(idle, TTL)).toBe(true);
    });

    it('tell a joining node whether an owner may be about to renew its lease', async () => {
      const { store, pass } = await opened();
      const [a] = [await store.join(node('a'), TTL), await store.join(node('idle'), TTL)];
      await store.takeOver(a, [7]);
      expect((await store.join(node('b'), TTL)).othersLapsed).toBe(false);
      await pass(TTL + 10_000);
      expect((await store.join(node('c'), TTL)).othersLapsed).toBe(true);
      await store.renew(a, TTL);
      expect((await store.join(node('d'), TTL)).othersLapsed).toBe(false);
      await pass(TTL + 10_000);
      await store.expire(a);
      expect((await store.join(node('e'), TTL)).othersLapsed).toBe(false);
    });

    it('cannot be taken by an incarnation that has ended', async () => {
      const { store, pass } = await opened();
      const [dead, late] = [await store.join(node('a'), TTL * 10), await store.join(node('b'), TTL)];
      await store.expire(dead);
      expect((await store.takeOver(dead, [1])).size).toBe(0);
      await pass(TTL + 1_000);
      expect((await store.takeOver(late, [1])).size).toBe(0);
      expect((await store.takeOver({ id: 'nobody', incarnation: 1 }, [1])).size).toBe(0);
    });

    it('have epochs that are not below the wall clock', async () => {
      const { store } = await opened();
      const a = await store.join(node('a'), TTL);
      const epoch = (await store.takeOver(a, [7])).get(7) ?? 0;
      // 2026-01-01: the start of the virtual wall clock, and earlier than any real one.
      expect(epoch).toBeGreaterThanOrEqual(1_767_225_600_000);
      await store.release(a, new Map([[7, epoch]]));
      expect((await store.takeOver(a, [7])).get(7)).toBeGreaterThan(epoch);
    });

    it('have epochs above all that were seen, whatever the wall clock says', async () => {
      const { store } = await opened();
      const a = await store.join(node('a'), TTL);
      const seen = 4_102_444_800_000;
      const taken = await store.takeOver(a, [7, 8], new Map([[7, seen]]));
      expect(taken.get(7)).toBe(seen + 1);
      expect(taken.get(8)).toBeLessThan(seen);
    });

    it('can be released only by their owner, at its epoch', async () => {
      const { store } = await opened();
      const [a, b] = [await store.join(node('a'), TTL), await store.join(node('b'), TTL)];
      const epochs = await store.takeOver(a, [4, 5]);
      await store.release(b, epochs);
      await store.release(a, new Map([[4, (epochs.get(4) ?? 0) - 1]]));
      expect((await store.takeOver(b, [4, 5])).size).toBe(0);
      await store.release(a, new Map([[4, epochs.get(4) ?? 0]]));
      expect([...(await store.takeOver(b, [4, 5])).keys()]).toEqual([4]);
    });
  });
}

/** The contract for the entities in those partitions, and for their timers. */
export function entityStoreContract(open: () => Promise<OpenedCluster>): void {
  const opened = closing(open);

  describe('entities', () => {
    const key = { kind: 'counter', id: 'one', partition: 9 };
    const bytes = (n: number): Uint8Array => Uint8Array.of(n);

    it('start empty, and accept writes only with the current epoch and version', async () => {
      const { entities } = await opened();
      expect(await entities.claim(key, 10)).toEqual({ version: 0, state: null });
      expect(await entities.write(key, { epoch: 10, version: 0 }, bytes(1))).toBe(true);
      expect(await entities.write(key, { epoch: 10, version: 0 }, bytes(2))).toBe(false);
      expect(await entities.claim(key, 10)).toEqual({ version: 1, state: bytes(1) });
    });

    it('refuse writes of an older epoch as soon as a higher one has claimed them', async () => {
      const { entities } = await opened();
      await entities.claim(key, 10);
      expect(await entities.claim(key, 11)).toEqual({ version: 0, state: null });
      expect(await entities.write(key, { epoch: 10, version: 0 }, bytes(1))).toBe(false);
      expect(await entities.claim(key, 10)).toBeNull();
      expect(await entities.write(key, { epoch: 11, version: 0 }, bytes(2))).toBe(true);
    });
  });

  describe('timers', () => {
    const entity = { kind: 'counter', id: 'one', partition: 3 };
    const payload = Uint8Array.of(1, 2);

    async function owned(): Promise<OpenedCluster & { epochs: ReadonlyMap<number, number>; epoch: number }> {
      const cluster = await opened();
      const incarnation = await cluster.store.join(node('a'), TTL * 100);
      const epochs = await cluster.store.takeOver(incarnation, [3, 4]);
      return { ...cluster, epochs, epoch: epochs.get(3) ?? 0 };
    }

    it('become due in order, never early, until they are marked as done', async () => {
      const { timers, pass, epochs, epoch } = await owned();
      await timers.set({ entity, timer: 'late', inMs: 20_000, payload }, epoch);
      await timers.set({ entity, timer: 'soon', inMs: 10_000, payload }, epoch);
      expect(await timers.due(epochs, 10)).toEqual([]);
      await pass(30_000);
      const due = await timers.due(epochs, 10);
      expect(due).toEqual(['soon', 'late'].map((timer) => ({ entity, timer, version: expect.any(Number) as number, payload })));
      expect(await timers.due(epochs, 1)).toHaveLength(1);
      for (const one of due) await timers.done(one);
      expect(await timers.due(epochs, 10)).toEqual([]);
    });

    it('get a new version when they are set again, and survive `done` for the old one', async () => {
      const { timers, pass, epochs, epoch } = await owned();
      const before = await timers.set({ entity, timer: 't', inMs: 0, payload }, epoch);
      await pass(1_000);
      const [first] = await timers.due(epochs, 10);
      expect(first?.version).toBe(before);
      const version = await timers.set({ entity, timer: 't', inMs: 0, payload }, epoch);
      expect(version).toBeGreaterThan(before ?? 0);
      if (first !== undefined) await timers.done(first);
      await pass(1_000);
      const [second] = await timers.due(epochs, 10);
      expect(second?.version).toBe(version);
      // The version also rises after the last one was handled, or the entity would take the new timer for a repeat.
      if (second !== undefined) await timers.done(second);
      expect(await timers.set({ entity, timer: 't', inMs: 0, payload }, epoch)).toBeGreaterThan(version ?? 0);
      expect(await timers.cancel(entity, 't', epoch)).toBe(true);
      expect(await timers.cancel(entity, 't', epoch)).toBe(false);
      expect(await timers.due(epochs, 10)).toEqual([]);
    });

    it('are fenced by the epoch of their partition', async () => {
      const { timers, pass, epochs, epoch } = await owned();
      expect(await timers.set({ entity, timer: 't', inMs: 0, payload }, epoch - 1)).toBeNull();
      await timers.set({ entity, timer: 't', inMs: 0, payload }, epoch);
      await pass(1_000);
      expect(await timers.cancel(entity, 't', epoch - 1)).toBe(false);
      expect(await timers.due(new Map([[3, epoch - 1]]), 10)).toEqual([]);
      expect(await timers.due(new Map([[4, epochs.get(4) ?? 0]]), 10)).toEqual([]);
      expect(await timers.due(epochs, 10)).toHaveLength(1);
    });
  });
}

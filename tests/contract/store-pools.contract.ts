import { describe, expect, it } from 'vitest';

import { FIRST_STAMP } from '#store/pools.ts';
import type { Store } from '#store/store.ts';

import { CAPABILITIES, type OpenStore, Scene } from './store-scene.ts';

async function enrol(store: Store, id: string, pools?: string[]): Promise<void> {
  await store.createEnrolmentToken({ hash: id, name: id, uses: 2, createdAt: 1, expiresAt: 100, pools });
  await store.enrol(id, { id, name: id, publicKey: `key of ${id}` }, 2);
}

export function storePoolsContract(open: OpenStore): void {
  describe('device pools', () => {
    it('keep the limits that a change omits, and lose them when they are deleted', async () => {
      const { store } = await Scene.open(open);
      expect(await store.changePool('a', { limits: { cores: 2 } })).toBe(false);
      await store.createPool('a', [], 1);
      await store.changePool('a', { limits: { cores: 2, diskMiB: 5, hours: 'Sat' } });
      const stamp = (await store.poolSnapshot(FIRST_STAMP))?.stamp ?? '';
      await store.changePool('a', { limits: { cores: null, diskMiB: undefined, ownerAny: 'forbid' } });
      expect((await store.poolSnapshot(stamp))?.rules.limits).toEqual(new Map([['a', { diskMiB: 5, hours: 'Sat', ownerAny: 'forbid' }]]));
      await store.deletePool('a');
      await store.createPool('a', [], 1);
      await store.changePool('a', { limits: { cores: null } });
      expect((await store.poolRules()).limits).toBeUndefined();
    });

    it('have peers only after an admin has switched them on, and not after their deletion', async () => {
      const { store } = await Scene.open(open);
      expect(await store.changePool('a', { peers: true })).toBe(false);
      for (const name of ['b', 'a', 'c']) await store.createPool(name, [], 1);
      const before = await store.poolSnapshot(FIRST_STAMP);
      expect(before?.rules.settings).toBeUndefined();
      for (const name of ['b', 'a']) await store.changePool(name, { peers: true });
      expect((await store.poolSnapshot(before?.stamp ?? ''))?.rules.settings).toEqual(
        new Map(['a', 'b'].map((name) => [name, { peers: true }])),
      );
      await store.changePool('a', { peers: false });
      await store.deletePool('b');
      await store.createPool('b', [], 1);
      expect((await store.poolRules()).settings).toBeUndefined();
    });

    it('are created once, and leave their name with devices and tenants when they are deleted', async () => {
      const { store } = await Scene.open(open);
      const created = await Promise.all([1, 2, 3].map(() => store.createPool('b', ['y', 'x', 'y'], 1)));
      expect(created.filter(Boolean)).toHaveLength(1);
      await store.createPool('a', [], 1);
      await store.setTenantPolicy('x', { pools: ['b', 'a'] }, 0);
      await enrol(store, 'd', ['b']);
      expect([await store.changePool('a', { tenants: ['*'] }), await store.changePool('c', { tenants: ['x'] })]).toEqual([true, false]);
      expect([...(await store.poolRules()).admitted]).toEqual(Object.entries({ a: ['*'], b: ['x', 'y'] }));
      expect([await store.deletePool('b'), await store.deletePool('b')]).toEqual([true, false]);
      expect(await store.poolRules()).toEqual({ admitted: new Map([['a', ['*']]]), bound: new Map([['x', ['a', 'b']]]) });
      expect((await store.findDevice('d'))?.pools).toEqual(['b']);
      await store.setTenantPolicy('x', { pools: [] }, 0);
      expect((await store.poolRules()).bound.size).toBe(0);
    });

    it('come from the token of the first enrolment, and from no later one', async () => {
      const { store } = await Scene.open(open);
      await enrol(store, 'd', ['b', 'a']);
      await enrol(store, 'e');
      expect((await store.listEnrolmentTokens(2)).map(({ pools }) => pools)).toEqual([['a', 'b'], undefined]);
      expect(await store.enrol('d', { id: 'other', name: 'e', publicKey: 'key of e' }, 3)).not.toHaveProperty('pools');
      expect((await store.openSession('d', CAPABILITIES, 4))?.device.pools).toEqual(['a', 'b']);
    });

    it('do not let two simultaneous removals take a device out of all pools', async () => {
      const { store } = await Scene.open(open);
      await enrol(store, 'd', ['a', 'b']);
      const removals = ['a', 'b'].map((pool) => store.changeDevices(['d'], { pools: { add: [], remove: [pool] } }));
      expect((await Promise.allSettled(removals)).map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
      expect((await store.findDevice('d'))?.pools).toHaveLength(1);
      await store.changeDevices(['d'], { pools: { add: [], remove: ['a', 'b'], mayEmpty: true } });
      expect(await store.findDevice('d')).not.toHaveProperty('pools');
    });

    it('lose none of several changes of one device', async () => {
      const { store } = await Scene.open(open);
      await enrol(store, 'd', ['a']);
      await enrol(store, 'e');
      const changes = [
        { pools: { add: ['c'], remove: [] } },
        { pools: { add: ['b'], remove: [] } },
        { pools: { add: [], remove: ['a'], mayEmpty: true } },
        { trusted: true },
      ];
      await Promise.all(changes.map((change) => store.changeDevices(['e', 'd', 'unknown'], change)));
      await store.changeDevices(['e'], { name: 'renamed', pools: [] });
      const settings = (await store.listDevices()).map(({ name, trusted, pools }) => ({ name, trusted, pools }));
      expect(settings).toEqual([
        { name: 'd', trusted: true, pools: ['b', 'c'] },
        { name: 'renamed', trusted: true, pools: undefined },
      ]);
    });

    it('have a new stamp after every change, and a snapshot only for a new stamp', async () => {
      const { store } = await Scene.open(open);
      await enrol(store, 'd');
      const changes = [
        () => store.createPool('a', ['x'], 1),
        () => store.changePool('a', { tenants: ['y'] }),
        () => store.setTenantPolicy('y', { pools: ['a'] }, 0),
        () => store.deletePool('a'),
        () => store.changeDevices(['d'], { pools: { add: ['a'], remove: [] } }),
      ];
      const stamps = [FIRST_STAMP];
      for (const change of changes) {
        expect(await store.poolSnapshot(stamps[0] ?? '')).toBeNull();
        await change();
        stamps.unshift((await store.poolSnapshot(stamps[0] ?? ''))?.stamp ?? FIRST_STAMP);
      }
      expect(new Set(stamps).size).toBe(changes.length + 1);
      expect(await store.poolSnapshot(FIRST_STAMP)).toEqual({
        stamp: stamps[0],
        rules: { admitted: new Map(), bound: new Map([['y', ['a']]]) },
        devices: new Map([['d', { name: 'd', trusted: false, pools: ['a'] }]]),
      });
    });
  });
}

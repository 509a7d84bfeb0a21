import { describe, expect, it } from 'vitest';

import type { Services } from '#actors/services.ts';
import { KnownKeys } from '#actors/tenant/known-keys.ts';
import { tenantActor } from '#actors/tenant/tenant.actor.ts';
import type { TenantRef } from '#actors/tenant/tenant.protocol.ts';
import type { VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { Store } from '#store/store.ts';
import { withSystem } from '#tests/support/actors.ts';

const ASK = { timeoutMs: 1_000 };

interface Database {
  away: boolean;
  /** Key lookups wait for this. */
  held: Promise<void> | null;
  looks: number;
  readonly store: Store;
  readonly host: VirtualHost;
}

/** The actor on a store whose database can be made unavailable or slow. */
async function scene(play: (tenants: TenantRef, database: Database) => Promise<void>): Promise<void> {
  await withSystem(async ({ system, host }) => {
    const behind = createMemoryStore();
    const database: Database = { away: false, held: null, looks: 0, store: behind, host };
    const store = new Proxy(behind, {
      get(target, name, receiver) {
        const method: unknown = Reflect.get(target, name, receiver);
        if (typeof method !== 'function') return method;
        return async (...args: unknown[]): Promise<unknown> => {
          if (database.away) throw Object.assign(new Error('the database system is starting up'), { code: '57P03' });
          const answer: unknown = await Reflect.apply(method, target, args);
          if (name !== 'findApiKeys') return answer;
          database.looks += 1;
          await database.held;
          return answer;
        };
      },
    });
    const tenants = system.spawn({
      id: 'tenants',
      actor: tenantActor,
      restart: 'permanent',
      // The actor uses no other service.
      args: {
        services: { store } as unknown as Services,
        knownKeys: new KnownKeys(),
        randomBytes: (length) => new Uint8Array(length).fill(7),
      },
    });
    await play(tenants, database);
    expect(system.inspect().children).toMatchObject([{ path: '/tenants', restarts: 0 }]);
  });
}

describe('the tenant actor during a database outage', () => {
  it('refuses every request with a remedy, and keeps running', async () => {
    await scene(async (tenants, database) => {
      const { key } = await tenants.createKey({ tenant: 'a', name: 'ann', role: 'submitter' }, ASK);
      database.away = true;
      const about = { tenant: 'a', name: 'bob', role: 'submitter' } as const;
      for (let times = 0; times < 20; times++) {
        const answers = await Promise.allSettled([
          tenants.authenticate(key, ASK),
          tenants.createKey(about, ASK),
          tenants.listKeys(undefined, ASK),
          tenants.revokeKey('0'.repeat(16), ASK),
          tenants.createToken({ name: 'm', uses: 1, ttlSeconds: 60, trusted: false }, ASK),
        ]);
        for (const answer of answers) {
          expect(answer).toMatchObject({ status: 'rejected', reason: { code: 'DATABASE', fix: 'try again in a moment' } });
        }
      }
      database.away = false;
      expect(await tenants.authenticate(key, ASK)).toMatchObject({ name: 'ann' });
      expect(await tenants.listKeys(undefined, ASK), 'nothing half-done stays').toHaveLength(1);
    });
  });
});

it('a key that was revoked at another coordinator is refused within 5 s', async () => {
  await scene(async (tenants, { store, host }) => {
    const { key, row } = await tenants.createKey({ tenant: 'a', name: 'ann', role: 'submitter' }, ASK);
    expect(await tenants.authenticate(key, ASK)).toMatchObject({ name: 'ann' });
    await store.revokeApiKey(row.id, 1);
    await host.advance(5_000);
    expect(await tenants.authenticate(key, ASK)).toBeNull();
  });
});

it('a write sees a revocation at another coordinator at once', async () => {
  await scene(async (tenants, { store }) => {
    const { key, row } = await tenants.createKey({ tenant: 'a', name: 'ann', role: 'submitter' }, ASK);
    expect(await tenants.authenticate(key, ASK)).toMatchObject({ name: 'ann' });
    await store.revokeApiKey(row.id, 1);
    expect(await tenants.reauthenticate(key, ASK)).toBeNull();
    expect(await tenants.authenticate(key, ASK)).toBeNull();
  });
});

describe('clients that guess keys', () => {
  const guess = (n: number): string => `cg_${String(n).padStart(16, '0')}_${'x'.repeat(32)}`;

  it('do not delay clients with a valid key', async () => {
    await scene(async (tenants, database) => {
      const ann = await tenants.createKey({ tenant: 'a', name: 'ann', role: 'submitter' }, ASK);
      expect(await tenants.authenticate(ann.key, ASK)).toMatchObject({ name: 'ann' });
      const { promise, resolve } = Promise.withResolvers<void>();
      Object.assign(database, { held: promise, looks: 0 });
      const guesses = Array.from({ length: 900 }, (_, n) => tenants.authenticate(guess(n), ASK));
      expect(await tenants.authenticate(ann.key, ASK), 'known, and the database is slow').toMatchObject({ name: 'ann' });
      resolve();
      expect(new Set(await Promise.all(guesses))).toEqual(new Set([null]));
      expect(database.looks).toBe(2);
    });
  });

  it('do not cause a key that is revoked during its lookup to be cached as valid', async () => {
    await scene(async (tenants, database) => {
      const { key, row } = await tenants.createKey({ tenant: 'a', name: 'ann', role: 'submitter' }, ASK);
      const { promise, resolve } = Promise.withResolvers<void>();
      database.held = promise;
      const entering = tenants.authenticate(key, ASK);
      expect(await tenants.revokeKey(row.id, ASK)).toBe(true);
      resolve();
      await entering;
      expect(await tenants.authenticate(key, ASK)).toBeNull();
    });
  });
});

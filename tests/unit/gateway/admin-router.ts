import type { FastifyInstance } from 'fastify';

import { KnownKeys } from '#actors/tenant/known-keys.ts';
import { createRouter, type Serve } from '#gateway/http/router.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';

/** A router that takes every API key for an admin's key with the id `key`. */
export function adminRouter(app: FastifyInstance): Serve {
  const tenants = { authenticate: async () => ({ keyId: 'key', tenant: 'default', name: 'admin', role: 'admin' }) };
  return createRouter(app, {
    tenants: tenants as never,
    jobOwners: { require: async () => {} } as never,
    services: { store: createMemoryStore() } as never,
    knownKeys: new KnownKeys(),
    host: virtualHost(1),
  });
}

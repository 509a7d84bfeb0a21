import type { FastifyInstance } from 'fastify';

import { ASK } from '#actors/ask-deadlines.ts';
import type { TenantRef } from '#actors/tenant/tenant.protocol.ts';

import { bearerOf } from './requests.ts';
import { routeOf } from './router.ts';

const READS = new Set(['GET', 'HEAD', 'OPTIONS']);
/** Routes that change stored state. Completions are not among them: they use the key cache, which saves a query per request. */
const WRITABLE = /^\/(?:api\/|v1\/files|v1\/batches)/;

/** Reads a key from the database into the cache, so that the next `authenticate` refuses a key that was revoked at any coordinator. */
export async function refreshKey(tenants: TenantRef, key: string | undefined): Promise<void> {
  if (key !== undefined) await tenants.reauthenticate(key, ASK);
}

/** Refreshes the key of every write after its body has arrived, just before the route authenticates it. */
export function recheckKeyOnWrites(app: FastifyInstance, tenants: TenantRef): void {
  app.addHook('preHandler', (request, _reply, done) => {
    const { url = '' } = request.routeOptions;
    if (READS.has(request.method) || !WRITABLE.test(url) || routeOf(request)?.usesCachedKey) return done();
    refreshKey(tenants, bearerOf(request)).then(() => done(), done);
  });
}

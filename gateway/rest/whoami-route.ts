import type { FastifyInstance } from 'fastify';

import type { Identity } from '#contract/api/access.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf } from '../http/requests.ts';
import { actionsOf } from '../openapi/document.ts';

/** Describes the caller's key. The web UI uses `actions` to hide what the key's role may not do. */
export function whoamiRoute(app: FastifyInstance, { tenants, services, tls }: GatewayArgs): void {
  app.get('/api/whoami', async (request): Promise<Identity> => {
    const { keyId, name, tenant, role, models } = await authenticate(tenants, bearerOf(request));
    const { expiresAt, session, cli } = (await services.store.findApiKey(keyId)) ?? {};
    const limits = { ...(models && { models }), ...(expiresAt !== undefined && { expiresAt }) };
    const origin = { ...(session && { session }), ...(cli && { cli }), ...(tls?.isSelfSigned === true && { pin: tls.pin }) };
    return { keyId, name, tenant, role, ...limits, ...origin, gridKey: services.key.publicKey, actions: actionsOf(role) };
  });
}

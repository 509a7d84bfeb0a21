import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { actionsOf } from '../openapi/document.ts';

/** Describes the caller's key. The web UI uses `actions` to hide what the key's role may not do. */
export function whoamiRoute(serve: Serve, { services, tls }: GatewayArgs): void {
  serve('GET /api/whoami', async ({ by: { keyId, name, tenant, role, models } }) => {
    const { expiresAt, session, cli } = (await services.store.findApiKey(keyId)) ?? {};
    const limits = { ...(models && { models }), ...(expiresAt !== undefined && { expiresAt }) };
    const origin = { ...(session && { session }), ...(cli && { cli }), ...(tls?.isSelfSigned === true && { pin: tls.pin }) };
    return { keyId, name, tenant, role, ...limits, ...origin, gridKey: services.key.publicKey, actions: actionsOf(role) };
  });
}

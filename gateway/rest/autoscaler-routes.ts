import { ASK } from '#actors/ask-deadlines.ts';
import { requirePools } from '#actors/services/pools/require-pools.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { GridError } from '#runtime/errors.ts';
import { principalOfPool, sourceOfPool } from '#store/principal.ts';

import { pinsOf } from '../access/grid-pins.ts';
import { loginBehind } from '../access/login-behind.ts';
import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

/** What `corpgrid pools autoscale` calls. The coordinator itself starts no machine. */
export function autoscalerRoutes(serve: Serve, { demand, tenants, services: { store }, host, tls, publicUrl }: GatewayArgs): void {
  async function requireOwn(by: Principal, pool: string): Promise<void> {
    if (by.role !== 'admin' && by.pool !== pool)
      throw new GridError('FORBIDDEN', `this key is not for the pool ${pool}`, {
        fix: `an admin creates one with \`corpgrid keys create NAME --role autoscaler --pool ${pool}\``,
      });
    await requirePools(store, [pool]);
  }

  serve('POST /api/pools/:name/autoscale', async ({ params: { name }, body, by }) => {
    await requireOwn(by, name);
    return demand.scale(name, body);
  });

  serve('POST /api/pools/:name/tokens', async ({ params: { name }, body, by }) => {
    await requireOwn(by, name);
    const ttlSeconds = Math.min(body.ttlSeconds, (await loginBehind(store, by.keyId, host.clock.wall()))?.secondsLeft ?? Infinity);
    const builder = (await store.poolRules()).settings?.get(name)?.temporaryBuilders === true;
    const made = await tenants.createToken(
      { name: 'autoscaler', uses: 1, ttlSeconds, pools: [name], temporary: sourceOfPool(name), builder, issuedBy: by.keyId },
      ASK,
    );
    // The machines are counted after the token is created, so that `max` holds even if two autoscalers ask at once.
    const { requested, devices } = await demand.machinesOf(name);
    if (requested + devices.length <= body.max) return { ...made, ...pinsOf(tls), publicUrl };
    await tenants.revokeToken(made.id, ASK);
    throw new GridError('CONFLICT', `the pool ${name} has reached its limit of ${body.max}`, { fix: 'try again when a machine has ended' });
  });

  serve('POST /api/pools/:name/tokens/revoke', async ({ params: { name }, body: { id }, by }) => {
    await requireOwn(by, name);
    const isOwn = (await tenants.listTokens(undefined, ASK)).some((token) => token.id === id && token.principal === principalOfPool(name));
    return { revoked: isOwn && (await tenants.revokeToken(id, ASK)) };
  });
}

import { toHex } from '#contract/hex.ts';
import { type KeyList, keyListBytes } from '#contract/receipts/former-keys.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

/** The log of manifests: its signed head, and consistency proofs. Neither names a tenant or a job. */
export function logRoutes(serve: Serve, { jobs, services, host }: GatewayArgs): void {
  serve('GET /api/log', () => jobs.logHead());
  serve('GET /api/log/growth', ({ query }) => jobs.logGrowth(query.from));

  serve('GET /api/log/keys', async () => {
    const keys = [...(await services.store.formerKeys())];
    const list: KeyList = { version: 1, gridKey: services.key.publicKey, at: host.clock.wall(), keys };
    return { list, signature: toHex(services.key.sign(keyListBytes(list))) };
  });
}

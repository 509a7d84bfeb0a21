import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { toHex } from '#contract/hex.ts';
import { type KeyList, keyListBytes, type SignedKeyList } from '#contract/receipts/former-keys.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse } from '../http/requests.ts';

export const From = z.object({ from: z.coerce.number().int().min(1) });

/** The log of manifests: its signed head, and consistency proofs. Neither names a tenant or a job. */
export function logRoutes(app: FastifyInstance, { tenants, jobs, services, host }: GatewayArgs): void {
  app.get('/api/log', async (request) => {
    await authenticate(tenants, bearerOf(request));
    return jobs.logHead();
  });

  app.get('/api/log/growth', async (request) => {
    await authenticate(tenants, bearerOf(request));
    return jobs.logGrowth(parse(From, request.query).from);
  });

  app.get('/api/log/keys', async (request): Promise<SignedKeyList> => {
    await authenticate(tenants, bearerOf(request));
    const keys = [...(await services.store.formerKeys())];
    const list: KeyList = { version: 1, gridKey: services.key.publicKey, at: host.clock.wall(), keys };
    return { list, signature: toHex(services.key.sign(keyListBytes(list))) };
  });
}

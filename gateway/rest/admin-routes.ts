import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { ASK } from '#actors/ask-deadlines.ts';
import { requirePools } from '#actors/services/pools/require-pools.ts';
import { ModelPattern, Role } from '#contract/api/access.ts';
import { TenantName } from '#contract/api/tenant-policy.ts';
import { PoolNames } from '#contract/pools/pool-names.ts';
import { Label } from '#contract/primitives.ts';
import { refuseWhileUnavailable } from '#runtime/database/connection-errors.ts';
import { GridError } from '#runtime/errors.ts';

import { pinsOf } from '../access/grid-pins.ts';
import { type Login, loginBehind } from '../access/login-behind.ts';
import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin } from '../http/requests.ts';

export const NewKey = z.strictObject({
  name: Label,
  tenant: TenantName.default('default'),
  role: Role.default('submitter'),
  ttlSeconds: z
    .number()
    .int()
    .min(1)
    .max(3_650 * 86_400)
    .optional(),
  models: z.array(ModelPattern).min(1).max(100).optional(),
});
export const NewToken = z.strictObject({
  name: Label.default('a machine'),
  uses: z.number().int().min(1).max(10_000).default(1),
  ttlSeconds: z
    .number()
    .int()
    .min(60)
    .max(30 * 86_400)
    .default(86_400),
  owner: Label.optional(),
  temporary: Label.optional().describe('Makes the devices temporary, and names their source. All devices of a source have one vote.'),
  trusted: z.boolean().default(false),
  pools: PoolNames.optional(),
});
export const ById = z.object({ id: z.string().min(1).max(100) });

/** Keys and enrolment tokens, for admins only. A secret is returned once. */
export function adminRoutes(app: FastifyInstance, { tenants, services, host, tls }: GatewayArgs): void {
  const loginOf = (keyId: string): Promise<Login | undefined> =>
    refuseWhileUnavailable(() => loginBehind(services.store, keyId, host.clock.wall()));

  app.post('/api/keys', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    const wanted = parse(NewKey, request.body ?? {});
    if (wanted.role === 'admin' && wanted.models !== undefined)
      throw new GridError('BAD_REQUEST', 'an admin key cannot be limited to models, because it can create other keys', {
        path: 'models',
        fix: 'give the key another role, such as inference',
      });
    const login = await loginOf(by.keyId);
    const bound = login && { issuedBy: login.id, ttlSeconds: Math.min(wanted.ttlSeconds ?? Infinity, login.secondsLeft) };
    const { key, row } = await tenants.createKey({ ...wanted, ...bound }, ASK);
    // A revocation of the login at the same moment may not have seen this key.
    if (login !== undefined && (await loginOf(login.id))?.secondsLeft === 0) {
      await tenants.revokeKey(row.id, ASK);
      throw new GridError('UNAUTHENTICATED', 'the login has ended', { fix: 'sign in again with `corpgrid login --sso`' });
    }
    return reply.code(201).send({ ...row, key });
  });

  app.get('/api/keys', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return tenants.listKeys(undefined, ASK);
  });

  app.post('/api/keys/:id/revoke', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    const { id } = parse(ById, request.params);
    if (id === by.keyId) throw new GridError('CONFLICT', 'a key cannot revoke itself', { path: 'id', fix: 'use another admin key' });
    if (await tenants.revokeKey(id, ASK)) return { id, revoked: true };
    const exists = (await tenants.listKeys(undefined, ASK)).some((key) => key.id === id);
    throw new GridError('NOT_FOUND', exists ? `key ${id} is already revoked` : `there is no key ${id}`);
  });

  app.post('/api/tokens', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    const { owner, ...token } = parse(NewToken, request.body ?? {});
    if (owner !== undefined && token.temporary !== undefined)
      throw new GridError('BAD_REQUEST', 'temporary devices have a source instead of an owner', { path: 'owner', fix: 'omit the owner' });
    await requirePools(services.store, token.pools);
    const ttlSeconds = Math.min(token.ttlSeconds, (await loginOf(by.keyId))?.secondsLeft ?? Infinity);
    const made = await tenants.createToken({ ...token, ttlSeconds, ...(owner === undefined ? {} : { owner }) }, ASK);
    const shortened = ttlSeconds < token.ttlSeconds && { shortened: true };
    return reply.code(201).send({ ...made, ...shortened, gridKey: services.key.publicKey, ...pinsOf(tls) });
  });

  app.get('/api/tokens', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return tenants.listTokens(undefined, ASK);
  });

  app.post('/api/tokens/:id/revoke', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    const { id } = parse(ById, request.params);
    if (!(await tenants.revokeToken(id, ASK))) {
      throw new GridError('NOT_FOUND', `no token ${id} is valid: it is unknown, used up, expired or already revoked`, {
        path: 'id',
        fix: '`corpgrid tokens list` shows the valid tokens',
      });
    }
    services.log.info({ id, by: by.name }, 'enrolment token revoked');
    return { id, revoked: true };
  });
}

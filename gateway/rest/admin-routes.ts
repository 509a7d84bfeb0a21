import { ASK } from '#actors/ask-deadlines.ts';
import { requirePools } from '#actors/services/pools/require-pools.ts';
import { refuseWhileUnavailable } from '#runtime/database/connection-errors.ts';
import { GridError } from '#runtime/errors.ts';

import { pinsOf } from '../access/grid-pins.ts';
import { handOver } from '../access/hand-over.ts';
import { keyWork } from '../access/key-work.ts';
import { type Login, loginBehind } from '../access/login-behind.ts';
import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

/** Keys and enrolment tokens, for admins only. A secret is returned once. */
export function adminRoutes(serve: Serve, args: GatewayArgs): void {
  const { tenants, services, host, tls, publicUrl } = args;
  const loginOf = (keyId: string): Promise<Login | undefined> =>
    refuseWhileUnavailable(() => loginBehind(services.store, keyId, host.clock.wall()));

  serve('POST /api/keys', async ({ body: wanted, by }) => {
    if (wanted.role === 'admin' && wanted.models !== undefined)
      throw new GridError('BAD_REQUEST', 'an admin key cannot be limited to models, because it can create other keys', {
        path: 'models',
        fix: 'give the key another role, such as inference',
      });
    if ((wanted.role === 'autoscaler') !== (wanted.pool !== undefined))
      throw new GridError('BAD_REQUEST', 'a key with the role autoscaler needs a pool, and other keys have none', {
        path: 'pool',
        fix: 'give both or neither: `corpgrid keys create NAME --role autoscaler --pool POOL`',
      });
    if (wanted.pool !== undefined) await requirePools(services.store, [wanted.pool]);
    const login = await loginOf(by.keyId);
    const bound = login && { issuedBy: login.id, ttlSeconds: Math.min(wanted.ttlSeconds ?? Infinity, login.secondsLeft) };
    const { key, row } = await tenants.createKey({ ...wanted, ...bound }, ASK);
    // A revocation of the login at the same moment may not have seen this key.
    if (login !== undefined && (await loginOf(login.id))?.secondsLeft === 0) {
      await tenants.revokeKey(row.id, ASK);
      throw new GridError('UNAUTHENTICATED', 'the login has ended', { fix: 'sign in again with `corpgrid login --sso`' });
    }
    return { ...row, key };
  });

  serve('GET /api/keys', async () => {
    const keys = await tenants.listKeys(undefined, ASK);
    const limitsOf = await services.store.personLimits();
    return keys.map((key) => ({ ...key, ...limitsOf(key) }));
  });

  serve('GET /api/keys/:id/work', ({ params: { id } }) => keyWork(args, id));

  serve('POST /api/keys/:id/revoke', async ({ params: { id }, by }) => {
    if (id === by.keyId) throw new GridError('CONFLICT', 'a key cannot revoke itself', { path: 'id', fix: 'use another admin key' });
    const revoked = await tenants.revokeKey(id, ASK);
    const work = await keyWork(args, id);
    // This also runs for a key that is already revoked: the earlier request may have failed before this step, or was a sign-out, which
    // keeps tokens.
    for (const token of work.tokens) await tenants.revokeToken(token.id, ASK);
    if (revoked || work.tokens.length > 0) return { id, revoked: true, work };
    throw new GridError('NOT_FOUND', `key ${id} is already revoked`);
  });

  serve('POST /api/tenants/:name/hand-over', ({ params, body }) => handOver(args, { tenant: params.name, ...body }));

  serve('POST /api/tokens', async ({ body: { owner, ...token }, by }) => {
    if (owner !== undefined && token.temporary !== undefined)
      throw new GridError('BAD_REQUEST', 'a temporary device cannot have an owner', { path: 'owner', fix: 'omit the owner' });
    await requirePools(services.store, token.pools);
    const ttlSeconds = Math.min(token.ttlSeconds, (await loginOf(by.keyId))?.secondsLeft ?? Infinity);
    const made = await tenants.createToken({ ...token, ttlSeconds, issuedBy: by.keyId, ...(owner === undefined ? {} : { owner }) }, ASK);
    const shortened = ttlSeconds < token.ttlSeconds && { shortened: true as const };
    return { ...made, ...shortened, gridKey: services.key.publicKey, ...pinsOf(tls), publicUrl };
  });

  serve('GET /api/tokens', () => tenants.listTokens(undefined, ASK));

  serve('POST /api/tokens/:id/revoke', async ({ params: { id }, by }) => {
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

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { z } from 'zod';

import { ASK } from '#actors/ask-deadlines.ts';
import { secretHash } from '#actors/tenant/key.ts';
import { createSignInLink } from '#actors/tenant/sign-in-code.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { SignInMethods } from '#contract/api/access.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import { identify } from '../access/guard-routes.ts';
import { createOidc, type Oidc } from '../access/oidc.ts';
import { grantFor } from '../access/oidc-settings.ts';
import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin } from '../http/requests.ts';

const SESSION_SECONDS = 12 * 3_600;

export const Code = z.strictObject({ code: z.string().min(1).max(100) });
export const Callback = z.strictObject({
  /** The query string with which the provider sent the browser back. */
  query: z.string().max(16_384),
  verifier: z.string().regex(/^[\w-]{43}$/, 'expected the verifier from /api/sign-in/oidc/start'),
});

/** Sign-in to the web UI. Each way ends in a session: an API key that expires. No cookie is involved. */
export function signInRoutes(app: FastifyInstance, { tenants, services, host, randomBytes, oidc: settings }: GatewayArgs): void {
  const provider = settings && createOidc(settings, services.log);

  function oidc(): Oidc {
    if (provider !== undefined) return provider;
    throw new GridError('NOT_FOUND', 'this grid has no OpenID provider', { fix: 'sign in with an API key, or see docs/security.md' });
  }

  async function startSession(request: FastifyRequest, reply: FastifyReply, user: Omit<Principal, 'keyId'>): Promise<FastifyReply> {
    const { tenant, name, role } = user;
    const { key, row } = await tenants.createKey({ tenant, name, role, ttlSeconds: SESSION_SECONDS, session: true }, ASK);
    identify(request, { by: { keyId: row.id, tenant, name, role } });
    return reply
      .code(201)
      .header('cache-control', 'no-store')
      .send({ ...row, key });
  }

  app.get('/api/sign-in', (): SignInMethods => ({ oidc: settings === undefined ? null : { provider: settings.issuer.host } }));

  app.post('/api/sign-in/links', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    return reply.code(201).send(await createSignInLink(services.store, by, { random: randomBytes, now: host.clock.wall() }));
  });

  app.post('/api/sign-in', async (request, reply) => {
    const { code } = parse(Code, request.body);
    const user = await services.store.takeSignInCode(secretHash(code, sha256), host.clock.wall());
    if (user !== null) return startSession(request, reply, { ...user, name: `${user.name.slice(0, 110)} (web UI)` });
    throw new GridError('UNAUTHENTICATED', 'the sign-in link has expired or was already used', {
      fix: 'an administrator gets a new one with `corpgrid keys link`',
    });
  });

  app.post('/api/sign-in/oidc/start', async (_request, reply) => {
    const verifier = Buffer.from(randomBytes(32)).toString('base64url');
    return reply.header('cache-control', 'no-store').send({ url: await oidc().authorizationUrl(verifier), verifier });
  });

  app.post('/api/sign-in/oidc', async (request, reply) => {
    const { query, verifier } = parse(Callback, request.body);
    const { name, subject, values } = await oidc().verify(query, verifier);
    identify(request, { identity: { name, subject } });
    const grant = grantFor(settings?.rules ?? [], values);
    if (grant !== undefined) return startSession(request, reply, { ...grant, name });
    throw new GridError('FORBIDDEN', `the user ${name} has no role in this grid`, {
      fix: 'ask an administrator to add you to a group that CORPGRID_OIDC_ROLES names',
    });
  });

  /** Ends a session. An ordinary key stays valid: it may be in use elsewhere. */
  app.post('/api/sign-out', async (request) => {
    const { keyId } = await authenticate(tenants, bearerOf(request));
    const isSession = (await services.store.findApiKey(keyId))?.session === true;
    return { id: keyId, revoked: isSession && (await tenants.revokeKey(keyId, ASK)) };
  });
}

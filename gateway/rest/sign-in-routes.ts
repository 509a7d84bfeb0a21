import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { z } from 'zod';

import { ASK } from '#actors/ask-deadlines.ts';
import { secretHash } from '#actors/tenant/key.ts';
import { createSignInLink } from '#actors/tenant/sign-in-code.ts';
import type { NewKey } from '#actors/tenant/tenant.protocol.ts';
import type { SignInMethods } from '#contract/api/access.ts';
import { CLI_CODE_MINUTES, CLI_CODE_TRIES, CLI_SECRET, type CliApproved } from '#contract/api/cli-sign-in.ts';
import type { KeyLimits } from '#contract/api/usage.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import { identify } from '../access/guard-routes.ts';
import { limitsOfRenewal } from '../access/limits-of-renewal.ts';
import { createOidc, type Oidc } from '../access/oidc.ts';
import { grantFor, type OidcSettings } from '../access/oidc-settings.ts';
import { noRole } from '../access/oidc-user.ts';
import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin } from '../http/requests.ts';

const SESSION_SECONDS = 12 * 3_600;
/** 32 characters, without 0, 1, I and O. Twelve of them are 60 bits. */
const CODE_ALPHABET = '23456789ABCDEFGHJKLMNPQRSTUVWXYZ';

export const Code = z.strictObject({ code: z.string().min(1).max(100) });
export const Callback = z.strictObject({
  /** The query string with which the provider sent the browser back. */
  query: z.string().max(16_384),
  verifier: z.string().regex(/^[\w-]{43}$/, 'expected the verifier from /api/sign-in/oidc/start'),
});
const HexSecret = z.string().regex(CLI_SECRET, 'expected 64 hex digits');
export const CliApproval = Callback.extend({ request: HexSecret });
export const CliSecret = Code.extend({ secret: HexSecret });

/** Approvals share a table with the codes of sign-in links. The prefix keeps one from being redeemed as the other. */
const approvalHash = (request: string, code: string): string =>
  `cli:${secretHash(`${request}:${code.toUpperCase().replaceAll(/[\s-]/g, '')}`, sha256)}`;
/** Each try is a row of its own, which only one caller can take, on any coordinator. */
const tryHashes = (request: string): string[] => Array.from({ length: CLI_CODE_TRIES }, (_, n) => `cli-try:${request}:${n}`);

function linkEnded(): GridError {
  return new GridError('UNAUTHENTICATED', 'the sign-in link has expired or was already used', {
    fix: 'an administrator gets a new one with `corpgrid keys link`',
  });
}

/** Sign-in to the web UI and the CLI (contract/api/cli-sign-in.ts). Each way ends in a session: an API key that expires. No cookie is involved. */
export function signInRoutes(app: FastifyInstance, { tenants, services, host, randomBytes, oidc: settings }: GatewayArgs): void {
  const provider = settings && { ...settings, ...createOidc(settings, services.log) };

  function oidc(): Oidc & OidcSettings {
    if (provider !== undefined) return provider;
    throw new GridError('NOT_FOUND', 'this grid has no OpenID provider', { fix: 'sign in with an API key, or see docs/operate/users.md' });
  }

  /** Redeems the provider's response, and applies the rules. */
  async function admit(request: FastifyRequest, { query, verifier }: z.infer<typeof Callback>) {
    const user = await oidc().verify(query, verifier);
    const { name, subject, values } = user;
    identify(request, { identity: { name, subject } });
    const grant = grantFor(oidc().rules, values);
    if (grant === undefined) throw noRole(user, oidc().claim);
    return { ...grant, name };
  }

  /** How long a session from this key's link may last. */
  async function secondsLeft(issuer: string): Promise<number> {
    const key = await services.store.findApiKey(issuer);
    if (key?.revokedAt !== null) return 0;
    return Math.min(SESSION_SECONDS, Math.floor(((key.expiresAt ?? Infinity) - host.clock.wall()) / 1_000));
  }

  async function startSession(request: FastifyRequest, reply: FastifyReply, user: NewKey, limits?: KeyLimits): Promise<FastifyReply> {
    const { tenant, name, role } = user;
    const { key, row } = await tenants.createKey({ ttlSeconds: SESSION_SECONDS, ...user, session: true }, ASK);
    if (limits !== undefined) await services.store.setKeyLimits(row.id, limits);
    // A revocation of the issuer at the same moment may not have seen this session.
    if (user.issuedBy !== undefined && (await secondsLeft(user.issuedBy)) <= 0) {
      await tenants.revokeKey(row.id, ASK);
      throw linkEnded();
    }
    identify(request, { by: { keyId: row.id, tenant, name, role } });
    return reply
      .code(201)
      .header('cache-control', 'no-store')
      .send({ ...row, key });
  }

  async function takeTry(request: string): Promise<boolean> {
    for (const hash of tryHashes(request)) if ((await services.store.takeSignInCode(hash, host.clock.wall())) !== null) return true;
    return false;
  }

  app.get('/api/sign-in', (): SignInMethods => ({
    oidc: settings === undefined ? null : { provider: settings.issuer.host, origin: new URL(settings.redirectUrl).origin },
  }));

  app.post('/api/sign-in/links', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    return reply.code(201).send(await createSignInLink(services.store, by, { random: randomBytes, now: host.clock.wall() }));
  });

  app.post('/api/sign-in', async (request, reply) => {
    const { code } = parse(Code, request.body);
    const user = await services.store.takeSignInCode(secretHash(code, sha256), host.clock.wall());
    if (user === null) throw linkEnded();
    const { tenant, role, issuedBy } = user;
    const issued = issuedBy === null ? undefined : { issuedBy, ttlSeconds: await secondsLeft(issuedBy) };
    if (issued !== undefined && issued.ttlSeconds <= 0) throw linkEnded();
    return startSession(request, reply, { tenant, role, name: `${user.name.slice(0, 110)} (web UI)`, ...issued });
  });

  app.post('/api/sign-in/oidc/start', async (_request, reply) => {
    const verifier = Buffer.from(randomBytes(32)).toString('base64url');
    return reply.header('cache-control', 'no-store').send({ url: await oidc().authorizationUrl(verifier), verifier });
  });

  app.post('/api/sign-in/oidc', async (request, reply) =>
    startSession(request, reply, await admit(request, parse(Callback, request.body))),
  );

  /** Takes the provider's response and no session, so that no key can be renewed without the provider. */
  app.post('/api/sign-in/oidc/cli', async (request, reply): Promise<CliApproved> => {
    const approval = parse(CliApproval, request.body);
    const user = await admit(request, approval);
    const characters = Array.from(randomBytes(12), (byte) => CODE_ALPHABET.charAt(byte % CODE_ALPHABET.length));
    const code = characters.join('').replaceAll(/.{4}(?=.)/g, '$&-');
    const expiresAt = host.clock.wall() + CLI_CODE_MINUTES * 60_000;
    for (const hash of [approvalHash(approval.request, code), ...tryHashes(approval.request)]) {
      // The user may have opened the link twice.
      await services.store.takeSignInCode(hash, 0);
      await services.store.createSignInCode({ ...user, hash, expiresAt, issuedBy: null });
    }
    void reply.header('cache-control', 'no-store');
    return { ...user, code };
  });

  app.post('/api/sign-in/cli', async (request, reply) => {
    const { secret, code } = parse(CliSecret, request.body);
    const ttlSeconds = oidc().keySeconds;
    const asked = secretHash(secret, sha256);
    if (!(await takeTry(asked))) {
      throw new GridError('NOT_FOUND', `this sign-in is not approved, has expired, or has used its ${CLI_CODE_TRIES} tries`, {
        fix: 'run `corpgrid login URL --sso` again',
      });
    }
    const user = await services.store.takeSignInCode(approvalHash(asked, code), host.clock.wall());
    if (user === null)
      throw new GridError('UNAUTHENTICATED', 'this is not the code that the browser shows', {
        fix: 'run `corpgrid login URL --sso` again',
      });
    const { tenant, role, name } = user;
    const limits = await limitsOfRenewal(services.store, user, host.clock.wall());
    return startSession(request, reply, { tenant, role, name, ttlSeconds, cli: true }, limits);
  });

  /** Ends a session. An ordinary key stays valid: it may be in use elsewhere. */
  app.post('/api/sign-out', async (request) => {
    const { keyId } = await authenticate(tenants, bearerOf(request));
    const isSession = (await services.store.findApiKey(keyId))?.session === true;
    return { id: keyId, revoked: isSession && (await tenants.revokeKey(keyId, ASK)) };
  });
}

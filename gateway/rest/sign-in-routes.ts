import type { FastifyReply, FastifyRequest } from 'fastify';

import { ASK } from '#actors/ask-deadlines.ts';
import { makeSignInCode, parseApiKey, secretHash } from '#actors/tenant/key.ts';
import { createSignInLink } from '#actors/tenant/sign-in-code.ts';
import type { NewKey } from '#actors/tenant/tenant.protocol.ts';
import { isLoginCode, LOGIN_CODE_DAYS, LOGIN_CODE_PREFIX } from '#contract/agent/join-line.ts';
import { CLI_CODE_MINUTES, CLI_CODE_TRIES } from '#contract/api/cli-sign-in.ts';
import { LINK_SESSION } from '#contract/api/person.ts';
import type { KeyLimits } from '#contract/api/usage.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import { identify } from '../access/guard-routes.ts';
import { limitsOfRenewal } from '../access/limits-of-renewal.ts';
import { encryptKey, openLoginCode } from '../access/login-code.ts';
import { createOidc, type Oidc } from '../access/oidc.ts';
import { grantFor, type OidcSettings } from '../access/oidc-settings.ts';
import { noRole } from '../access/oidc-user.ts';
import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { actionsOf } from '../openapi/document.ts';

const SESSION_SECONDS = 12 * 3_600;
/** 32 characters, without 0, 1, I and O. Twelve of them are 60 bits. */
const CODE_ALPHABET = '23456789ABCDEFGHJKLMNPQRSTUVWXYZ';

/** Approvals share a table with the codes of sign-in links. The prefix keeps one from being redeemed as the other. */
const approvalHash = (request: string, code: string): string =>
  `cli:${secretHash(`${request}:${code.toUpperCase().replaceAll(/[\s-]/g, '')}`, sha256)}`;
/** Each permitted try at entering the CLI's code is a database row, which only one caller can consume, on any coordinator. */
const tryHashes = (request: string): string[] => Array.from({ length: CLI_CODE_TRIES }, (_, n) => `cli-try:${request}:${n}`);

function invalidLinkError(): GridError {
  return new GridError('UNAUTHENTICATED', 'the sign-in link is invalid, has expired or was already used', {
    fix: 'an administrator gets a new one with `corpgrid keys link`',
  });
}

/** Sign-in to the web UI and the CLI (contract/api/cli-sign-in.ts). Each way ends in a session: an API key that expires. No cookie is involved. */
export function signInRoutes(serve: Serve, { tenants, services, host, randomBytes, oidc: settings, tls }: GatewayArgs): void {
  const provider = settings && { ...settings, ...createOidc(settings, services.log) };

  function oidc(): Oidc & OidcSettings {
    if (provider !== undefined) return provider;
    throw new GridError('NOT_FOUND', 'this grid has no OpenID provider', { fix: 'sign in with an API key, or see docs/operate/users.md' });
  }

  /** Redeems the provider's response, and finds the user's role and tenant by the configured rules. */
  async function admit(request: FastifyRequest, { query, verifier }: { query: string; verifier: string }) {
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
    // The key is unknown or revoked.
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
      throw invalidLinkError();
    }
    identify(request, { by: { keyId: row.id, tenant, name, role } });
    return reply.header('cache-control', 'no-store').send({ ...row, key });
  }

  async function consumeTry(request: string): Promise<boolean> {
    for (const hash of tryHashes(request)) if ((await services.store.takeSignInCode(hash, host.clock.wall())) !== null) return true;
    return false;
  }

  serve('GET /api/sign-in', () => ({
    oidc: settings === undefined ? null : { provider: settings.issuer.host, origin: new URL(settings.redirectUrl).origin },
  }));

  serve('POST /api/sign-in/links', ({ by }) => createSignInLink(services.store, by, { random: randomBytes, now: host.clock.wall() }));

  /** The code gives no more than the key, which the caller has. */
  serve('POST /api/sign-in/codes', async ({ body: { key }, reply }) => {
    const owner = parseApiKey(key) && (await tenants.authenticate(key, ASK));
    if (owner === null) throw new GridError('BAD_REQUEST', 'the key is unknown or revoked', { path: 'key' });
    const { keyId, tenant, name, role } = owner;
    const { code, hash } = makeSignInCode(randomBytes, sha256, LOGIN_CODE_PREFIX);
    const expiresAt = host.clock.wall() + LOGIN_CODE_DAYS * 86_400_000;
    await services.store.createSignInCode({ hash, tenant, name, role, expiresAt, issuedBy: keyId, encryptedKey: encryptKey(key, code) });
    void reply.header('cache-control', 'no-store');
    return { id: keyId, code, expiresAt };
  });

  serve('POST /api/sign-in', async ({ body: { code }, request, reply }) => {
    const user = await services.store.takeSignInCode(secretHash(code, sha256), host.clock.wall());
    if (isLoginCode(code)) {
      const { key, by } = await openLoginCode(tenants, user, code);
      identify(request, { by });
      return reply.header('cache-control', 'no-store').send({ id: by.keyId, tenant: by.tenant, key });
    }
    if (user === null) throw invalidLinkError();
    const { tenant, role, issuedBy } = user;
    const issued = issuedBy === null ? undefined : { issuedBy, ttlSeconds: await secondsLeft(issuedBy) };
    if (issued !== undefined && issued.ttlSeconds <= 0) throw invalidLinkError();
    return startSession(request, reply, { tenant, role, name: `${user.name.slice(0, 110)}${LINK_SESSION}`, ...issued });
  });

  serve('POST /api/sign-in/oidc/start', async ({ reply }) => {
    const verifier = Buffer.from(randomBytes(32)).toString('base64url');
    return reply.header('cache-control', 'no-store').send({ url: await oidc().authorizationUrl(verifier), verifier });
  });

  serve('POST /api/sign-in/oidc', async ({ body, request, reply }) => startSession(request, reply, await admit(request, body)));

  /** Takes the provider's response and no session, so that no key can be renewed without the provider. */
  serve('POST /api/sign-in/oidc/cli', async ({ body: approval, request, reply }) => {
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

  serve('POST /api/sign-in/cli', async ({ body: { secret, code }, request, reply }) => {
    const ttlSeconds = oidc().keySeconds;
    const requestHash = secretHash(secret, sha256);
    if (!(await consumeTry(requestHash))) {
      throw new GridError('NOT_FOUND', `this sign-in is not approved, has expired, or has used its ${CLI_CODE_TRIES} tries`, {
        fix: 'run `corpgrid login URL --sso` again',
      });
    }
    const user = await services.store.takeSignInCode(approvalHash(requestHash, code), host.clock.wall());
    if (user === null)
      throw new GridError('UNAUTHENTICATED', 'this is not the code that the browser shows', {
        fix: 'run `corpgrid login URL --sso` again',
      });
    const { tenant, role, name } = user;
    const limits = await limitsOfRenewal(services.store, user, host.clock.wall());
    return startSession(request, reply, { tenant, role, name, ttlSeconds, cli: true }, limits);
  });

  /** Ends a session. An ordinary key stays valid: it may be in use elsewhere. */
  serve('POST /api/sign-out', async ({ by: { keyId } }) => {
    const { session, cli } = (await services.store.findApiKey(keyId)) ?? {};
    // What a browser has started goes on after its sign-out.
    return { id: keyId, revoked: session === true && (await tenants[cli === true ? 'revokeKey' : 'endSession'](keyId, ASK)) };
  });

  /** Describes the caller's key. The web UI uses `actions` to hide what the key's role may not do. */
  serve('GET /api/whoami', async ({ by: { keyId, name, tenant, role, models, sharesWork } }) => {
    const { expiresAt, session, cli } = (await services.store.findApiKey(keyId)) ?? {};
    const limits = { ...(models && { models }), ...(expiresAt !== undefined && { expiresAt }) };
    const origin = { ...(session && { session }), ...(cli && { cli }), ...(tls?.isSelfSigned === true && { pin: tls.pin }) };
    return { keyId, name, tenant, role, sharesWork, ...limits, ...origin, gridKey: services.key.publicKey, actions: actionsOf(role) };
  });
}

import type { Services } from '#actors/services.ts';
import { NEW_KEY_FIX } from '#contract/api/key-state.ts';
import { defineActor, type Reply } from '#runtime/actor/actor.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { refuseWhileUnavailable } from '#runtime/database/connection-errors.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { principalOf as principalOfToken } from '#store/principal.ts';
import type { ApiKeyRow } from '#store/rows.ts';

import { type AttemptClaims, principalOfAttempt, readAttemptKey } from './attempt-key.ts';
import { makeApiKey, makeEnrolmentToken, parseApiKey, RECOVERED, tokenIdOf } from './key.ts';
import type { KnownKeys } from './known-keys.ts';
import { TenantProtocol, type Principal } from './tenant.protocol.ts';

/** Limits the pending lookups, so that guessed keys cannot fill the memory. */
const MAX_WAITING_LOOKUPS = 10_000;
/** The maximum number of keys in one query. */
const KEYS_AT_ONCE = 1_000;

export interface TenantArgs {
  readonly services: Services<
    | 'createApiKey'
    | 'findApiKeys'
    | 'findApiKey'
    | 'attemptsOf'
    | 'listApiKeys'
    | 'revokeApiKey'
    | 'expireApiKey'
    | 'createEnrolmentToken'
    | 'listEnrolmentTokens'
    | 'revokeEnrolmentToken'
    | 'createSignInCode'
  >;
  readonly knownKeys: KnownKeys;
  readonly randomBytes: (length: number) => Uint8Array;
}

export const tenantActor = defineActor({
  protocol: TenantProtocol,
  mailbox: { capacity: 16_384 },
  start(context, { services, knownKeys, randomBytes }: TenantArgs) {
    const { store, log } = services;
    /** The keys that wait for the next database query, and their callers. */
    const waiting = new Map<string, Reply<Principal | null>[]>();
    let isPolling = false;
    /** Counts revocations, so that a result read before one is not cached after it. */
    let revocations = 0;
    /** The recovered keys whose use was logged. */
    const notified = new Set<string>();

    /** A recovered key was made without authentication, so its first use is logged for the operators. */
    function tellOfRecovered({ keyId, name }: Principal): void {
      if (!name.startsWith(RECOVERED) || notified.has(keyId)) return;
      notified.add(keyId);
      log.warn({ id: keyId, name }, 'an admin key created by `corpgrid keys recover` is in use');
    }

    function lookUp(hash: string, reply: Reply<Principal | null>): void {
      const replies = waiting.get(hash);
      if (replies !== undefined) return void replies.push(reply);
      if (waiting.size >= MAX_WAITING_LOOKUPS)
        return reply.reject(new GridError('BUSY', 'too many keys are being looked up', { fix: 'try again' }));
      waiting.set(hash, [reply]);
      if (!isPolling) poll();
    }

    /** Looks up all pending keys in one query, so that guessed keys do not delay valid ones. */
    function poll(): void {
      const asked = [...waiting].slice(0, KEYS_AT_ONCE);
      for (const [hash] of asked) waiting.delete(hash);
      const before = revocations;
      isPolling = true;
      context.pipe(
        refuseWhileUnavailable(() => store.findApiKeys(asked.map(([hash]) => hash))),
        (result) => {
          isPolling = false;
          for (const [hash, replies] of asked) {
            const row = result.ok ? result.value.get(hash) : undefined;
            const validMs = (row?.expiresAt ?? Infinity) - context.clock.wall();
            const principal = validMs > 0 ? principalOf(row) : null;
            if (principal !== null) tellOfRecovered(principal);
            if (result.ok) knownKeys.remember(hash, before === revocations ? principal : null, context.clock.now(), validMs);
            for (const reply of replies) {
              if (!result.ok) reply.reject(result.error);
              else if (validMs > 0) reply.resolve(principal);
              else reply.reject(expired(row));
            }
          }
          // A refusal means that the database is unavailable. Any other error is a defect, and goes to the supervisor.
          if (!result.ok && !Refusal.is(result.error)) throw result.error;
          if (waiting.size > 0) poll();
        },
      );
    }

    function lookUpAttempt(hash: string, claims: AttemptClaims, reply: Reply<Principal | null>): void {
      const before = revocations;
      context.pipe(
        refuseWhileUnavailable(() => principalOfAttempt(store, claims, context.clock.wall())),
        (result) => {
          if (!result.ok) return reply.reject(result.error);
          knownKeys.remember(hash, before === revocations ? result.value : null, context.clock.now());
          reply.resolve(result.value);
        },
      );
    }

    function reauthenticate(key: string) {
      const claims = readAttemptKey(key, services.key);
      if (claims !== null) return context.answerLater<Principal | null>((reply) => lookUpAttempt(knownKeys.hashOf(key), claims, reply));
      // A malformed key costs no query.
      if (parseApiKey(key) === null) return null;
      return context.answerLater<Principal | null>((reply) => lookUp(knownKeys.hashOf(key), reply));
    }

    async function endKey(id: string, how: KeyEnd): Promise<boolean> {
      const hasEnded = await refuseWhileUnavailable(() => endWithIssued(store, id, how, context.clock.wall()));
      revocations += 1;
      knownKeys.forgetAll();
      return hasEnded;
    }

    return {
      authenticate: (key) => knownKeys.find(key, context.clock.now()) ?? reauthenticate(key),
      reauthenticate,
      async createKey({ tenant, name, role, models, pool, ttlSeconds, session, cli, issuedBy }) {
        const { id, key, hash } = makeApiKey(randomBytes, sha256);
        const createdAt = context.clock.wall();
        const row = {
          id,
          tenant,
          name,
          role,
          createdAt,
          revokedAt: null,
          ...(ttlSeconds !== undefined && { expiresAt: createdAt + ttlSeconds * 1_000 }),
          ...(models !== undefined && { models }),
          ...(pool !== undefined && { pool }),
          ...(session === true && { session }),
          ...(cli === true && { cli }),
          ...(issuedBy !== undefined && { issuedBy }),
        };
        await refuseWhileUnavailable(() => store.createApiKey(row, hash));
        return { key, row };
      },
      listKeys() {
        return refuseWhileUnavailable(() => store.listApiKeys());
      },
      revokeKey: (id) => endKey(id, 'revokeApiKey'),
      endSession: (id) => endKey(id, 'expireApiKey'),
      async createToken({ ttlSeconds, ...about }) {
        const { token, hash } = makeEnrolmentToken(randomBytes, sha256, about.temporary !== undefined);
        const createdAt = context.clock.wall();
        const expiresAt = createdAt + ttlSeconds * 1_000;
        await refuseWhileUnavailable(() => store.createEnrolmentToken({ ...about, hash, expiresAt, createdAt }));
        // A revocation of the key at the same moment may not have seen this token.
        const issuer = await refuseWhileUnavailable(() => store.findApiKey(about.issuedBy ?? ''));
        if (issuer !== null && issuer.revokedAt !== null)
          throw new GridError('UNAUTHENTICATED', 'the key was revoked', { fix: NEW_KEY_FIX });
        return { id: tokenIdOf(hash), token, expiresAt, principal: principalOfToken(hash, about.owner, about.temporary) };
      },
      async listTokens() {
        const tokens = await refuseWhileUnavailable(() => store.listEnrolmentTokens(context.clock.wall()));
        return tokens.map(({ hash, ...about }) => ({ id: tokenIdOf(hash), ...about }));
      },
      async revokeToken(id) {
        const at = context.clock.wall();
        const tokens = await refuseWhileUnavailable(() => store.listEnrolmentTokens(at));
        const matching = tokens.find(({ hash }) => tokenIdOf(hash) === id);
        return matching !== undefined && (await refuseWhileUnavailable(() => store.revokeEnrolmentToken(matching.hash, at)));
      },
    };
  },
});

type KeyEnd = 'revokeApiKey' | 'expireApiKey';

async function endWithIssued(store: TenantArgs['services']['store'], id: string, how: KeyEnd, at: number): Promise<boolean> {
  const hasEnded = await store[how](id, at);
  // This also runs for a key that is already revoked, because the earlier revocation may have been interrupted before this step.
  for (let issuers = new Set([id]); issuers.size > 0;) {
    const issued = (await store.listApiKeys()).filter(({ issuedBy }) => issuedBy !== undefined && issuers.has(issuedBy));
    for (const key of issued) if (key.revokedAt === null) await store[how](key.id, at);
    issuers = new Set(issued.map((key) => key.id));
  }
  return hasEnded;
}

function principalOf(row: (ApiKeyRow & Pick<Principal, 'sharesWork'>) | undefined): Principal | null {
  if (row === undefined) return null;
  return {
    keyId: row.id,
    tenant: row.tenant,
    name: row.name,
    role: row.role,
    ...(row.sharesWork && { sharesWork: true }),
    ...(row.models && { models: row.models }),
    ...(row.pool && { pool: row.pool }),
  };
}

function expired(row: ApiKeyRow | undefined): GridError {
  const at = new Date(row?.expiresAt ?? 0).toISOString();
  if (row?.cli === true)
    return new GridError('UNAUTHENTICATED', `the login expired at ${at}`, { fix: 'sign in again with `corpgrid login --sso`' });
  return row?.session === true
    ? new GridError('UNAUTHENTICATED', `the session expired at ${at}`, { fix: 'sign in again' })
    : new GridError('UNAUTHENTICATED', `the key expired at ${at}`, { fix: NEW_KEY_FIX });
}

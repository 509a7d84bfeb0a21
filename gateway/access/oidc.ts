import { createHash } from 'node:crypto';

import type { ClientAuth, Configuration } from 'openid-client';

import { GridError } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { OidcSettings } from './oidc-settings.ts';

const TIMEOUT_SECONDS = 10;
const MAX_NAME_LENGTH = 120;

/** A user whom the provider has authenticated. */
export interface OidcUser {
  readonly subject: string;
  readonly name: string;
  /** The values of the configured claim. */
  readonly values: readonly string[];
}

/**
 * The authorization code flow with PKCE. The browser keeps the verifier between the two steps, and `state` and `nonce` are derived from it.
 * So the coordinators share no state, and a code is of use only to the browser that started the sign-in.
 */
export interface Oidc {
  /** @throws GridError UNREACHABLE */
  authorizationUrl(verifier: string): Promise<string>;
  /** Redeems the code in the provider's redirect. @throws GridError UNAUTHENTICATED, UNREACHABLE */
  verify(query: string, verifier: string): Promise<OidcUser>;
}

/** Contacts the provider at the first sign-in, so that a grid starts while its provider is down. */
export function createOidc(settings: OidcSettings, log: Pick<Log, 'warn'>): Oidc {
  const { issuer, redirectUrl, scope, claim } = settings;
  let discovered: Promise<Configuration> | undefined;

  function unreachable(error: unknown): GridError {
    log.warn({ error, issuer: issuer.href }, 'the OpenID provider cannot be used');
    return new GridError('UNREACHABLE', `the identity provider at ${issuer.host} cannot be used`, {
      fix: 'try again; the coordinator’s log has the cause',
    });
  }

  function configuration(): Promise<Configuration> {
    discovered ??= discover(settings).catch((error: unknown) => {
      discovered = undefined;
      throw unreachable(error);
    });
    return discovered;
  }

  return {
    async authorizationUrl(verifier) {
      const client = await import('openid-client');
      return client.buildAuthorizationUrl(await configuration(), {
        redirect_uri: redirectUrl,
        scope,
        state: derive('state', verifier),
        nonce: derive('nonce', verifier),
        code_challenge: await client.calculatePKCECodeChallenge(verifier),
        code_challenge_method: 'S256',
      }).href;
    },
    async verify(query, verifier) {
      const client = await import('openid-client');
      const config = await configuration();
      const checks = { pkceCodeVerifier: verifier, expectedState: derive('state', verifier), expectedNonce: derive('nonce', verifier) };
      try {
        const tokens = await client.authorizationCodeGrant(config, Object.assign(new URL(redirectUrl), { search: query }), checks);
        const claims = tokens.claims();
        if (claims === undefined) throw new Error('the response has no ID token');
        // Some providers put everything but the subject into UserInfo.
        const isComplete = (claim in claims && 'email' in claims) || config.serverMetadata().userinfo_endpoint === undefined;
        const more = isComplete ? {} : await client.fetchUserInfo(config, tokens.access_token, claims.sub);
        return userOf({ ...more, ...claims }, claim);
      } catch (error) {
        if (isNetworkFailure(error)) throw unreachable(error);
        const isAnswer = error instanceof client.AuthorizationResponseError || error instanceof client.ResponseBodyError;
        const isChallenge = error instanceof client.WWWAuthenticateChallengeError;
        const reason = isAnswer ? error.error : isChallenge ? 'invalid_client' : messageOf(error);
        throw new GridError('UNAUTHENTICATED', `the sign-in at ${issuer.host} failed: ${reason.slice(0, 200)}`, {
          fix: reason === 'invalid_client' ? 'an administrator has to check the client id and secret' : 'start the sign-in again',
        });
      }
    },
  };
}

async function discover({ issuer, clientId, clientSecret }: OidcSettings): Promise<Configuration> {
  const client = await import('openid-client');
  // Basic is the default of OpenID Connect, and so what a provider that lists no methods supports.
  const authentication: ClientAuth = (server, ...rest) => {
    if (clientSecret === undefined) return client.None()(server, ...rest);
    const takesBasic = server.token_endpoint_auth_methods_supported?.includes('client_secret_basic') ?? true;
    return (takesBasic ? client.ClientSecretBasic : client.ClientSecretPost)(clientSecret)(server, ...rest);
  };
  // The settings accept http on loopback only. Without the other option the library would not check the ID token's signature.
  const execute = [...(issuer.protocol === 'http:' ? [client.allowInsecureRequests] : []), client.enableNonRepudiationChecks];
  return client.discovery(issuer, clientId, undefined, authentication, { execute, timeout: TIMEOUT_SECONDS });
}

/** An e-mail address decides a role only if the provider has verified it, and names the user unless the provider doubts it. */
export function userOf(claims: Readonly<Record<string, unknown>> & { readonly sub: string }, claim: string): OidcUser {
  const email = claims['email_verified'] === false ? undefined : claims['email'];
  const name = [email, claims['preferred_username']].find((text): text is string => typeof text === 'string' && text !== '') ?? claims.sub;
  const isTrusted = claim !== 'email' || claims['email_verified'] === true;
  const values = isTrusted ? [claims[claim]].flat().filter((value) => typeof value === 'string') : [];
  return { subject: claims.sub, name: name.slice(0, MAX_NAME_LENGTH), values };
}

function derive(purpose: string, verifier: string): string {
  return createHash('sha256').update(`${purpose} ${verifier}`).digest('base64url');
}

function isNetworkFailure(error: unknown): boolean {
  return error instanceof Error && (error.message === 'fetch failed' || ('code' in error && error.code === 'OAUTH_TIMEOUT'));
}

/** The library wraps the specific reason in a general one. */
function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? error.cause.message : error.message;
}

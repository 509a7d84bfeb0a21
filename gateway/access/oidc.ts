import { createHash } from 'node:crypto';

import type * as OpenIdClient from 'openid-client';

import { GridError } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import { AUTH_METHODS, type AuthMethod, type OidcSettings } from './oidc-settings.ts';
import { needsUserInfo, type OidcUser, userOf } from './oidc-user.ts';

const TIMEOUT_SECONDS = 10;

type Client = typeof OpenIdClient;
type Configuration = OpenIdClient.Configuration;
type Configurations = readonly [Configuration, ...Configuration[]];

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
  let discovered: Promise<Configurations> | undefined;

  function unreachable(error: unknown): GridError {
    log.warn({ error, issuer: issuer.href }, 'the OpenID provider cannot be used');
    return new GridError('UNREACHABLE', `the identity provider at ${issuer.host} cannot be used`, {
      fix: 'try again; the coordinator’s log has the cause',
    });
  }

  function configurations(): Promise<Configurations> {
    discovered ??= discover(settings).catch((error: unknown) => {
      discovered = undefined;
      throw unreachable(error);
    });
    return discovered;
  }

  return {
    async authorizationUrl(verifier) {
      const client = await import('openid-client');
      return client.buildAuthorizationUrl((await configurations())[0], {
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
      const configs = await configurations();
      const checks = { pkceCodeVerifier: verifier, expectedState: derive('state', verifier), expectedNonce: derive('nonce', verifier) };
      try {
        const tokens = await redeem(client, configs, Object.assign(new URL(redirectUrl), { search: query }), checks);
        const claims = tokens.claims();
        if (claims === undefined) throw new Error('the response has no ID token');
        const fetchesUserInfo = needsUserInfo(claims, claim) && configs[0].serverMetadata().userinfo_endpoint !== undefined;
        return userOf(claims, claim, fetchesUserInfo ? await client.fetchUserInfo(configs[0], tokens.access_token, claims.sub) : {});
      } catch (error) {
        if (isNetworkFailure(error)) throw unreachable(error);
        const isProviderError = error instanceof client.AuthorizationResponseError || error instanceof client.ResponseBodyError;
        const reason = isProviderError
          ? error.error
          : error instanceof client.WWWAuthenticateChallengeError
            ? 'invalid_client'
            : messageOf(error);
        throw new GridError('UNAUTHENTICATED', `the sign-in at ${issuer.host} failed: ${reason.slice(0, 200)}`, {
          fix: isClientRefused(client, error) ? 'an administrator has to check the client id and secret' : 'start the sign-in again',
        });
      }
    },
  };
}

/** The settings accept http on loopback only. `enableNonRepudiationChecks` makes the library check the ID token's signature. */
function optionsOf(client: Client, issuer: URL): ((config: Configuration) => void)[] {
  return [...(issuer.protocol === 'http:' ? [client.allowInsecureRequests] : []), client.enableNonRepudiationChecks];
}

/** One configuration for each way to send the secret, in the order in which they are tried. */
async function discover({ issuer, clientId, clientSecret, authMethod }: OidcSettings): Promise<Configurations> {
  const client = await import('openid-client');
  const execute = optionsOf(client, issuer);
  const found = await client.discovery(issuer, clientId, undefined, client.None(), { execute, timeout: TIMEOUT_SECONDS });
  if (clientSecret === undefined) return [found];
  const server = found.serverMetadata();
  // `client_secret_post` comes first, because Google offers Basic but refuses the escaping that the standard demands there.
  const offered = AUTH_METHODS.filter((method) => server.token_endpoint_auth_methods_supported?.includes(method));
  // Basic is the default of OpenID Connect, and so what a provider that lists no methods supports.
  const [first = 'client_secret_basic', ...others] = authMethod === undefined ? offered : [authMethod];
  const configure = (method: AuthMethod): Configuration => {
    const authentication = (method === 'client_secret_post' ? client.ClientSecretPost : client.ClientSecretBasic)(clientSecret);
    const config = new client.Configuration(server, clientId, undefined, authentication);
    config.timeout = TIMEOUT_SECONDS;
    for (const apply of execute) apply(config);
    return config;
  };
  return [configure(first), ...others.map(configure)];
}

/** Some providers offer both methods and accept only the one that the client was registered with. */
async function redeem(client: Client, [config, next]: Configurations, url: URL, checks: OpenIdClient.AuthorizationCodeGrantChecks) {
  try {
    return await client.authorizationCodeGrant(config, url, checks);
  } catch (error) {
    if (next === undefined || !isClientRefused(client, error)) throw error;
    return client.authorizationCodeGrant(next, url, checks);
  }
}

/** Keycloak answers a wrong secret with `unauthorized_client`. */
function isClientRefused(client: Client, error: unknown): boolean {
  if (error instanceof client.WWWAuthenticateChallengeError) return true;
  return error instanceof client.ResponseBodyError && ['invalid_client', 'unauthorized_client'].includes(error.error);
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

import { generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

import { onTestFinished } from 'vitest';

/** Doubles of hosted OpenID providers on loopback. Each has the behaviour that its documents and its users' reports describe. */

type Claims = Readonly<Record<string, unknown>>;

export interface Behaviour {
  /** How the token endpoint reads Basic credentials: `raw` skips the form decoding that RFC 6749 demands. */
  readonly basic: 'decoded' | 'raw';
  /** False: the secret is refused in the body, although the discovery document offers that. */
  readonly post: boolean;
  readonly idToken: Claims;
  readonly userInfo: Claims;
}

export const HOSTED_CLIENT = { id: '123-abc.apps.example.com', secret: 'GOCSPX-a_b~c' };
export const EMAIL = 'ann@example.com';

const verified = { email: EMAIL, email_verified: true };
/** Has no groups. `hd` is the domain of a Workspace account. */
export const GOOGLE: Behaviour = { basic: 'raw', post: true, idToken: { ...verified, hd: 'example.com' }, userInfo: verified };
/** The code flow gives a thin ID token. A client is registered for Basic by default, and this double accepts nothing else. */
export const OKTA: Behaviour = {
  basic: 'decoded',
  post: false,
  idToken: { email: EMAIL, preferred_username: EMAIL },
  userInfo: { ...verified, groups: ['Everyone', 'physics'] },
};
/** Has `email_verified` nowhere, and UserInfo cannot be extended. @param optional the claims that the app registration adds */
export const entra = (optional: Claims): Behaviour => ({
  basic: 'decoded',
  post: true,
  idToken: { email: EMAIL, preferred_username: EMAIL, ver: '2.0', ...optional },
  userInfo: { email: EMAIL, name: 'Ann' },
});

const keys = generateKeyPairSync('rsa', { modulusLength: 2_048 });

function jwt(claims: Claims): string {
  const signed = [{ alg: 'RS256' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${sign('sha256', Buffer.from(signed), keys.privateKey).toString('base64url')}`;
}

function isClient({ basic, post }: Behaviour, authorization: string | undefined, form: URLSearchParams): boolean {
  if (authorization === undefined)
    return post && form.get('client_id') === HOSTED_CLIENT.id && form.get('client_secret') === HOSTED_CLIENT.secret;
  const given = atob(authorization.slice('Basic '.length));
  return (basic === 'raw' ? given : decodeURIComponent(given)) === `${HOSTED_CLIENT.id}:${HOSTED_CLIENT.secret}`;
}

/** Runs until the test ends. `approve` stands for the user's visit to the authorization URL, and returns the query of the redirect. */
export async function startHostedProvider(behaviour: Behaviour, tls?: { readonly certFile: string; readonly keyFile: string }) {
  const nonces = new Map<string, string | null>();

  async function respond(request: IncomingMessage): Promise<readonly [number, unknown]> {
    if (request.url === '/keys') return [200, { keys: [keys.publicKey.export({ format: 'jwk' })] }];
    if (request.url === '/userinfo') return [200, { sub: 'ann', ...behaviour.userInfo }];
    if (request.url !== '/token') {
      const endpoints = {
        authorization_endpoint: `${issuer}/auth`,
        token_endpoint: `${issuer}/token`,
        userinfo_endpoint: `${issuer}/userinfo`,
      };
      const methods = ['client_secret_basic', 'client_secret_post'];
      return [200, { issuer, ...endpoints, jwks_uri: `${issuer}/keys`, token_endpoint_auth_methods_supported: methods }];
    }
    const form = new URLSearchParams(await text(request));
    if (!isClient(behaviour, request.headers.authorization, form)) return [401, { error: 'invalid_client' }];
    const code = form.get('code') ?? '';
    const nonce = nonces.get(code);
    if (!nonces.delete(code)) return [400, { error: 'invalid_grant' }];
    const iat = Math.floor(Date.now() / 1_000);
    const id_token = jwt({ iss: issuer, aud: HOSTED_CLIENT.id, sub: 'ann', iat, exp: iat + 3_600, nonce, ...behaviour.idToken });
    return [200, { id_token, access_token: 'access', token_type: 'Bearer' }];
  }
  const handle = (request: IncomingMessage, response: ServerResponse): void =>
    void respond(request).then(([status, body]) =>
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body)),
    );

  const server = tls ? createTlsServer({ cert: readFileSync(tls.certFile), key: readFileSync(tls.keyFile) }, handle) : createServer(handle);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const issuer = `${tls ? 'https' : 'http'}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    environment: {
      CORPGRID_OIDC_ISSUER: issuer,
      CORPGRID_OIDC_CLIENT_ID: HOSTED_CLIENT.id,
      CORPGRID_OIDC_CLIENT_SECRET: HOSTED_CLIENT.secret,
      CORPGRID_OIDC_REDIRECT_URL: 'https://grid.example.com/sign-in',
      CORPGRID_OIDC_ROLES: 'physics=submitter:physics',
    },
    approve(authorizationUrl: string): string {
      const [asked, code] = [new URL(authorizationUrl).searchParams, randomUUID()];
      nonces.set(code, asked.get('nonce'));
      return `?code=${code}&state=${asked.get('state')}`;
    },
  };
}

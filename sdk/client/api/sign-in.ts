import type { SignInMethods } from '#contract/api/access.ts';
import type { CliApproved } from '#contract/api/cli-sign-in.ts';

import type { Transport } from './transport.ts';

/** The routes by which a browser or the CLI gets and ends a session. Only `signOut` needs a key, so they are not part of `GridApi`. */
export function signInRoutes(json: Transport['json']) {
  const post = <T>(path: string, body: object = {}) => json({ method: 'POST', path, body }) as Promise<T>;
  return {
    methods: () => json({ path: '/api/sign-in' }) as Promise<SignInMethods>,
    redeemCode: (code: string) => post<{ key: string }>('/api/sign-in', { code }),
    startOidc: () => post<{ url: string; verifier: string }>('/api/sign-in/oidc/start'),
    finishOidc: (query: string, verifier: string) => post<{ key: string }>('/api/sign-in/oidc', { query, verifier }),
    approveCli: (query: string, verifier: string, request: string) =>
      post<CliApproved>('/api/sign-in/oidc/cli', { query, verifier, request }),
    finishCli: (secret: string, code: string) => post<{ key: string }>('/api/sign-in/cli', { secret, code }),
    signOut: () => post<{ revoked: boolean }>('/api/sign-out'),
  };
}

import { callWith, type Transport } from './transport.ts';

/** The routes by which a browser or the CLI gets and ends a session. Only `signOut` needs a key, so they are not part of `GridApi`. */
export function signInRoutes(json: Transport['json']) {
  const call = callWith(json);
  return {
    methods: () => call('GET /api/sign-in'),
    redeemCode: (code: string) => call('POST /api/sign-in', { body: { code } }),
    startOidc: () => call('POST /api/sign-in/oidc/start'),
    finishOidc: (query: string, verifier: string) => call('POST /api/sign-in/oidc', { body: { query, verifier } }),
    approveCli: (query: string, verifier: string, request: string) =>
      call('POST /api/sign-in/oidc/cli', { body: { query, verifier, request } }),
    finishCli: (secret: string, code: string) => call('POST /api/sign-in/cli', { body: { secret, code } }),
    signOut: () => call('POST /api/sign-out'),
  };
}

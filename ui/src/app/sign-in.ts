import type { Identity, SignInMethods } from '#contract/api/access.ts';
import { CLI_SECRET, CLI_SIGN_IN_PATH, type CliApproved, cliSignInLink } from '#contract/api/cli-sign-in.ts';
import { personName } from '#contract/api/person.ts';
import { signInRoutes } from '#sdk/client/api/sign-in.ts';
import { type ApiRequest, callWith, requestInit } from '#sdk/client/api/transport.ts';

import type { Fetch } from '../live/grid-http.ts';
import { asProblem, GridProblem, UNREACHABLE } from '../live/problem.ts';
import type { Storage } from './storage.ts';

/** The page to which the OpenID provider sends the browser back. */
const CALLBACK_PATH = '/sign-in';
const PENDING_STORAGE_KEY = 'corpgrid.sign-in';

type Address = Pick<URL, 'pathname' | 'search' | 'hash'>;

/** A step of `corpgrid login --sso`. */
export interface CliStep {
  /** Null if the link is incomplete. */
  readonly request: string | null;
  /** Present after the provider has sent the browser back. */
  readonly approval?: Promise<CliApproved>;
}

/** The ways to get a session key. The methods that return a key or a URL reject with GridProblem. */
export interface SignIn {
  methods(): Promise<SignInMethods>;
  /** Redeems the code of a sign-in link. */
  withCode(code: string): Promise<string>;
  /** Returns the provider's URL. The browser comes back to `returnTo` afterwards. */
  startOidc(returnTo: string): Promise<string>;
  /** Like `startOidc`, but the sign-in approves the CLI's request and starts no session in this browser. */
  startCli(request: string): Promise<string>;
  /** Null if this address is not part of the CLI's sign-in. Call it before `finishOidc`. */
  cliStep(address: Address): CliStep | null;
  /** Null if this address is not the provider's redirect. */
  finishOidc(address: { readonly pathname: string; readonly search: string }): { returnTo: string; key: Promise<string> } | null;
  /** Whether `stored` is still valid, and `key` is not of the same person and role. True if the grid cannot tell. */
  isAnother(stored: string, key: string): Promise<boolean>;
  /** Revokes the key if it is a browser's session. Any other key, also that of `login --sso`, may be in use elsewhere. */
  end(key: string): Promise<void>;
}

/** @param storage of this tab; it holds the PKCE verifier while the browser is at the provider */
export function createSignIn({ fetch, storage }: { readonly fetch: Fetch; readonly storage: Storage }): SignIn {
  const sendWith = (key?: string) => async (request: ApiRequest) => {
    const response = await fetch(request.path, requestInit(request, key)).catch(() => null);
    const result: unknown = await response?.json().catch(() => null);
    if (response?.ok !== true || result === null) throw new GridProblem(asProblem(result, UNREACHABLE));
    return result;
  };
  const routes = signInRoutes(sendWith());
  const whoami = (key: string): Promise<Identity> => callWith(sendWith(key))('GET /api/whoami');

  async function start(then: { readonly returnTo: string; readonly request?: string }): Promise<string> {
    const { url, verifier } = await routes.startOidc();
    storage.setItem(PENDING_STORAGE_KEY, JSON.stringify({ verifier, ...then }));
    return url;
  }

  return {
    methods: () => routes.methods().catch(() => ({ oidc: null })),
    withCode: async (code) => (await routes.redeemCode(code)).key,
    startOidc: (returnTo) => start({ returnTo }),
    startCli: (request) => start({ returnTo: cliSignInLink(request), request }),
    cliStep({ pathname, search, hash }) {
      if (pathname === CLI_SIGN_IN_PATH) {
        const request = new URLSearchParams(hash.slice(1)).get('request') ?? '';
        return { request: CLI_SECRET.test(request) ? request : null };
      }
      if (pathname !== CALLBACK_PATH) return null;
      const { verifier = '', request } = JSON.parse(storage.getItem(PENDING_STORAGE_KEY) ?? '{}') as {
        verifier?: string;
        request?: string;
      };
      if (request === undefined) return null;
      storage.removeItem(PENDING_STORAGE_KEY);
      return { request, approval: routes.approveCli(search, verifier, request) };
    },
    finishOidc({ pathname, search }) {
      if (pathname !== CALLBACK_PATH) return null;
      const pending = storage.getItem(PENDING_STORAGE_KEY);
      storage.removeItem(PENDING_STORAGE_KEY);
      if (pending === null) {
        const problem = {
          code: 'BAD_REQUEST',
          message: 'This sign-in was not started in this tab, or at this address.',
          fix: 'Sign in again.',
        };
        return { returnTo: '/', key: Promise.reject(new GridProblem(problem)) };
      }
      const { verifier, returnTo } = JSON.parse(pending) as { verifier: string; returnTo: string };
      // A path that begins with two slashes would name another host.
      return { returnTo: returnTo.replace(/^\/+/, '/'), key: routes.finishOidc(search, verifier).then(({ key }) => key) };
    },
    async isAnother(stored, key) {
      const personOf = ({ tenant, name, role }: Identity): string => JSON.stringify([tenant, personName(name), role]);
      const nobody = (error: unknown): string | null => (asProblem(error, UNREACHABLE).code === 'UNAUTHENTICATED' ? null : '');
      const [before, after] = await Promise.all([stored, key].map((each) => whoami(each).then(personOf, nobody)));
      return before !== null && (before === '' || before !== after);
    },
    // The browser forgets the key in any case, and a session expires by itself.
    end: (key) =>
      whoami(key)
        .then(async ({ session, cli }) => void (session && !cli && (await signInRoutes(sendWith(key)).signOut())))
        .catch(() => {}),
  };
}

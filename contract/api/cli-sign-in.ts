import type { KeySummary } from './access.ts';

/**
 * `corpgrid login --sso`. The CLI makes a secret, and the user opens a link with its SHA-256, the request. After the user has signed in at
 * the provider, the browser shows a random code. The user gives it to the CLI, which exchanges the secret and the code for a key, once.
 * So neither the sender of a link nor someone who sees it can complete the sign-in alone.
 */

export const CLI_SIGN_IN_PATH = '/sign-in/cli';
/** The form of both the secret and the request. */
export const CLI_SECRET = /^[0-9a-f]{64}$/;

export const cliSignInLink = (request: string): string => `${CLI_SIGN_IN_PATH}#request=${request}`;

/** How many codes the CLI may present after an approval. */
export const CLI_CODE_TRIES = 3;
export const CLI_CODE_MINUTES = 10;

export interface CliApproved extends Pick<KeySummary, 'name' | 'role' | 'tenant'> {
  readonly code: string;
}

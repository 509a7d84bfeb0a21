/**
 * `corpgrid login --sso`. The CLI makes a secret, and the user opens a link with its SHA-256, the request. After the user has signed in at
 * the provider, the coordinator stores the request as approved. The CLI polls with the secret, and receives a key once.
 */

export const CLI_SIGN_IN_PATH = '/sign-in/cli';
/** The form of both the secret and the request. */
export const CLI_SECRET = /^[0-9a-f]{64}$/;

export const cliSignInLink = (request: string): string => `${CLI_SIGN_IN_PATH}#request=${request}`;

/** Both the terminal and the browser show it, so that the user can tell that the link is from their own terminal. */
export const confirmationCode = (request: string): string => `${request.slice(0, 4)}-${request.slice(4, 8)}`.toUpperCase();

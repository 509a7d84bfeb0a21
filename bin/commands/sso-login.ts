import { createHash, randomBytes } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';

import { openBrowser } from '#bin/terminal/open-browser.ts';
import { note } from '#bin/terminal/print.ts';
import { cliSignInLink, confirmationCode } from '#contract/api/cli-sign-in.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

const POLL_MS = 1_000;
const WAIT_MINUTES = 10;

/** Lets the user sign in with a browser on any machine, and returns the new key. contract/api/cli-sign-in.ts describes the steps. */
export async function keyFromBrowser({ signIn, url }: GridClient, opensBrowser: boolean): Promise<string> {
  const { oidc } = await signIn.methods();
  const origin = URL.parse(oidc?.origin ?? '')?.origin ?? '';
  if (oidc === null || !/^https?:/.test(origin)) {
    const lack = oidc === null ? 'has no identity provider' : 'is too old to sign the CLI in';
    throw new GridError('BAD_CONFIGURATION', `the grid at ${url} ${lack}`, {
      path: '--sso',
      fix: 'ask an administrator for a login line: `corpgrid keys create NAME`',
    });
  }
  const secret = randomBytes(32).toString('hex');
  const request = createHash('sha256').update(secret).digest('hex');
  const link = origin + cliSignInLink(request);
  note(`To sign in through ${oidc.provider}, open this link in a browser on any machine:\n\n  ${link}\n`);
  note(`The page must show the code ${confirmationCode(request)}. Waiting ...`);
  if (opensBrowser) openBrowser(link);

  for (const until = Date.now() + WAIT_MINUTES * 60_000; Date.now() < until; await setTimeout(POLL_MS)) {
    try {
      return (await signIn.finishCli(secret)).key;
    } catch (error) {
      if (!Refusal.is(error) || !['NOT_FOUND', 'UNREACHABLE', 'DATABASE'].includes(error.code)) throw error;
    }
  }
  throw new GridError('UNAUTHENTICATED', `the sign-in was not finished within ${WAIT_MINUTES} minutes`, { fix: 'run the command again' });
}

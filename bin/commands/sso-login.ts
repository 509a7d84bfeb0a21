import { createHash, randomBytes } from 'node:crypto';
import { createInterface } from 'node:readline';

import { openBrowser } from '#bin/terminal/open-browser.ts';
import { note } from '#bin/terminal/print.ts';
import { CLI_CODE_TRIES, cliSignInLink } from '#contract/api/cli-sign-in.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

const PROMPT = 'Code from the browser: ';

/** Lets the user sign in with a browser on any machine, and returns the new key. contract/api/cli-sign-in.ts describes the steps. */
export async function keyFromBrowser({ signIn, url }: GridClient, opensBrowser: boolean): Promise<string> {
  const { oidc } = await signIn.methods();
  const origin = URL.parse(oidc?.origin ?? '')?.origin ?? '';
  if (oidc === null || !/^https?:/.test(origin)) {
    throw new GridError('BAD_CONFIGURATION', `the grid at ${url} has no identity provider`, {
      path: '--sso',
      fix: 'ask an administrator for a login line: `corpgrid keys create NAME`',
    });
  }
  const secret = randomBytes(32).toString('hex');
  const request = createHash('sha256').update(secret).digest('hex');
  const link = origin + cliSignInLink(request);
  note(`To sign in through ${oidc.provider}, open this link in a browser on any machine:\n\n  ${link}\n`);
  if (opensBrowser) openBrowser(link);

  // The terminal itself echoes the line and handles Ctrl-C.
  const lines = createInterface({ input: process.stdin, terminal: false });
  let tries = 0;
  process.stderr.write(PROMPT);
  try {
    for await (const line of lines) {
      try {
        if (line.trim() !== '') return (await signIn.finishCli(secret, line.trim())).key;
      } catch (error) {
        if (!Refusal.is(error) || ++tries === CLI_CODE_TRIES) throw error;
        note(error.message);
      }
      process.stderr.write(PROMPT);
    }
  } finally {
    lines.close();
  }
  note('');
  throw new GridError('UNAUTHENTICATED', 'the input ended before the code from the browser', {
    fix: 'run `corpgrid login URL --sso` on a terminal',
  });
}

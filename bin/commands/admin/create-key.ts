import { CLI } from '#bin/terminal/cli-name.ts';
import { note, print, printJson } from '#bin/terminal/print.ts';
import { LOGIN_CODE_DAYS, loginCommand, loginLines } from '#contract/agent/join-line.ts';
import type { Role } from '#contract/api/access.ts';
import { GridError } from '#runtime/errors.ts';
import { parseSeconds } from '#sdk/client/run-flags/units.ts';

import { addressForOthers } from './address-for-others.ts';
import { clientOf, type GridOptions } from '../settings.ts';

export interface CreateKeyOptions extends GridOptions {
  readonly name?: string;
  readonly tenant: string;
  readonly role: Role;
  readonly pool?: string;
  readonly expires?: string;
  readonly models?: string;
}

/** Creates an API key. A terminal also gets the lines that log its owner in; a script gets only the key, and only on stdout. */
export async function createKey(given: string | undefined, options: CreateKeyOptions): Promise<void> {
  const { name = given, tenant, role } = options;
  if (name === undefined || (given !== undefined && given !== name))
    throw new GridError('BAD_REQUEST', name === undefined ? 'a key needs a name' : 'two different names were given', {
      path: 'name',
      fix: 'name its user or program: `corpgrid keys create my-app`',
    });
  const ttlSeconds = options.expires === undefined ? undefined : parseSeconds(options.expires, '--expires', 3_650);
  const models = options.models?.split(',').map((model) => model.trim());
  const client = clientOf(options);
  const made = await client.createKey({ name, tenant, role, ttlSeconds, models, pool: options.pool });
  const { key, issuedBy, expiresAt } = made;
  if (issuedBy !== undefined && expiresAt !== undefined) {
    note(
      `this key expires at ${new Date(expiresAt).toISOString()}, or earlier if you log out before you renew your login from \`login --sso\`, or an admin revokes that login`,
    );
    note('for a key that outlasts your login, sign in to the web UI through the provider, and create it under Settings');
  }
  // The key is shown only once, so no failure may keep it from being printed.
  if (options.json !== true) print(key);
  if (options.json !== true && !process.stdout.isTTY)
    return note(`for a line that installs the CLI and logs in, run \`${CLI} keys create\` on a terminal, or with --json (field "login")`);
  const code = (await client.createLoginCode(key).catch(() => null))?.code;
  const source = await client.cliSource().catch(() => null);
  const { reachable, pin } = await addressForOthers(options, client.url, source ?? {});
  const url = reachable ?? client.url;
  const lines = source === null || code === undefined ? null : loginLines({ ...source, url, code, pin });
  const installed = loginCommand(url, pin, code === undefined ? [] : ['--code', code]);
  if (options.json === true)
    return printJson({ ...made, login: lines?.sh ?? installed, loginPowerShell: lines?.powershell ?? null, loginInstalled: installed });
  if (lines !== null) {
    print(`\nTo install the CLI and log in on Linux or macOS, ${name} runs:\n${lines.sh}`);
    print(`\nOn Windows, in PowerShell:\n${lines.powershell}`);
  }
  print(`\nWhere CorpGrid is installed:\n${installed}`);
  if (code !== undefined) print(`\nThe code in these lines works once, within ${LOGIN_CODE_DAYS} days.`);
  if (reachable === null) note('\nother machines cannot reach this grid yet: start it with --listen 0.0.0.0');
}

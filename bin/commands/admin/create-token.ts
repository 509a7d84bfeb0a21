import { CLI } from '#bin/terminal/cli-name.ts';
import { note, print, printJson } from '#bin/terminal/print.ts';
import { joinLines } from '#contract/agent/join-line.ts';

import { parseNames } from '../name-lists.ts';
import { addressForOthers } from './address-for-others.ts';
import { checkReleaseKey } from '../agent/release-key.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';

export interface TokenOptions extends GridOptions {
  readonly name: string;
  readonly uses: string;
  readonly hours: string;
  readonly owner?: string;
  readonly temporary?: string;
  readonly trusted?: true;
  readonly pool?: readonly string[];
  readonly updates?: string;
}

/** Creates an enrolment token, and prints it with the lines that join a machine. */
export async function createToken(options: TokenOptions): Promise<void> {
  const { name, owner, temporary, updates } = options;
  const uses = parseWhole(options.uses, '--uses', 1, 10_000);
  const ttlSeconds = parseWhole(options.hours, '--hours', 1, 720) * 3_600;
  const pools = options.pool?.flatMap((names) => parseNames(names));
  checkReleaseKey(updates);
  const client = clientOf(options);
  const scripts = await client.joinScripts();
  const made = await client.createToken({ name, uses, ttlSeconds, owner, temporary, trusted: options.trusted === true, pools });
  const { token, gridKey, shortened, expiresAt } = made;
  if (shortened) note(`this token expires at ${new Date(expiresAt).toISOString()}, with your login from \`login --sso\``);
  const { reachable, pin } = await addressForOthers(options, client.url, made);
  const url = reachable ?? client.url;
  // A join line installs a service, which starts again with the same device.
  const lines = temporary !== undefined ? null : joinLines({ scripts, url, gridKey, token, pin: pin ?? undefined, updates });
  if (options.json === true) return printJson({ ...made, pin, join: lines?.sh ?? null, joinPowerShell: lines?.powershell ?? null });
  print(token);
  if (lines !== null) print(`\nOn Linux or macOS, run:\n${lines.sh}\n\nOn Windows, run in PowerShell:\n${lines.powershell}\n`);
  print(
    `Where CorpGrid is installed:\n${CLI} agent --url ${url}${pin === null ? '' : ` --pin ${pin.includes(';') ? `"${pin}"` : pin}`} --token ${token}`,
  );
  if (reachable === null) print('\nother machines cannot reach this grid yet: start it with --listen 0.0.0.0');
}

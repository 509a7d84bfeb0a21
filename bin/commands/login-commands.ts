import { type Command, Option } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { note, onOneLine, print, printJson } from '#bin/terminal/print.ts';
import { readHiddenLine } from '#bin/terminal/read-hidden.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { trustAuthoritiesOf } from '#runtime/net/system-authorities.ts';
import { credentialsFile, readCredentials, type StoredGrid, writeCredentials } from '#sdk/client/credentials.ts';
import { checkGridUrls, createGridClient, type GridClient } from '#sdk/client/grid-client.ts';

import { withGrid } from './jobs/job-commands.ts';
import { clientOf, type GridOptions, pinOption } from './settings.ts';

export function loginCommands(program: Command): void {
  program
    .command('login')
    .argument('[url]', 'URL of the grid, or comma-separated URLs of its coordinators (default: the current grid)')
    .description('check an API key and store it, so that commands use this grid without further options')
    .option('--key <key>', 'API key (or CORPGRID_KEY); default: read from the terminal or standard input')
    .addOption(new Option('--code <code>', 'the code of a login line, which works once').conflicts(['key', 'sso']))
    .addOption(new Option('--sso', 'sign in through the grid’s identity provider, and store a key that expires').conflicts('key'))
    .option('--no-browser', 'with --sso: only print the link')
    .option('--pin <pin>', 'pin of the grid’s TLS certificate (or CORPGRID_PIN)')
    .option('--json', 'print one JSON document')
    .action(login);
  program
    .command('logout')
    .argument('[url]', 'URL of the grid (default: the current grid)')
    .description('remove a stored API key; only a key from --sso is also revoked')
    .option('--json', 'print one JSON document')
    .action(logout);
  withGrid(
    program.command('whoami').description('show the grid that commands use, and the name, role, tenant and expiry of the key'),
  ).action(whoami);
}

interface LoginOptions extends Omit<GridOptions, 'url'> {
  readonly code?: string;
  readonly sso?: true;
  readonly browser: boolean;
}

async function login(named: string | undefined, options: LoginOptions): Promise<void> {
  const file = requireFile();
  const given = named ?? readCredentials(file)[0]?.urls.join();
  if (given === undefined)
    throw new GridError('BAD_URL', 'no grid was named, and none is stored', { fix: 'give its URL: `corpgrid login https://HOST:7070`' });
  const urls = [...checkGridUrls(given)];
  const isSame = (grid: StoredGrid): boolean => grid.urls.some((url) => urls.includes(url));
  const isPinGiven = (options.pin ?? process.env['CORPGRID_PIN'] ?? '') !== '';
  const pin = isPinGiven ? pinOption(options) : readCredentials(file).find(isSame)?.pin;
  trustAuthoritiesOf({ url: given, pin });
  const { sso } = options;
  // A file that cannot be written must fail before a code is spent.
  if (options.code !== undefined) writeCredentials(file, readCredentials(file));
  // A grid that has turned TLS on keeps its keys.
  const wasPlain = (grid: StoredGrid): boolean =>
    urls.every((url) => url.startsWith('https:') && grid.urls.includes(`http:${url.slice(6)}`));
  const anonymous = createGridClient({ url: given, key: undefined, pin, program: 'cli' });
  const key = await obtainKey(anonymous, options, readCredentials(file).find(wasPlain)?.key);
  const { name, tenant, role, gridKey, expiresAt } = await createGridClient({ url: given, key, pin, program: 'cli' }).whoami();
  const others = readCredentials(file).filter((grid) => !isSame(grid) && !wasPlain(grid));
  writeCredentials(file, [{ urls, key, gridKey, ...(pin !== undefined && { pin }), ...(sso && { sso }) }, ...others]);
  if ((sso ?? options.code) && process.env['CORPGRID_KEY']) note('CORPGRID_KEY is set, and commands use it instead of this login');
  if (options.json) return printJson({ urls, name, tenant, role, file, expiresAt });
  print(`logged in to ${urls.join(', ')} as ${onOneLine(name)} (${role}, tenant ${tenant}); the key is stored in ${file}`);
  if (expiresAt !== undefined) print(`it expires at ${minuteOf(expiresAt)}${sso ? `; renew it with \`${CLI} login --sso\`` : ''}`);
}

async function obtainKey(anonymous: GridClient, { sso, browser, code, key }: LoginOptions, stored?: string): Promise<string> {
  if (sso) return (await import('./sso-login.ts')).keyFromBrowser(anonymous, browser);
  if (code !== undefined) return (await anonymous.signIn.redeemCode(code)).key;
  return key ?? (process.env['CORPGRID_KEY'] || (stored ?? readKey()));
}

async function logout(given: string | undefined, options: Pick<GridOptions, 'json'>): Promise<void> {
  const file = requireFile();
  const grids = readCredentials(file);
  const urls = given === undefined ? undefined : checkGridUrls(given);
  const removed = urls === undefined ? grids.slice(0, 1) : grids.filter((grid) => grid.urls.some((url) => urls.includes(url)));
  const kept = grids.filter((grid) => !removed.includes(grid));
  if (removed.length > 0) writeCredentials(file, kept);
  const gone = removed.flatMap((grid) => grid.urls);
  const hasEnded = (await Promise.all(removed.map(endSession))).every(Boolean);
  if (options.json) return printJson({ urls: gone });
  if (gone.length === 0) return print(`no key is stored${urls === undefined ? '' : ` for ${urls.join(', ')}`}`);
  print(`logged out of ${gone.join(', ')}; the key ${hasEnded ? 'is no longer valid' : 'stays valid until it is revoked'}`);
  if (kept[0] !== undefined) print(`commands use ${kept[0].urls.join(', ')}`);
}

/** Revokes a key from `login --sso`. An ordinary key may be in use elsewhere. Returns whether the key is invalid now. */
async function endSession({ urls, key, pin = 'none', sso }: StoredGrid): Promise<boolean> {
  if (sso !== true) return false;
  try {
    return (await clientOf({ url: urls.join(), key, pin }).signIn.signOut()).revoked;
  } catch (error) {
    if (Refusal.is(error) && error.code === 'UNAUTHENTICATED') return true;
    note(`the key was not revoked: ${messageOf(error)}`);
    return false;
  }
}

async function whoami(options: GridOptions): Promise<void> {
  const client = clientOf(options);
  const { actions: _actions, pin: _pin, ...identity } = await client.whoami();
  if (options.json) return printJson({ url: client.url, ...identity });
  const { name, role, tenant, keyId, models, expiresAt, cli } = identity;
  print(`${onOneLine(name)} (${role}, tenant ${tenant}) at ${client.url}`);
  print(`  key:     ${keyId}${cli ? ' (from login --sso)' : ''}`);
  print(`  expires: ${expiresAt === undefined ? 'never' : minuteOf(expiresAt)}`);
  if (models !== undefined) print(`  models:  ${models.join(', ')}`);
}

const minuteOf = (time: number): string => `${new Date(time).toISOString().slice(0, 16)}Z`;

function requireFile(): string {
  const file = credentialsFile();
  if (file !== undefined) return file;
  throw new GridError('BAD_CONFIGURATION', 'no file is configured for stored credentials', {
    path: 'CORPGRID_CREDENTIALS',
    fix: 'set it to the path of a file',
  });
}

async function readKey(): Promise<string> {
  const key = (await readHiddenLine('API key: ')).trim();
  if (key !== '') return key;
  throw new GridError('UNAUTHENTICATED', 'no key was given', { path: '--key', fix: 'type or pipe the key, or give --key' });
}

import type { Command } from 'commander';

import { onOneLine, print, printJson } from '#bin/terminal/print.ts';
import { readHiddenLine } from '#bin/terminal/read-hidden.ts';
import { GridError } from '#runtime/errors.ts';
import { credentialsFile, readCredentials, type StoredGrid, writeCredentials } from '#sdk/client/credentials.ts';
import { checkGridUrls, createGridClient } from '#sdk/client/grid-client.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, type GridOptions, pinOption } from './settings.ts';

export function loginCommands(program: Command): void {
  program
    .command('login')
    .argument('<url>', 'URL of the grid, or comma-separated URLs of its coordinators')
    .description('check an API key and store it, so that commands use this grid without further options')
    .option('--key <key>', 'API key (or CORPGRID_KEY); default: read from the terminal or standard input')
    .option('--pin <pin>', 'pin of the grid’s TLS certificate (or CORPGRID_PIN)')
    .option('--json', 'print one JSON document')
    .action(login);
  program
    .command('logout')
    .argument('[url]', 'URL of the grid (default: the current grid)')
    .description('remove a stored API key; the key itself stays valid')
    .option('--json', 'print one JSON document')
    .action(logout);
  withGrid(
    program.command('whoami').description('show the grid that commands use, and the name, role, tenant and expiry of the key'),
  ).action(whoami);
}

async function login(given: string, options: Omit<GridOptions, 'url'>): Promise<void> {
  const file = requireFile();
  const urls = [...checkGridUrls(given)];
  const isSame = (grid: StoredGrid): boolean => grid.urls.some((url) => urls.includes(url));
  const isPinGiven = (options.pin ?? process.env['CORPGRID_PIN'] ?? '') !== '';
  const pin = isPinGiven ? pinOption(options) : readCredentials(file).find(isSame)?.pin;
  const key = options.key ?? (process.env['CORPGRID_KEY'] || (await readKey()));
  const { name, tenant, role, gridKey } = await createGridClient({ url: given, key, pin }).whoami();
  const others = readCredentials(file).filter((grid) => !isSame(grid));
  writeCredentials(file, [{ urls, key, gridKey, ...(pin !== undefined && { pin }) }, ...others]);
  if (options.json) return printJson({ urls, name, tenant, role, file });
  print(`logged in to ${urls.join(', ')} as ${name} (${role}, tenant ${tenant}); the key is stored in ${file}`);
}

function logout(given: string | undefined, options: Pick<GridOptions, 'json'>): void {
  const file = requireFile();
  const grids = readCredentials(file);
  const urls = given === undefined ? undefined : checkGridUrls(given);
  const removed = urls === undefined ? grids.slice(0, 1) : grids.filter((grid) => grid.urls.some((url) => urls.includes(url)));
  const kept = grids.filter((grid) => !removed.includes(grid));
  if (removed.length > 0) writeCredentials(file, kept);
  const gone = removed.flatMap((grid) => grid.urls);
  if (options.json) return printJson({ urls: gone });
  if (gone.length === 0) return print(`no key is stored${urls === undefined ? '' : ` for ${urls.join(', ')}`}`);
  print(`logged out of ${gone.join(', ')}; the key stays valid until it is revoked`);
  if (kept[0] !== undefined) print(`commands use ${kept[0].urls.join(', ')}`);
}

async function whoami(options: GridOptions): Promise<void> {
  const client = clientOf(options);
  const { actions: _actions, ...identity } = await client.whoami();
  if (options.json) return printJson({ url: client.url, ...identity });
  const { name, role, tenant, keyId, models, expiresAt } = identity;
  print(`${onOneLine(name)} (${role}, tenant ${tenant}) at ${client.url}`);
  print(`  key:     ${keyId}`);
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

import type { Command } from 'commander';

import { isEnrolmentToken, secretHash, tokenIdOf } from '#actors/tenant/key.ts';
import type { TokenSummary } from '#actors/tenant/tenant.protocol.ts';
import { say, sayJson, sayTable } from '#bin/terminal/print.ts';
import { urlForOthers } from '#bin/terminal/url-for-others.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { findKey } from '#sdk/client/find-one.ts';

import { withGrid } from './job-commands.ts';
import type { RecoverOptions } from './run-recover.ts';
import { clientOf, DATA_FOLDER, parseWhole, type GridOptions } from './settings.ts';
import { limitCommand } from './usage-commands.ts';

interface Key {
  readonly id: string;
  readonly name: string;
  readonly tenant: string;
  readonly role: string;
  readonly key?: string;
  readonly revokedAt: number | null;
}

export function adminCommands(program: Command): void {
  const keys = program.command('keys').description('API keys of people and programs');
  withGrid(keys.command('create').argument('[name]', 'whose it is: a person, a program').description('make a key; it is shown once'))
    .option('--name <name>', 'the same as an option')
    .option('--tenant <name>', 'which tenant it belongs to', 'default')
    .option('--role <role>', 'admin, or submitter: uses models and runs jobs of its tenant', 'submitter')
    .action(async (given: string | undefined, options: GridOptions & { name?: string; tenant: string; role: string }) => {
      const { name = given, tenant, role } = options;
      if (name === undefined || (given !== undefined && given !== name))
        throw new GridError('BAD_REQUEST', name === undefined ? 'a key needs a name' : 'a key has one name', {
          path: 'name',
          fix: 'say whose it is: `keys create my-app`',
        });
      const made = (await clientOf(options).post('/api/keys', { name, tenant, role })) as Key;
      if (options.json) return sayJson(made);
      say(made.key ?? '');
    });
  withGrid(keys.command('list', { isDefault: true }).description('all keys, without their secrets')).action(
    async (options: GridOptions) => {
      const list = (await clientOf(options).get('/api/keys')) as Key[];
      if (options.json) return sayJson(list);
      sayTable(
        ['ID', 'NAME', 'TENANT', 'ROLE', 'STATE'],
        list.map((k) => [k.id, k.name, k.tenant, k.role, k.revokedAt === null ? 'valid' : 'revoked']),
      );
    },
  );
  withGrid(keys.command('revoke').argument('<id>', 'or its name').description('make a key worthless')).action(
    async (given: string, options: GridOptions) => {
      const client = clientOf(options);
      const id = await findKey(client, given);
      const answer = await client.post(`/api/keys/${encodeURIComponent(id)}/revoke`, {});
      if (options.json) sayJson(answer);
      else say(`revoked ${id}`);
    },
  );
  limitCommand(keys);
  keys
    .command('recover')
    .description('make an admin key without having one; for whoever may read the coordinator’s data folder, or has DATABASE_URL')
    .option('--data <dir>', 'data folder of the coordinator', DATA_FOLDER)
    .option('--json', 'one JSON document on stdout')
    // Loaded only when it is wanted: other commands shall not wait for a database driver.
    .action(async (options: RecoverOptions) => (await import('./run-recover.ts')).runRecover(options));

  const tokens = program.command('tokens').description('enrolment tokens for machines');
  withGrid(tokens.command('create').description('make a token with which machines join; it is shown once'))
    .option('--name <name>', 'what it is for', 'a machine')
    .option('--uses <n>', 'how many machines may join with it', '1')
    .option('--hours <n>', 'how long it is good', '24')
    .option('--owner <name>', 'whose machines they are; they count as one under trust.maxError and constraints.distinctOwners')
    .option('--trusted', 'their results are taken as true, and those of others are checked against them')
    .action(async (options: GridOptions & { name: string; uses: string; hours: string; owner?: string; trusted?: true }) => {
      const body = {
        name: options.name,
        uses: parseWhole(options.uses, '--uses', 1, 10_000),
        ttlSeconds: parseWhole(options.hours, '--hours', 1, 720) * 3_600,
        owner: options.owner,
        trusted: options.trusted === true,
      };
      const client = clientOf(options);
      const made = (await client.post('/api/tokens', body)) as { token: string; gridKey: string };
      if (options.json) return sayJson(made);
      say(made.token);
      const url = await urlForOthers(client.url);
      say(`on the machine: npm run corpgrid -- agent --url ${url ?? client.url} --token ${made.token}`);
      if (url === null) say('other machines do not reach this grid yet: start it with --listen 0.0.0.0');
    });
  withGrid(tokens.command('list', { isDefault: true }).description('tokens that still let machines in, without their secrets')).action(
    async (options: GridOptions) => {
      const list = (await clientOf(options).get('/api/tokens')) as TokenSummary[];
      if (options.json) return sayJson(list);
      if (list.length === 0) return say('no token lets a machine in now');
      sayTable(
        ['ID', 'NAME', 'USES LEFT', 'UNTIL', 'VOUCHED FOR BY', 'TRUSTED'],
        list.map((t) => [t.id, t.name, t.usesLeft, new Date(t.expiresAt).toISOString(), t.principal, t.trusted ? 'yes' : 'no']),
      );
    },
  );
  withGrid(
    tokens
      .command('revoke')
      .argument('<id>', 'as `tokens list` shows it, or the token itself')
      .description('let no more machines in with a token; those that it let in stay'),
  ).action(async (given: string, options: GridOptions) => {
    // The secret stays here: its id says which one is meant.
    const id = isEnrolmentToken(given) ? tokenIdOf(secretHash(given, sha256)) : given;
    const answer = await clientOf(options).post(`/api/tokens/${encodeURIComponent(id)}/revoke`, {});
    if (options.json) sayJson(answer);
    else say(`revoked ${id}; machines that it let in stay: \`corpgrid devices\` lists them, \`corpgrid revoke\` shuts one out`);
  });
}

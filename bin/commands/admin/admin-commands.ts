import type { Command } from 'commander';

import { isEnrolmentToken, secretHash, tokenIdOf } from '#actors/tenant/key.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { ownerName } from '#bin/terminal/owner-name.ts';
import { print, printJson, printTable } from '#bin/terminal/print.ts';
import { jobLimitsText } from '#contract/api/job-limits.ts';
import { keyState, signInOf } from '#contract/api/key-state.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import { printColumns, printResult } from '../../terminal/print.ts';
import type { CreateKeyOptions } from './create-key.ts';
import type { TokenOptions } from './create-token.ts';
import type { HandOverOptions } from './hand-over.ts';
import { withGrid } from '../jobs/job-commands.ts';
import type { RecoverOptions } from '../coordinator/run-recover.ts';
import { clientOf, DATA_FOLDER, type GridOptions } from '../settings.ts';
import { limitCommand } from './usage-commands.ts';

export function adminCommands(program: Command): void {
  const keys = program.command('keys').description('manage API keys');
  withGrid(
    keys
      .command('create')
      .argument('[name]', 'the user or program that the key is for')
      .description('create an API key, and print the line that installs the CLI and logs its owner in; it is shown only once'),
  )
    .option('--name <name>', 'the name, given as an option')
    .option('--tenant <name>', 'the tenant that the key belongs to', 'default')
    .option(
      '--role <role>',
      'admin, submitter (runs its tenant’s jobs and calls models), inference (only calls models), viewer (only reads), auditor (only reads the usage and audit log of all tenants) or autoscaler (only runs `pools autoscale`)',
      'submitter',
    )
    .option('--pool <name>', 'the pool of a key with the role autoscaler')
    .option('--expires <duration>', 'how long the key is valid, such as 12h or 90d (default: until it is revoked)')
    .option('--models <names>', 'comma-separated models that the key may use; a name may end in * (default: all)')
    .action(async (given: string | undefined, options: CreateKeyOptions) => (await import('./create-key.ts')).createKey(given, options));
  withGrid(keys.command('list', { isDefault: true }).description('list all keys, without their secrets')).action(
    async (options: GridOptions) => {
      const list = await clientOf(options).keys();
      if (options.json) return printJson(list);
      const shown = list.filter((k) => k.session !== true || keyState(k, Date.now()) === 'valid');
      const hasLimits = shown.some(jobLimitsText);
      printTable(
        ['ID', 'NAME', 'TENANT', 'ROLE', 'STATE', 'EXPIRES', 'MODELS', 'SIGN-IN', ...(hasLimits ? ['JOB LIMITS'] : [])],
        shown.map((k) => [
          k.id,
          k.name,
          k.tenant,
          k.pool === undefined ? k.role : `${k.role} of ${k.pool}`,
          keyState(k, Date.now()),
          k.expiresAt === undefined ? null : `${new Date(k.expiresAt).toISOString().slice(0, 16)}Z`,
          k.models?.join(),
          signInOf(k),
          ...(hasLimits ? [jobLimitsText(k) || null] : []),
        ]),
      );
    },
  );
  withGrid(
    keys
      .command('revoke')
      .argument('<id>', 'the id or name of the key')
      .description('revoke an API key and its tokens, and list the work that it leaves'),
  )
    .option('--all', 'revoke every key of that name, also expired ones, such as all sessions of a user who leaves')
    .action(async (given: string, options: GridOptions) => (await import('./revoke-key.ts')).revokeKey(given, options));
  withGrid(
    keys
      .command('hand-over')
      .argument('<name>', 'the name of the keys of a person')
      .description('give a person’s jobs, schedules, deployments, batches, files and secrets to a colleague'),
  )
    .requiredOption('--to <name>', 'the name of the colleague’s keys')
    .option('--tenant <name>', 'the tenant of the work (default: that of the person’s keys)')
    .action(async (from: string, options: HandOverOptions) => (await import('./hand-over.ts')).handOver(from, options));
  limitCommand(keys);
  withGrid(
    keys.command('link').description('print a link that signs a browser in to the web UI as an admin, once, within 10 minutes'),
  ).action(async (options: GridOptions) => {
    const client = clientOf(options);
    const { path, expiresAt } = await client.createSignInLink();
    printResult(options, { url: `${client.url}${path}`, expiresAt }, `${client.url}${path}`);
  });
  keys
    .command('recover')
    .description('create an admin key without an existing key; requires access to the coordinator’s data folder, or DATABASE_URL')
    .option('--data <dir>', 'data folder of the coordinator', DATA_FOLDER)
    .option('--json', 'print one JSON document')
    // Imported on demand, so that other commands do not load a database driver.
    .action(async (options: RecoverOptions) => (await import('../coordinator/run-recover.ts')).runRecover(options));

  const tokens = program.command('tokens').description('manage enrolment tokens for machines');
  withGrid(
    tokens.command('create').description('create an enrolment token, and print the line that joins a machine; it is shown only once'),
  )
    .option('--name <name>', 'a description of the token', 'a machine')
    .option('--uses <n>', 'how many machines may join with it', '1')
    .option('--hours <n>', 'how long the token is valid', '24')
    .option(
      '--owner <name>',
      'owner of the devices that join with it; they count as one under trust.maxError and constraints.distinctOwners',
    )
    .option(
      '--trusted',
      'trust the devices that join with it: their results are accepted and used to check others, and they can receive the secrets of every tenant whose jobs they may run',
    )
    .option(
      '--temporary <source>',
      'its devices retire when their agents end; all devices of this source, such as slurm, count as one voter',
    )
    .option('--pool <name>', 'put the new devices into this pool; repeatable', (name: string, before: string[] | undefined) => [
      ...(before ?? []),
      name,
    ])
    .option('--updates <key>', 'the join line opts the machine in to updates that are signed by this release key')
    .action(async (options: TokenOptions) => (await import('./create-token.ts')).createToken(options));
  withGrid(tokens.command('list', { isDefault: true }).description('list valid tokens, without their secrets')).action(
    async (options: GridOptions) => {
      const list = await clientOf(options).tokens();
      if (options.json) return printJson(list);
      if (list.length === 0) return print('no valid enrolment tokens');
      printColumns(list, {
        ID: (t) => t.id,
        NAME: (t) => t.name,
        'USES LEFT': (t) => t.usesLeft,
        UNTIL: (t) => new Date(t.expiresAt).toISOString(),
        OWNER: (t) => ownerName(t.principal),
        TRUSTED: (t) => (t.trusted ? 'yes' : 'no'),
        POOLS: (t) => t.pools?.join(','),
      });
    },
  );
  withGrid(
    tokens
      .command('revoke')
      .argument('<id>', 'the id from `tokens list`, or the token itself')
      .description('revoke a token; devices that already joined with it stay enrolled'),
  ).action(async (given: string, options: GridOptions) => {
    // Only the token's id is sent, never the secret.
    const id = isEnrolmentToken(given) ? tokenIdOf(secretHash(given, sha256)) : given;
    const answer = await clientOf(options).revokeToken(id);
    if (options.json) printJson(answer);
    else print(`revoked ${id}; devices that joined with it stay enrolled: \`${CLI} devices\` lists them, \`${CLI} revoke\` revokes one`);
  });
}

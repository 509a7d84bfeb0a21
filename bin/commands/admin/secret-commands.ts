import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { print, printJson } from '#bin/terminal/print.ts';
import { readHiddenLine } from '#bin/terminal/read-hidden.ts';
import { readPipedSecret } from '#bin/terminal/read-piped-secret.ts';
import { BUCKET_SETTINGS, isBucketSecret, StoredSecretName } from '#contract/data/bucket-secret.ts';
import { GridError } from '#runtime/errors.ts';

import { printColumns, printResult } from '../../terminal/print.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

type Options = GridOptions & { readonly tenant?: string; readonly owner?: string; readonly shared?: boolean };

const OWNER = ['--owner <name>', 'for admins: the person whose secret it is'] as const;

export function secretCommands(program: Command): void {
  const secrets = program
    .command('secrets')
    .description('manage the secrets that jobs get as environment variables, and the keys of buckets (s3:BUCKET)');
  const ofTenant = (command: Command): Command =>
    withGrid(command.option('--tenant <name>', 'for admins: a tenant other than that of the key'));

  ofTenant(secrets.command('list', { isDefault: true }).description('list the names of secrets; their values cannot be read back')).action(
    async (options: Options) => {
      const list = await clientOf(options).secrets(options.tenant);
      if (options.json) return printJson(list);
      if (list.length === 0) return print(`no secrets: add one with \`${CLI} secrets set NAME\``);
      printColumns(list, {
        NAME: (s) => s.name,
        TENANT: (s) => s.tenant,
        OWNER: (s) => s.owner,
        SHARED: (s) => (s.shared ? 'yes' : 'no'),
        UPDATED: (s) => new Date(s.updatedAt).toISOString(),
        BY: (s) => s.updatedBy,
        STATE: (s) => (s.readable ? 'ok' : 'encrypted with an unknown key'),
      });
    },
  );

  ofTenant(
    secrets
      .command('set')
      .argument('<name>')
      .description('create or replace your secret; the value comes from a prompt or standard input')
      .option('--shared', 'let the jobs of the tenant’s other submitters use it')
      .option('--no-shared', 'stop sharing it')
      .option(...OWNER),
  ).action(async (name: string, options: Options) => {
    const client = clientOf(options);
    const checked = checkedName(name);
    const value = await (process.stdin.isTTY ? promptFor(name) : readPipedSecret(process.stdin));
    const secret = await client.setSecret(checked, value, options.tenant, { owner: options.owner, shared: options.shared });
    const use = isBucketSecret(name) ? 'only the coordinator uses it, for s3:// URLs' : `a job gets it with --secret ${name}`;
    const users = secret.shared ? `the tenant ${secret.tenant}` : `${secret.owner} only`;
    printResult(options, secret, `stored ${name} for ${users}; ${use}`);
  });

  ofTenant(
    secrets
      .command('delete')
      .argument('<name>')
      .description('delete a secret; jobs that still need it fail')
      .option(...OWNER),
  ).action(async (name: string, options: Options) => {
    const deleted = await clientOf(options).deleteSecret(checkedName(name), options.tenant, options.owner);
    printResult(options, deleted, `deleted the secret ${name} in the tenant ${deleted.tenant}`);
  });
}

async function promptFor(name: string): Promise<string> {
  if (!isBucketSecret(name)) return readHiddenLine(`Value of ${name}: `);
  const lines: string[] = [];
  for (const each of BUCKET_SETTINGS)
    lines.push(`${each}=${await readHiddenLine(`${each}${each.includes('KEY') ? '' : ' (optional)'}: `)}`);
  return lines.join('\n');
}

/** The name is checked here and not quoted: in `NAME=VALUE` it would carry the value into URLs and the audit log. */
function checkedName(name: string): string {
  const { error } = StoredSecretName.safeParse(name);
  if (error === undefined) return name;
  throw new GridError('BAD_REQUEST', error.issues[0]?.message ?? 'the name is invalid', {
    path: 'name',
    fix: 'give only the name, such as API_TOKEN; the value comes from a prompt or standard input',
  });
}

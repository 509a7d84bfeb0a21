import type { Command } from 'commander';

import { note, print, printJson, printTable, timeText } from '#bin/terminal/print.ts';
import { findJob, newest } from '#sdk/client/find-one.ts';

import { printResult } from '../../terminal/print.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';
import { withGrid } from './job-commands.ts';

type Options = GridOptions & { readonly tenant?: string; readonly limit: string; readonly rotate?: true };

export function noticeCommands(program: Command): void {
  const notices = program.command('notices').description('show the delivery of notices, and the secret that signs webhooks');
  const ofTenant = (command: Command): Command => withGrid(command.option('--tenant <name>', 'for admins: one tenant'));

  ofTenant(notices.command('list', { isDefault: true }).description('list notices, newest first'))
    .argument('[job]', 'only those of this job')
    .option('--limit <n>', 'the number of notices to list', '100')
    .action(async (given: string | undefined, { tenant, limit, ...options }: Options) => {
      const client = clientOf(options);
      const job = given === undefined ? undefined : await findJob(client, given, newest, note);
      const list = await client.notices({ job, tenant, limit: parseWhole(limit, '--limit', 1, 1_000) });
      if (options.json) return printJson(list);
      if (list.length === 0) return print('no notices: a job with `notify` or --notify sends them when it ends');
      printTable(
        ['TIME', 'EVENT', 'NAME', 'TO', 'STATE', 'ATTEMPTS', 'NEXT', 'ERROR'],
        list.map((n) => [timeText(n.at), n.type, n.name, n.to, n.state, n.attempts, n.nextAt && timeText(n.nextAt), n.error]),
      );
    });

  ofTenant(notices.command('secret').description('print the secret with which receivers verify the webhooks of your tenant'))
    .option('--rotate', 'replace it first; the old one signs no more')
    .action(async (options: Options) => {
      const found = await clientOf(options).noticeSecret(options.tenant, options.rotate);
      printResult(options, found, found.secret);
    });
}

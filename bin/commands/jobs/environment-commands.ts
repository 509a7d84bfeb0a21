import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { note, onOneLine, print, printJson, printTable } from '#bin/terminal/print.ts';
import type { Builder, EnvironmentSummary } from '#contract/api/environments.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { findDevice, findEnvironment, findLock } from '#sdk/client/find-one.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';

import { printColumns, printResult } from '../../terminal/print.ts';
import { withGrid } from './job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

const SHORT_ID_LENGTH = 12;
const ID = 'id or id prefix of an environment, or the id or name of a job that has one';

const timeText = (at: number): string => `${new Date(at).toISOString().slice(0, 16)}Z`;

function printEnvironment({ id, name, tenant, platform, state, build, built, builder, createdAt, usedAt }: EnvironmentSummary): void {
  const short = id.slice(0, SHORT_ID_LENGTH);
  print(`${onOneLine(name)} (${id})`);
  print(`  ${state}, for ${platform}, of the tenant ${tenant}; requested ${timeText(createdAt)}, last used ${timeText(usedAt)}`);
  if (built !== null)
    print(`  hash ${built.id}, ${sizeText(built.archive.size)} compressed${builder === null ? '' : `, built by ${builder}`}`);
  print(`  logs: ${CLI} logs ${shortId(build)} --stdout --stderr${built === null ? ' --follow' : ''}`);
  if (built !== null) print(`  lock: ${CLI} environments lock ${short} > environment.lock`);
}

function printBuilders(builders: readonly Builder[], { json }: GridOptions): void {
  if (json) return printJson(builders);
  if (builders.length === 0) return print(`no builders; an admin adds one with \`${CLI} builders add DEVICE\``);
  printTable(
    ['ID', 'NAME', 'STATE', 'ARCH'],
    builders.map(({ id, name, state, arch }) => [id, name, state, arch]),
  );
}

export function environmentCommands(program: Command): void {
  const environments = program.command('environments').description('list, show and delete the environments that the grid has built');
  withGrid(environments.command('list', { isDefault: true }).description('list environments, the most recently used first')).action(
    async (options: GridOptions) => {
      const all = await clientOf(options).environments();
      if (options.json) return printJson(all);
      if (all.length === 0) return print(`no environments yet; \`${CLI} run --conda PACKAGE -- COMMAND\` builds one`);
      printColumns(all, {
        ID: (e) => e.id.slice(0, SHORT_ID_LENGTH),
        STATE: (e) => e.state,
        PLATFORM: (e) => e.platform,
        SIZE: (e) => e.built && sizeText(e.built.archive.size),
        TENANT: (e) => e.tenant,
        'LAST USED': (e) => timeText(e.usedAt),
        NAME: (e) => e.name,
      });
    },
  );
  withGrid(environments.command('show').argument('<id>', ID).description('show an environment')).action(
    async (given: string, options: GridOptions) => {
      const client = clientOf(options);
      printResult(options, await client.environment(await findEnvironment(client, given, note)), printEnvironment);
    },
  );
  withGrid(
    environments.command('lock').argument('<id>', ID).description('print the exact packages of an environment, for `corpgrid run --lock`'),
  ).action(async (given: string, options: GridOptions) => {
    const lock = await findLock(clientOf(options), given, note);
    // Indented, so that a change of the file can be reviewed.
    process.stdout.write(`${JSON.stringify(lock, null, 2)}\n`);
  });
  withGrid(
    environments.command('delete').argument('<id>', ID).description('delete an environment; the next job that asks for it builds it again'),
  ).action(async (given: string, options: GridOptions) => {
    const client = clientOf(options);
    const id = await findEnvironment(client, given, note);
    const deleted = await client.deleteEnvironment(id);
    printResult(options, deleted, `deleted the environment ${id.slice(0, SHORT_ID_LENGTH)}`);
  });

  const builders = program.command('builders').description('list and choose the devices that build environments');
  withGrid(builders.command('list', { isDefault: true }).description('list the builders')).action(async (options: GridOptions) =>
    printBuilders(await clientOf(options).builders(), options),
  );
  const about = { add: 'let a device build environments for all tenants', remove: 'stop assigning builds to a device' };
  for (const action of ['add', 'remove'] as const) {
    withGrid(builders.command(action).argument('<device>', 'id, id prefix or name').description(about[action])).action(
      async (given: string, options: GridOptions) => {
        const client = clientOf(options);
        const id = await findDevice(client, given);
        printBuilders(await (action === 'add' ? client.addBuilder(id) : client.removeBuilder(id)), options);
      },
    );
  }
}

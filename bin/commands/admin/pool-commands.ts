import type { Command } from 'commander';

import { limitLines } from '#bin/terminal/agent-status-lines.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { note, print, printJson } from '#bin/terminal/print.ts';
import { MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';
import type { DeletedPool, PoolSummary } from '#contract/api/pools.ts';
import { ALL_TENANTS } from '#contract/pools/pool-rules.ts';
import { POOL_SETTINGS } from '#contract/pools/pool-settings.ts';
import { settingWords } from '#contract/setting.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { printColumns, printResult } from '../../terminal/print.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { parseNames } from '../name-lists.ts';
import { changeOf, withSettings } from '../setting-options.ts';
import { clientOf, type GridOptions } from '../settings.ts';
import type { AutoscaleOptions } from './autoscale.ts';

const TENANTS_HELP = 'the tenants whose work its devices get, separated by commas; * for all, or none';

function printPools(pools: readonly PoolSummary[]): void {
  printColumns(pools, {
    POOL: (pool) => pool.name,
    ADMITS: (pool) => (pool.tenants.includes(ALL_TENANTS) ? 'all tenants' : pool.tenants.join(', ') || 'nobody'),
    'BOUND TENANTS': (pool) => pool.boundTenants.join(', ') || 'none',
    DEVICES: (pool) => pool.devices.length,
    CONNECTED: (pool) => pool.connected,
    TRUSTED: (pool) => pool.trusted,
    BUILDERS: (pool) => pool.builders,
  });
  for (const { name, limits } of pools) if (limits !== undefined) print(limitLines([{ ...limits, pool: name }]).join('\n'));
  for (const { name, demand } of pools) if (demand) print(`demand in pool ${name}: ${demand}`);
  for (const { name, autoscaler } of pools) if (autoscaler) print(`autoscaler of pool ${name}: ${autoscaler}`);
  for (const pool of pools) for (const [name, words] of settingWords(POOL_SETTINGS, pool)) print(`${name} in pool ${pool.name}: ${words}`);
}

/** Admitting a tenant does not keep its work in the pool, so the admin is told how to. */
async function printAdmission(client: GridClient, pool: PoolSummary): Promise<void> {
  const { name, tenants } = pool;
  printPools([pool]);
  if (tenants.length === 0) note(`it gets no work until it admits a tenant: ${CLI} pools set ${name} --tenants A,B`);
  const known = new Map((await client.tenants()).map((tenant) => [tenant.name, tenant]));
  for (const tenant of tenants.filter((one) => one !== ALL_TENANTS)) {
    if (known.get(tenant)?.pools === undefined)
      note(`the work of ${tenant} also runs on devices in no pool; to keep it here: ${CLI} tenants set ${tenant} --pools ${name}`);
  }
}

function printDeleted({ name, devices, boundTenants }: DeletedPool): void {
  print(`deleted the pool ${name}; what was limited to it stays limited`);
  if (devices.length > 0) note(`its devices get no work through it; to release them: ${CLI} pools remove ${name} ${devices.join(' ')}`);
  for (const tenant of boundTenants)
    note(`the tenant ${tenant} is still bound to it; to change that: ${CLI} tenants set ${tenant} --pools …`);
}

async function changeDevices(action: 'add' | 'remove', name: string, given: readonly string[], options: GridOptions): Promise<void> {
  const client = clientOf(options);
  const { changePoolDevices } = await import('#sdk/client/pool-devices.ts');
  const { pool, ids } = await changePoolDevices(client, name, action, given);
  if (options.json) return printJson(pool);
  if ('deleted' in pool) print(`removed from the deleted pool ${name}`);
  else printPools([pool]);
  if (action === 'add') return;
  const shared = (await client.devices()).filter(({ id, pools }) => pools === undefined && ids.includes(id));
  if (shared.length > 0)
    note(`in no pool now, and so open to every tenant that is bound to none: ${shared.map(({ id }) => id).join(', ')}`);
}

export function poolCommands(program: Command): void {
  const pools = program.command('pools').description('decide which devices get the work of which tenants');
  withGrid(pools.command('list', { isDefault: true }).description('list the device pools')).action(async (options: GridOptions) => {
    const list = await clientOf(options).pools();
    if (options.json) printJson(list);
    else if (list.length === 0) print(`no pools; an admin creates one with \`${CLI} pools create NAME --tenants A,B\``);
    else printPools(list);
  });

  withGrid(pools.command('create').argument('<name>').description('create a pool'))
    .option('--tenants <names>', TENANTS_HELP, 'none')
    .option('--restore', 'take back the devices and enrolment tokens of a deleted pool of this name')
    .action(async (name: string, options: GridOptions & { tenants: string; restore?: true }) => {
      const client = clientOf(options);
      const pool = await client.createPool({ name, tenants: parseNames(options.tenants, 'none'), restore: options.restore });
      if (options.json) printJson(pool);
      else await printAdmission(client, pool);
    });

  const set = pools
    .command('set <name>')
    .description('change a pool, or the limits of each of its devices; omitted settings are unchanged');
  withSettings(withGrid(set), MACHINE_SETTINGS).option('--tenants <names>', TENANTS_HELP);
  withSettings(set, POOL_SETTINGS).action(async (name: string, options: GridOptions & { tenants?: string }) => {
    const limits = changeOf(MACHINE_SETTINGS, options);
    const client = clientOf(options);
    const pool = await client.changePool(name, {
      ...(options.tenants !== undefined && { tenants: parseNames(options.tenants, 'none') }),
      ...(Object.keys(limits).length > 0 && { limits }),
      ...changeOf(POOL_SETTINGS, options),
    });
    if (options.json) printJson(pool);
    else await printAdmission(client, pool);
  });

  withGrid(
    pools
      .command('autoscale <name> <command...>')
      .description('run a command once for each machine that the pool’s waiting work needs, until stopped'),
  )
    .usage('<name> --max <n> [options] -- <command...>')
    .requiredOption('--max <n>', 'the most machines, including those that are only requested')
    .option('--start-timeout <duration>', 'how long a requested machine may take to start; its token expires then', '24h')
    .action(async (name: string, command: string[], options: AutoscaleOptions) =>
      (await import('./autoscale.ts')).autoscale(name, command, options),
    );

  const about = {
    add: 'put devices into a pool; they stop the work that their pools do not allow',
    remove: 'take devices out of a pool; they stop its work',
  };
  for (const action of ['add', 'remove'] as const) {
    withGrid(
      pools.command(action).argument('<name>').argument('<device...>', 'ids, id prefixes or names').description(about[action]),
    ).action((name: string, given: string[], options: GridOptions) => changeDevices(action, name, given, options));
  }

  withGrid(
    pools.command('delete').argument('<name>').description('delete a pool; its devices get no other work, and its work no other devices'),
  ).action(async (name: string, options: GridOptions) => {
    printResult(options, await clientOf(options).deletePool(name), printDeleted);
  });
}

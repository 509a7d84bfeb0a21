import type { Command } from 'commander';

import { note, printJson, printTable } from '#bin/terminal/print.ts';
import type { TenantSummary } from '#contract/api/tenant-policy.ts';
import { ALL_TENANTS } from '#contract/pools/pool-rules.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { withGrid } from './job-commands.ts';
import { parseNames } from './name-lists.ts';
import { clientOf, parseWhole, type GridOptions } from './settings.ts';

type Policy = GridOptions & {
  readonly create?: true;
  readonly weight?: string;
  readonly maxRunning?: string;
  readonly maxGpus?: string;
  readonly allowHost?: readonly string[];
  readonly pools?: string;
};

function printTenants(list: readonly TenantSummary[]): void {
  printTable(
    ['TENANT', 'WEIGHT', 'MAX RUNNING', 'MAX GPUS', 'ALLOWED HOSTS', 'POOLS'],
    list.map((t) => [
      t.name,
      t.weight,
      t.maxRunning ?? 'none',
      t.maxGpus ?? 'none',
      t.allowHosts?.join(', ') ?? 'none',
      t.pools?.join(',') ?? 'any',
    ]),
  );
}

export function tenantCommands(program: Command): void {
  const tenants = program.command('tenants').description('manage the weights, quotas, allowed hosts and pools of tenants');
  withGrid(tenants.command('list', { isDefault: true }).description('list the weights and quotas of all tenants')).action(
    async (options: GridOptions) => {
      const list = await clientOf(options).tenants();
      if (options.json) printJson(list);
      else printTenants(list);
    },
  );
  withGrid(
    tenants
      .command('set')
      .argument('<name>')
      .description('change a tenant’s weight, quotas, hosts or pools; omitted settings are unchanged'),
  )
    .option('--create', 'create the tenant if it does not exist')
    .option('--weight <n>', 'the tenant’s relative share of a fully used grid')
    .option('--max-running <n>', 'maximum concurrent attempts, or none')
    .option('--max-gpus <n>', 'maximum GPUs in use, or none')
    .option('--allow-host <host...>', 'all hosts that its jobs may ask for, as HOST[:PORT], *.DOMAIN or * for any; or none')
    .option('--pools <names>', 'run its work only in these device pools, separated by commas; or any')
    .action(async (name: string, options: Policy) => {
      const client = clientOf(options);
      if (options.create !== true) await expectTenant(client, name);
      const tenant = await client.setTenant(name, {
        weight: options.weight === undefined ? undefined : parseWeight(options.weight),
        maxRunning: limitOf(options.maxRunning, '--max-running', 1_000_000),
        maxGpus: limitOf(options.maxGpus, '--max-gpus', 100_000),
        allowHosts: options.allowHost && (await import('./access-options.ts')).parseHosts(options.allowHost),
        pools: options.pools === undefined ? undefined : parseNames(options.pools, 'any', 'none'),
      });
      if (options.json) return printJson(tenant);
      printTenants([tenant]);
      if (options.pools !== undefined) await noteClosedPools(client, tenant);
    });
}

async function noteClosedPools(client: GridClient, { name, pools = [] }: TenantSummary): Promise<void> {
  for (const pool of await client.pools()) {
    if (!pools.includes(pool.name) || pool.tenants.includes(name) || pool.tenants.includes(ALL_TENANTS)) continue;
    note(`the pool ${pool.name} does not admit ${name} yet: corpgrid pools set ${pool.name} --tenants ${[...pool.tenants, name].join()}`);
  }
}

/** Tenants cannot be deleted, so a typo must not create one. @throws GridError NOT_FOUND */
async function expectTenant(client: GridClient, name: string): Promise<void> {
  const names = (await client.tenants()).map((tenant) => tenant.name);
  if (names.includes(name)) return;
  throw new GridError('NOT_FOUND', `there is no tenant ${JSON.stringify(name)}`, {
    path: 'name',
    fix: `give one of ${names.join(', ')}, or create the tenant with --create`,
  });
}

function limitOf(text: string | undefined, option: string, max: number): number | null | undefined {
  if (text === undefined) return undefined;
  return text === 'none' ? null : parseWhole(text, option, 0, max);
}

function parseWeight(text: string): number {
  const weight = Number(text);
  if (text.trim() !== '' && weight >= 0.001 && weight <= 1_000) return weight;
  throw new GridError('BAD_REQUEST', `--weight: ${JSON.stringify(text)} is not a valid weight`, {
    path: '--weight',
    fix: 'give a number from 0.001 to 1000',
  });
}

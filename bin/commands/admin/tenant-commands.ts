import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { note, printJson } from '#bin/terminal/print.ts';
import { cacheWords } from '#contract/api/words/cache-words.ts';
import { targetsText } from '#contract/api/notices.ts';
import { TENANT_SETTINGS, type TenantSummary } from '#contract/api/tenant-policy.ts';
import { listAfter } from '#contract/list-change.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { ALL_TENANTS } from '#contract/pools/pool-rules.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { printColumns } from '../../terminal/print.ts';
import { withGrid, withNotify } from '../jobs/job-commands.ts';
import { changeOf, withSettings } from '../setting-options.ts';
import { clientOf, type GridOptions } from '../settings.ts';
import { noteCounting } from './storage-usage.ts';

async function printTenants(client: GridClient, list: readonly TenantSummary[]): Promise<void> {
  const storage = await client.tenantStorage(list.length === 1 ? list[0]?.name : undefined);
  printColumns(list, {
    TENANT: (t) => t.name,
    WEIGHT: (t) => t.weight,
    'MAX RUNNING': (t) => t.maxRunning ?? 'none',
    'MAX GPUS': (t) => t.maxGpus ?? 'none',
    'ALLOWED HOSTS': (t) => t.allowHosts?.join(', ') ?? 'none',
    POOLS: (t) => t.pools?.join(',') ?? 'any',
    'CACHED DATA': (t) => cacheWords(t),
    STORED: (t) => sizeText(storage.find(({ tenant }) => tenant === t.name)?.usedBytes ?? 0),
    'STORAGE QUOTA': (t) => (t.storageBytes === undefined ? 'none' : sizeText(t.storageBytes)),
    'KEEP DAYS': (t) => t.keepDays ?? 'default',
    NOTIFY: (t) => targetsText(t.notify) || 'none',
  });
  noteCounting(storage);
  for (const { name, forbidExec } of list) if (forbidExec) note(`exec is forbidden in the jobs of ${name}`);
  for (const { name, shareWork } of list) if (shareWork) note(`the submitters of ${name} share their work`);
}

export function tenantCommands(program: Command): void {
  const tenants = program.command('tenants').description('manage the weights, quotas, allowed hosts and pools of tenants');
  withGrid(tenants.command('list', { isDefault: true }).description('list the weights and quotas of all tenants')).action(
    async (options: GridOptions) => {
      const client = clientOf(options);
      const list = await client.tenants();
      if (options.json) printJson(list);
      else await printTenants(client, list);
    },
  );
  const set = withGrid(
    withNotify(tenants.command('set'), 'the ends of all its jobs')
      .argument('<name>')
      .description('change a tenant’s weight, quotas, hosts or pools; omitted settings are unchanged'),
  ).option('--create', 'create the tenant if it does not exist');
  withSettings(set, TENANT_SETTINGS).action(async (name: string, options: GridOptions & { create?: true; notify?: string[] }) => {
    const client = clientOf(options);
    if (options.create !== true) await expectTenant(client, name);
    const change = changeOf(TENANT_SETTINGS, options);
    const tenant = await client.setTenant(name, {
      ...change,
      allowHosts: change.allowHosts && (await import('../access-options.ts')).parseHosts(listAfter([], change.allowHosts)),
      notify: (await import('#sdk/client/run-flags/job-of-flags.ts')).notifyOf(options),
    });
    if (options.json) return printJson(tenant);
    await printTenants(client, [tenant]);
    if (change.pools !== undefined) await noteClosedPools(client, tenant);
  });
}

async function noteClosedPools(client: GridClient, { name, pools = [] }: TenantSummary): Promise<void> {
  for (const pool of await client.pools()) {
    if (!pools.includes(pool.name) || pool.tenants.includes(name) || pool.tenants.includes(ALL_TENANTS)) continue;
    note(`the pool ${pool.name} does not admit ${name} yet: ${CLI} pools set ${pool.name} --tenants ${[...pool.tenants, name].join()}`);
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

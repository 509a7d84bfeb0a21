import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { note, printJson, printTable } from '#bin/terminal/print.ts';
import { cacheWords } from '#contract/api/words/cache-words.ts';
import { targetsText } from '#contract/api/notices.ts';
import { MAX_CACHE_SECONDS, MAX_STORAGE_BYTES, MIN_CACHE_SECONDS, type TenantSummary } from '#contract/api/tenant-policy.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { ALL_TENANTS } from '#contract/pools/pool-rules.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { parseMiB, parseSeconds } from '#sdk/client/run-flags/units.ts';

import { withGrid, withNotify } from '../jobs/job-commands.ts';
import { parseChoice } from '../limit-options.ts';
import { parseNames } from '../name-lists.ts';
import { clientOf, parseWhole, type GridOptions } from '../settings.ts';

type Policy = GridOptions & {
  readonly create?: true;
  readonly weight?: string;
  readonly maxRunning?: string;
  readonly maxGpus?: string;
  readonly storage?: string;
  readonly cacheTime?: string;
  readonly eraseAfterJob?: boolean;
  readonly exec?: string;
  readonly allowHost?: readonly string[];
  readonly pools?: string;
};

async function printTenants(client: GridClient, list: readonly TenantSummary[]): Promise<void> {
  const storage = await client.tenantStorage(list.length === 1 ? list[0]?.name : undefined);
  printTable(
    ['TENANT', 'WEIGHT', 'MAX RUNNING', 'MAX GPUS', 'ALLOWED HOSTS', 'POOLS', 'CACHED DATA', 'STORED', 'STORAGE QUOTA', 'NOTIFY'],
    list.map((t) => [
      t.name,
      t.weight,
      t.maxRunning ?? 'none',
      t.maxGpus ?? 'none',
      t.allowHosts?.join(', ') ?? 'none',
      t.pools?.join(',') ?? 'any',
      cacheWords(t),
      sizeText(storage.find(({ tenant }) => tenant === t.name)?.usedBytes ?? 0),
      t.storageBytes === undefined ? 'none' : sizeText(t.storageBytes),
      targetsText(t.notify) || 'none',
    ]),
  );
  for (const { name, forbidExec } of list) if (forbidExec) note(`exec is forbidden in the jobs of ${name}`);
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
  withGrid(
    withNotify(tenants.command('set'), 'the ends of all its jobs')
      .argument('<name>')
      .description('change a tenant’s weight, quotas, hosts or pools; omitted settings are unchanged'),
  )
    .option('--create', 'create the tenant if it does not exist')
    .option('--weight <n>', 'the tenant’s relative share of a fully used grid')
    .option('--max-running <n>', 'maximum concurrent attempts, or none')
    .option('--max-gpus <n>', 'maximum GPUs in use, or none')
    .option('--storage <size>', 'maximum stored bytes, such as 500G, or none')
    .option('--allow-host <host...>', 'all hosts that its jobs may ask for, as HOST[:PORT], *.DOMAIN or * for any; or none')
    .option('--pools <names>', 'run its work only in these device pools, separated by commas; or any')
    .option('--cache-time <duration>', 'how long devices keep its job data after the last use, such as 2h or 7d; or default, which is 1d')
    .option('--erase-after-job', 'devices erase the data of each of its jobs when the job ends')
    .option('--no-erase-after-job', 'they keep it for the cache time')
    .option('--exec <choice>', 'allow or forbid `corpgrid exec` in the shards of its jobs')
    .action(async (name: string, options: Policy) => {
      const client = clientOf(options);
      if (options.create !== true) await expectTenant(client, name);
      const tenant = await client.setTenant(name, {
        weight: options.weight === undefined ? undefined : parseWeight(options.weight),
        maxRunning: limitOf(options.maxRunning, '--max-running', 1_000_000),
        maxGpus: limitOf(options.maxGpus, '--max-gpus', 100_000),
        storageBytes: options.storage === undefined ? undefined : parseStorage(options.storage),
        cacheSeconds: options.cacheTime === undefined ? undefined : parseCacheTime(options.cacheTime),
        eraseAfterJob: options.eraseAfterJob,
        forbidExec: options.exec === undefined ? undefined : parseChoice(options.exec, '--exec') === 'forbid',
        allowHosts: options.allowHost && (await import('../access-options.ts')).parseHosts(options.allowHost),
        pools: options.pools === undefined ? undefined : parseNames(options.pools, 'any', 'none'),
        notify: (await import('#sdk/client/run-flags/job-of-flags.ts')).notifyOf(options),
      });
      if (options.json) return printJson(tenant);
      await printTenants(client, [tenant]);
      if (options.pools !== undefined) await noteClosedPools(client, tenant);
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

function limitOf(text: string | undefined, option: string, max: number): number | null | undefined {
  if (text === undefined) return undefined;
  return text === 'none' ? null : parseWhole(text, option, 0, max);
}

function parseStorage(text: string): number | null {
  return text === 'none' ? null : parseMiB(text, '--storage', MAX_STORAGE_BYTES / MIB) * MIB;
}

function parseCacheTime(text: string): number | null {
  if (text === 'default') return null;
  const seconds = parseSeconds(text, '--cache-time', MAX_CACHE_SECONDS / 86_400);
  if (seconds >= MIN_CACHE_SECONDS) return seconds;
  throw new GridError('BAD_REQUEST', `--cache-time: ${JSON.stringify(text)} is less than a minute`, {
    path: '--cache-time',
    fix: 'give a duration such as 10m or 2h, or use --erase-after-job',
  });
}

function parseWeight(text: string): number {
  const weight = Number(text);
  if (text.trim() !== '' && weight >= 0.001 && weight <= 1_000) return weight;
  throw new GridError('BAD_REQUEST', `--weight: ${JSON.stringify(text)} is not a valid weight`, {
    path: '--weight',
    fix: 'give a number from 0.001 to 1000',
  });
}

import { type Command, Option } from 'commander';

import { print, printJson, printTable } from '#bin/terminal/print.ts';
import { jobLimitsText, PERSON_SETTINGS } from '#contract/api/job-limits.ts';
import { userOf } from '#contract/api/usage.ts';
import { GridError } from '#runtime/errors.ts';
import { findKey } from '#sdk/client/find-one.ts';
import { parseSeconds } from '#sdk/client/run-flags/units.ts';

import { withGrid } from '../jobs/job-commands.ts';
import { changeOf, withSettings } from '../setting-options.ts';
import { clientOf, parseWhole, type GridOptions } from '../settings.ts';
import type { StorageOptions } from './storage-usage.ts';
import type { TotalsOptions } from './usage-totals.ts';

type LimitOptions = GridOptions & { readonly requests?: string; readonly tokens?: string; readonly monthly?: string };
type UsageOptions = TotalsOptions &
  StorageOptions & { readonly now?: true; readonly jobs?: true; readonly since?: string; readonly from?: string; readonly to?: string };

const MAX_PER_MINUTE = 0x7fff_ffff;

/** `keys limit` sets a key's limits on model usage, and its person's limits on jobs. */
export function limitCommand(keys: Command): void {
  const command = keys
    .command('limit')
    .argument('<id>', 'the id or name of the key')
    .description('limit the model usage of a key, and the jobs of all keys with its name and tenant; omitted limits are unchanged');
  withSettings(withGrid(command), PERSON_SETTINGS)
    .option('--requests <n>', 'requests per minute, or none')
    .option('--tokens <n>', 'prompt and completion tokens per minute, or none')
    .option('--monthly <n>', 'tokens per calendar month (UTC), or none')
    .action(limitKey);
}

async function limitKey(given: string, options: LimitOptions): Promise<void> {
  const client = clientOf(options);
  const change = changeOf(PERSON_SETTINGS, options);
  const changesJobs = Object.keys(change).length > 0;
  const changesModels = [options.requests, options.tokens, options.monthly].some((value) => value !== undefined);
  const keys = await client.keys();
  // Job limits belong to a person, meaning all keys of one name and tenant. Any of those keys will do, even an expired one.
  const named = changesJobs && !changesModels ? keys.filter(({ name }) => name === given) : [];
  const id = named.findLast((key) => named.every(({ tenant }) => tenant === key.tenant))?.id ?? (await findKey(client, given));
  const before = await client.keyLimits(id);
  const limits = {
    requestsPerMinute: limitOf(options.requests, '--requests', MAX_PER_MINUTE, before.requestsPerMinute),
    tokensPerMinute: limitOf(options.tokens, '--tokens', MAX_PER_MINUTE, before.tokensPerMinute),
    monthlyTokens: limitOf(options.monthly, '--monthly', Number.MAX_SAFE_INTEGER, before.monthlyTokens),
  };
  const changed = changesJobs ? await client.setJobLimits(id, change) : undefined;
  const now = changesModels ? await client.setKeyLimits(id, limits) : before;
  const person = changed ?? keys.find((key) => key.id === id);
  if (options.json) return printJson({ ...now, maxPriority: person?.maxPriority, maxCores: person?.maxCores });
  if (changesModels || !changesJobs) {
    printTable(
      ['KEY', 'REQUESTS A MINUTE', 'TOKENS A MINUTE', 'TOKENS A MONTH'],
      [[id, now.requestsPerMinute ?? 'none', now.tokensPerMinute ?? 'none', now.monthlyTokens ?? 'none']],
    );
  }
  if (person && (changesJobs || jobLimitsText(person)))
    print(`limits on the jobs of ${person.name} in the tenant ${person.tenant}: ${jobLimitsText(person) || 'none'}`);
  if (changed?.loweredJobs) print(`open jobs whose priority was lowered: ${changed.loweredJobs}`);
  if (changesModels) print('the new limits take effect within a few seconds');
}

const OPTIONS_CONFLICTING_WITH_NOW = ['storage', 'discardUploads', 'by', 'of', 'pool', 'device', 'since', 'from', 'to'];

export function usageCommand(program: Command): void {
  withGrid(
    program
      .command('usage')
      .description('show model usage by tenant, key and model, or with --jobs all that the grid delivered (default: this month)'),
  )
    .addOption(
      new Option('--now', 'show the running cores and GPUs, and the waiting jobs, by person and tenant').conflicts(
        OPTIONS_CONFLICTING_WITH_NOW,
      ),
    )
    .option('--jobs', 'show core-hours, GPU-hours, tokens, lost work and their worth, in whole days (UTC)')
    .option('--storage', 'show the stored bytes, the quota, and the largest things to delete')
    .option('--discard-uploads', 'stop counting the uploads that no job uses; implies --storage')
    .option('--by <group>', 'one row for each tenant, key, pool, device or day (default: tenant); implies --jobs')
    .option('--tenant <name>', 'show only this tenant')
    .option('--of <key>', 'show only this key, by name or id')
    .option('--pool <name>', 'show only this pool; implies --jobs')
    .option('--device <device>', 'show only this device, by name or id; implies --jobs')
    .option('--since <duration>', 'start this long ago, such as 12h or 7d')
    .option('--from <date>', 'first day to include (UTC), such as 2026-12-01')
    .option('--to <date>', 'first day to exclude (UTC)')
    .action(async (options: UsageOptions) => {
      if (options.now) return (await import('./usage-totals.ts')).showCurrent(options);
      if (options.storage ?? options.discardUploads) return (await import('./storage-usage.ts')).showStorage(options);
      const { tenant, of } = options;
      const to = options.to === undefined ? undefined : parseDay(options.to, '--to');
      const isTotals = (options.jobs ?? options.by ?? options.pool ?? options.device) !== undefined;
      // With only an end, the totals cover the month of its last day.
      const from =
        startOf(options) ?? startOfMonth(new Date(isTotals && to !== undefined ? Math.max(0, Math.min(to - 1, Date.now())) : Date.now()));
      if (isTotals) return (await import('./usage-totals.ts')).showTotals(options, { from, to });
      const all = await clientOf(options).usage({ from, to, tenant });
      // Only administrators may resolve a key by name, and a revoked key still has usage records.
      const sums = all.filter(({ apiKey, keyName }) => of === undefined || apiKey === of || keyName === of);
      if (options.json) return printJson(sums);
      if (sums.length === 0) return print(`no model usage in that period${of === undefined ? '' : ` by a key ${JSON.stringify(of)}`}`);
      printTable(
        ['TENANT', 'KEY', 'MODEL', 'REQUESTS', 'PROMPT TOKENS', 'ANSWER TOKENS'],
        sums.map((sum) => [sum.tenant, userOf(sum), sum.model, sum.requests, sum.promptTokens, sum.completionTokens]),
      );
    });
}

function limitOf(text: string | undefined, option: string, max: number, before: number | null): number | null {
  if (text === undefined) return before;
  return text === 'none' ? null : parseWhole(text, option, 1, max);
}

function startOf({ since, from }: UsageOptions): number | undefined {
  if (since === undefined) return from === undefined ? undefined : parseDay(from, '--from');
  if (from === undefined) return Date.now() - parseSeconds(since, '--since', 3_650) * 1_000;
  throw new GridError('BAD_CONFIGURATION', '--since and --from both set the start of the period', {
    path: '--since',
    fix: 'give one of them',
  });
}

function startOfMonth(now: Date): number {
  return Date.UTC(now.getUTCFullYear(), now.getUTCMonth(), 1);
}

/** Returns the start of the day (UTC), in milliseconds since 1970. */
function parseDay(text: string, option: string): number {
  const time = /^\d{4}-\d{2}-\d{2}$/.test(text) ? Date.parse(text) : Number.NaN;
  // `Date.parse` would turn February 31 into a day in March.
  if (Number.isNaN(time) || !new Date(time).toISOString().startsWith(text))
    throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a date`, {
      path: option,
      fix: 'give a date such as 2026-12-01',
    });
  return time;
}

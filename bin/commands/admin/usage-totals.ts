import { note, print, printColumns, printJson, printTable } from '#bin/terminal/print.ts';
import { currentRows } from '#contract/api/current-usage.ts';
import { dateOf, hoursText, moneyText, tokensOf } from '#contract/api/words/usage-words.ts';
import { type Prices, USAGE_GROUPINGS, type UsageFigures } from '#contract/api/usage-totals.ts';
import { roughDuration } from '#contract/data/duration-text.ts';
import { GridError } from '#runtime/errors.ts';

import { clientOf, type GridOptions, parseWhole } from '../settings.ts';

export interface TotalsOptions extends GridOptions {
  readonly by?: string;
  readonly tenant?: string;
  readonly of?: string;
  readonly pool?: string;
  readonly device?: string;
}

/** `usage --jobs`. */
export async function showTotals(
  options: TotalsOptions,
  period: { readonly from: number; readonly to: number | undefined },
): Promise<void> {
  const by = USAGE_GROUPINGS.find((one) => one === (options.by ?? 'tenant'));
  if (by === undefined) {
    const fix = `give one of ${USAGE_GROUPINGS.join(', ')}`;
    throw new GridError('BAD_CONFIGURATION', `usage cannot be grouped by ${JSON.stringify(options.by)}`, { path: '--by', fix });
  }
  const { tenant, of: key, pool, device } = options;
  const totals = await clientOf(options).usageTotals({ by, ...period, tenant, key, pool, device });
  if (options.json) return printJson(totals);
  const { rows, total, prices } = totals;
  const days = `from ${dateOf(totals.from)} through ${dateOf(totals.to - 1)} (UTC)`;
  if (rows.length === 0) return print(`no usage ${days}`);
  const ofKeys = (cell: string | undefined): string[] => (by === 'key' ? [cell ?? ''] : []);
  printTable(
    [by.toUpperCase(), ...ofKeys('TENANT'), ...columnsOf(prices)],
    [...rows, ...(rows.length > 1 ? [{ name: 'total', tenant: '', ...total }] : [])].map((row) => [
      row.name,
      ...ofKeys(row.tenant),
      ...cellsOf(row, prices),
    ]),
  );
  note(`${days}; lost hours were interrupted, and are not part of the others`);
}

/** `usage --now`. */
export async function showCurrent(options: TotalsOptions): Promise<void> {
  const usage = await clientOf(options).currentUsage(options.tenant);
  if (options.json) return printJson(usage);
  const rows = currentRows(usage);
  if (rows.length === 0) return print('no job runs or waits');
  printColumns(rows, {
    PERSON: (row) => row.person ?? '(all)',
    TENANT: (row) => row.tenant,
    CORES: (row) => row.cores,
    GPUS: (row) => row.gpus,
    RUNNING: (row) => row.running,
    SUSPENDED: (row) => row.suspended,
    'WAITING JOBS': (row) => row.waitingJobs,
    'LONGEST WAIT': (row) => (row.longestWaitSeconds ? roughDuration(row.longestWaitSeconds) : null),
  });
}

export type HistoryOptions = GridOptions & { readonly limit: string };

/** `devices history`. */
export async function showDeviceHistory(given: string, options: HistoryOptions): Promise<void> {
  const limit = parseWhole(options.limit, '--limit', 1, 1_000);
  const rows = await clientOf(options).deviceHistory(given, { limit });
  if (options.json) return printJson(rows);
  if (rows.length === 0) return print('nothing has run on this device');
  printTable(
    ['LAST RAN', 'WORK', 'KEY', 'TENANT', ...columnsOf(null)],
    rows.map((row) => {
      const work = row.job === null ? `model ${row.model}` : `${row.job.name ?? 'deleted job'} (${row.job.id.slice(0, 8)})`;
      return [`${new Date(row.lastAt).toISOString().slice(0, 16)}Z`, work, row.key, row.tenant, ...cellsOf(row, null)];
    }),
  );
}

function columnsOf(prices: Prices | null): string[] {
  return ['SHARDS', 'CORE-HOURS', 'GPU-HOURS', 'TOKENS', 'LOST CORE-HOURS', 'LOST GPU-HOURS', ...(prices === null ? [] : ['WORTH'])];
}

function cellsOf(row: UsageFigures, prices: Prices | null): string[] {
  return [
    row.shards.toLocaleString('en-US'),
    hoursText(row.coreHours),
    hoursText(row.gpuHours),
    tokensOf(row).toLocaleString('en-US'),
    hoursText(row.lostCoreHours),
    hoursText(row.lostGpuHours),
    ...(prices === null ? [] : [moneyText(row.worth ?? 0, prices.currency)]),
  ];
}

import { dayStart } from '#contract/api/usage-totals.ts';
import { isPrivateJob } from '#contract/jobs/private-job.ts';
import { reservationOf } from '#contract/jobs/requirements.ts';
import { fenceText } from '#contract/primitives.ts';

import type { AttemptRow } from '#store/rows.ts';
import type { AttemptUnderChange } from '#store/rules/shard-rules.ts';
import {
  type CountedAttempt,
  entriesOfAdoption,
  entriesOfResult,
  entryOfStop,
  hasRunTime,
  type Stop,
  stopOf,
  type TimeEntry,
} from '#store/rules/usage-rules.ts';
import {
  type DeviceWorkRow,
  QUEUED_MS,
  sumOfAmounts,
  type TotalsQuery,
  type TotalsRow,
  type UsageTotalsMethods,
} from '#store/usage-totals.ts';
import type { UsageRow } from '#store/usage.ts';
import { suspendedUntil } from '#store/rules/attempt-rules.ts';
import type { MemoryUsage, Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

/** Keeps every entry with its tenant, key and pools, and sums them when they are read. */

const NOTHING = sumOfAmounts([]);

/** The attempt with the columns that `AttemptRow` lacks. */
function countedAttempt<Attempt extends AttemptRow>(tables: Tables, attempt: Attempt): Attempt & CountedAttempt {
  return { ...attempt, ...tables.attemptUsage.get(fenceText(attempt.fence)) };
}

/** Counts an attempt that a batch of changes has ended. */
export function countEnded(tx: Transaction, tables: Tables, { fence, result, stop, reversed, replacedAfter }: AttemptUnderChange): void {
  const attempt = tables.attempts.get(fenceText(fence));
  if (attempt === undefined) return;
  for (const entry of entriesOfAdoption(attempt.job, attempt, reversed)) addTime(tx, tables, entry);
  if (result !== undefined)
    for (const entry of entriesOfResult(attempt.job, countedAttempt(tables, attempt), result)) addTime(tx, tables, entry);
  else if (stop !== undefined) countStop(tx, tables, attempt, stop, replacedAfter);
}

/** Counts an attempt that ends with its job, and ends its suspension. */
export function countAtJobEnd(tx: Transaction, tables: Tables, row: AttemptRow, at: number): void {
  if (row.state === 'leased') countStop(tx, tables, row, stopOf(row, at, false));
  if (row.suspendedAt !== undefined) tx.set(row, { suspendedAt: undefined, suspendedMs: suspendedUntil(row, at) || undefined });
}

function countStop(tx: Transaction, tables: Tables, row: AttemptRow, stop: Stop, replacedAfter?: number): void {
  const attempt = countedAttempt(tables, row);
  const { spec, timeLimitSeconds } = tables.jobs.get(attempt.job)?.row ?? {};
  if (spec === undefined || !hasRunTime(attempt, stop)) return;
  const checkpoint = tables.checkpoints.get(`${attempt.job} ${attempt.index} ${attempt.device}`);
  const checkpointAt = checkpoint?.fence.seq === attempt.fence.seq ? checkpoint.at : null;
  const entry = entryOfStop({ ...spec, id: attempt.job, timeLimitSeconds }, attempt, stop, checkpointAt);
  tx.put(tables.attemptUsage, fenceText(attempt.fence), { queued: attempt.queued, replacedAfter, counted: entry });
  addTime(tx, tables, entry);
}

function addTime(tx: Transaction, tables: Tables, entry: TimeEntry): void {
  for (const usage of usageOfTime(tables, entry)) add(tx, tables, usage);
}

function runningUsage(tables: Tables, at: number): MemoryUsage[] {
  return [...tables.attempts.values()]
    .filter((row) => row.state === 'leased' && (countedAttempt(tables, row).queued !== true || row.leasedAt <= at - QUEUED_MS))
    .flatMap(({ job, device, leasedAt, suspendedAt = at, suspendedMs = 0 }) =>
      usageOfTime(tables, { job, device, at, shards: 0, usedMs: Math.max(0, suspendedAt - leasedAt - suspendedMs), lostMs: 0 }),
    )
    .map((usage) => ({ ...usage, pools: tables.devices.get(usage.device)?.row.pools ?? [''] }));
}

function usageOfTime(tables: Tables, { job, device, at, shards, usedMs, lostMs }: TimeEntry): Omit<MemoryUsage, 'pools'>[] {
  const row = tables.jobs.get(job)?.row;
  if (row === undefined || isPrivateJob(job)) return [];
  const [cores, gpus] = [reservationOf(row.spec).cores, row.spec.resources?.gpu?.count ?? 0];
  const [used, lost] = [usedMs / 1_000, lostMs / 1_000];
  const time = { shards, coreSeconds: used * cores, gpuSeconds: used * gpus, lostCoreSeconds: lost * cores, lostGpuSeconds: lost * gpus };
  return [{ ...NOTHING, ...time, lastAt: at, device, tenant: row.tenant, key: row.submittedBy, job, model: '' }];
}

/** A `sign` of -1 reverses an entry. */
export function addTokens(tx: Transaction, tables: Tables, row: UsageRow, sign: 1 | -1): void {
  const { at, device, tenant, apiKey, model } = row;
  const key = [...tables.apiKeys.values()].find(({ id }) => id === apiKey)?.name ?? apiKey;
  const tokens = { requests: sign * row.requests, promptTokens: sign * row.promptTokens, completionTokens: sign * row.completionTokens };
  add(tx, tables, { ...NOTHING, ...tokens, lastAt: at, device: device ?? '', tenant, key, job: '', model });
}

function add(tx: Transaction, tables: Tables, entry: Omit<MemoryUsage, 'pools'>): void {
  tx.append(tables.usageEntries, { ...entry, pools: tables.devices.get(entry.device)?.row.pools ?? [''] });
}

function totals(tables: Tables, { dimension, name, tenant, from, to, groupBy, runningAt }: TotalsQuery): TotalsRow[] {
  const rows = [...tables.usageEntries, ...(runningAt === undefined ? [] : runningUsage(tables, runningAt))]
    .flatMap((entry) =>
      (dimension === 'pool' ? entry.pools : [entry[dimension]]).map((one) => ({ ...entry, name: one, day: dayStart(entry.lastAt) })),
    )
    .filter((row) => row.day >= from && row.day < to && row.name === (name ?? row.name) && row.tenant === (tenant ?? row.tenant));
  const groups = Map.groupBy(rows, (row) => JSON.stringify(Object.fromEntries(groupBy.map((field) => [field, row[field]]))));
  return Array.from(groups, ([fields, group]) => ({ ...(JSON.parse(fields) as object), ...sumOfAmounts(group) }));
}

/** The entries of a device that have not been pruned. */
export function historyOfDevice({ usageEntries, usageSettings }: Tables, device: string): MemoryUsage[] {
  return usageEntries.filter((entry) => entry.device === device && dayStart(entry.lastAt) >= usageSettings.prunedBefore);
}

function workOf(entries: readonly MemoryUsage[]): DeviceWorkRow[] {
  const orderOf = ({ job, model, tenant, key }: DeviceWorkRow): string => [job, model, tenant, key].join('\0');
  return [...Map.groupBy(entries, (entry) => `${dayStart(entry.lastAt)} ${orderOf(entry)}`).values()]
    .map((group) => {
      const { lastAt, tenant, key, job, model } = group.reduce((a, b) => (b.lastAt > a.lastAt ? b : a));
      return { lastAt, tenant, key, job, model, ...sumOfAmounts(group) };
    })
    .sort((a, b) => b.lastAt - a.lastAt || (orderOf(a) < orderOf(b) ? -1 : 1));
}

export function usageTotalsMethods(connection: Connection, tables: Tables): UsageTotalsMethods {
  const { usageSettings: settings } = tables;
  const change = (name: string, changes: Partial<typeof settings>): Promise<void> =>
    connection.transaction(name, async (tx) => {
      await tx.statement();
      tx.set(settings, changes);
    });
  return {
    sumUsage: async () => {},
    usageTotals: (query) => connection.read('usageTotals', () => totals(tables, query)),
    deviceWork: (device, { tenant, offset, limit }) =>
      connection.read('deviceWork', () => {
        const entries = historyOfDevice(tables, device).filter((entry) => entry.tenant === (tenant ?? entry.tenant));
        return workOf(entries).slice(offset, offset + limit);
      }),
    pruneDeviceWork: (before) => change('pruneDeviceWork', { prunedBefore: Math.max(before, settings.prunedBefore) }),
    prices: () => connection.read('prices', () => settings.prices && { ...settings.prices }),
    setPrices(prices, changed) {
      const kept = Object.entries(settings.prices ?? {}).filter(([field]) => changed?.includes(field) === false);
      const after = prices && { ...prices, ...Object.fromEntries(kept) };
      const isFree = changed !== undefined && !Object.values(after ?? {}).some((price) => Number(price) > 0);
      return change('setPrices', { prices: isFree ? null : after });
    },
  };
}

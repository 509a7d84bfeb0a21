import type { Prices } from '#contract/api/usage-totals.ts';

export const AMOUNTS = [
  'shards',
  'coreSeconds',
  'gpuSeconds',
  'lostCoreSeconds',
  'lostGpuSeconds',
  'requests',
  'promptTokens',
  'completionTokens',
] as const;
export type Amounts = Record<(typeof AMOUNTS)[number], number>;

export function sumOfAmounts(all: readonly Amounts[]): Amounts {
  return Object.fromEntries(AMOUNTS.map((name) => [name, all.reduce((sum, one) => sum + one[name], 0)])) as Amounts;
}

/**
 * All usage is summed once in each dimension. The names of a dimension are the names of keys, the names of pools, or the ids of devices.
 * The empty name stands for no pool, or no device.
 */
export const DIMENSIONS = ['key', 'pool', 'device'] as const;

/** A lease into a device's queue does not tell when its attempt starts. One of this age counts as running. */
export const QUEUED_MS = 60_000;

export interface TotalsQuery {
  readonly dimension: (typeof DIMENSIONS)[number];
  /** Only the key, pool or device with this name; all if absent. */
  readonly name?: string | undefined;
  readonly tenant?: string | undefined;
  /** Starts of days (UTC); `to` is not included. */
  readonly from: number;
  readonly to: number;
  readonly groupBy: readonly ('tenant' | 'name' | 'day')[];
  /** The present time. With it, the run time so far of leased attempts counts for its day. */
  readonly runningAt?: number;
}

/** Has the fields that the query grouped by. */
export type TotalsRow = Amounts & { readonly tenant?: string; readonly name?: string; readonly day?: number };

/** What a device did on one day for one job, or with one model for one key. */
export interface DeviceWorkRow extends Amounts {
  readonly lastAt: number;
  readonly tenant: string;
  /** The key's name. */
  readonly key: string;
  /** `job` is empty for work with a model, and `model` for work on a job. */
  readonly job: string;
  readonly model: string;
}

export interface DeviceWorkQuery {
  readonly tenant?: string | undefined;
  readonly offset: number;
  readonly limit: number;
}

/** The sums of all attempts (usage-rules.ts) and completions. They are never deleted. */
export interface UsageTotalsMethods {
  /** Adds the usage that was recorded since the last call to the sums that the methods below read. */
  sumUsage(): Promise<void>;
  /** In any order. */
  usageTotals(query: TotalsQuery): Promise<readonly TotalsRow[]>;
  /** The most recent work first. */
  deviceWork(device: string, query: DeviceWorkQuery): Promise<readonly DeviceWorkRow[]>;
  /** Deletes the work of devices on the days that start before this time. */
  pruneDeviceWork(before: number): Promise<void>;
  prices(): Promise<Prices | null>;
  /** Of stored prices it replaces only the `changed` fields, by default all. A change that leaves no price above 0 deletes them. */
  setPrices(prices: Prices | null, changed?: readonly string[]): Promise<void>;
}

import type { LowestReputation } from '#contract/api/cluster-map.ts';
import type { DeviceActivity } from '#contract/api/history.ts';

export const GRID_FIGURES = ['devices', 'cores', 'coresClaimed', 'gpus', 'gpusBusy'] as const;
export const TENANT_FIGURES = ['shardsPending', 'shardsRunning', 'tokens', 'failedAttempts', 'lostAttempts', 'failedCompletions'] as const;
export const FIGURES = [...GRID_FIGURES, ...TENANT_FIGURES] as const;

export type GridFigures = Record<(typeof GRID_FIGURES)[number], number>;
export type TenantFigures = Record<(typeof TENANT_FIGURES)[number], number>;

/** Stands in for the tenant in rows about the whole grid, and for the device in rows that mark the minutes when a coordinator ran. */
export const WHOLE_GRID = '';
export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;
/** The character for a minute without a record, in a device's availability (one character per minute). */
export const NO_RECORD = '.';

export interface HistorySample {
  /** The time in ms since 1970, a multiple of the shortest step. A step is the duration of a bucket in ms. */
  readonly at: number;
  readonly grid: GridFigures;
  readonly tenants: ReadonlyMap<string, TenantFigures>;
}

/** The sums of the samples in one step. */
export type HistoryBucket = { readonly at: number; readonly samples: number } & GridFigures & TenantFigures;

export type RunningAttempt = Readonly<DeviceActivity['attempts'][number] & { tenant: string }>;

/** The data behind the overview, the cluster map and the device page. */
export interface GridHistoryMethods {
  /**
   * The unfinished shards of queued and running jobs, with and without a leased attempt, and the tokens and failures from `from` to before
   * `to`. Omits tenants with only zeros.
   */
  tenantFigures(from: number, to: number): Promise<ReadonlyMap<string, TenantFigures>>;
  /** Adds a sample to its bucket of each step, the finest first. Does nothing if a sample of that time is stored. */
  recordSample(sample: HistorySample, steps: readonly [number, ...number[]]): Promise<void>;
  /** The buckets from `from` on, oldest first, with the figures of one tenant or, for null, the sum over all. */
  historyBuckets(step: number, from: number, tenant: string | null): Promise<readonly HistoryBucket[]>;
  pruneHistory(step: number, before: number): Promise<void>;
  /** Stores one character per device for the minute that starts at `minute`. */
  recordAvailability(minute: number, codes: ReadonlyMap<string, string>): Promise<void>;
  /** Sixty characters for each of these hours that has a record, by the start of the hour. */
  availabilityOf(device: string, hours: readonly number[]): Promise<ReadonlyMap<number, string>>;
  /** Deletes the hours that start before this time. */
  pruneAvailability(before: number): Promise<void>;
  /** The attempts that are leased to a device, oldest first. */
  runningAttempts(device: string): Promise<readonly RunningAttempt[]>;
  /** The lowest reputation over all modules, by device. Retired devices and those without a reputation are left out. */
  lowestReputations(): Promise<ReadonlyMap<string, LowestReputation>>;
}

export function noTenantFigures(): TenantFigures {
  return { shardsPending: 0, shardsRunning: 0, tokens: 0, failedAttempts: 0, lostAttempts: 0, failedCompletions: 0 };
}

/** Adds to a tenant's figures, and creates no entry for zeros. */
export function addFigures(all: Map<string, TenantFigures>, tenant: string, more: Partial<TenantFigures>): void {
  for (const name of TENANT_FIGURES) {
    const value = more[name] ?? 0;
    if (value === 0) continue;
    const figures = all.get(tenant) ?? noTenantFigures();
    figures[name] += value;
    all.set(tenant, figures);
  }
}

export type HistoryBucketRow = HistoryBucket & { readonly step: number; readonly tenant: string };

/** The rows that a sample adds to; the first is the grid's row of the finest step. Only the grid's rows count samples. */
export function rowsOfSample({ at, grid, tenants }: HistorySample, steps: readonly number[]): HistoryBucketRow[] {
  const noGrid: GridFigures = { devices: 0, cores: 0, coresClaimed: 0, gpus: 0, gpusBusy: 0 };
  return steps.flatMap((step) => {
    const bucket = { step, at: at - (at % step) };
    return [
      { ...bucket, tenant: WHOLE_GRID, samples: 1, ...grid, ...noTenantFigures() },
      ...Array.from(tenants, ([tenant, figures]) => ({ ...bucket, tenant, samples: 0, ...noGrid, ...figures })),
    ];
  });
}

import type { CurrentUsage } from '#contract/api/current-usage.ts';
import type { DeviceHistoryRow, Prices, UsageTotals } from '#contract/api/usage-totals.ts';
import type { TenantStorage } from '#contract/data/storage.ts';

import type { TotalsFilter } from './client/api/usage.ts';
import type { GridClient } from './client/grid-client.ts';

export interface UsageOptions extends Omit<TotalsFilter, 'from' | 'to'> {
  /** The period covers whole days (UTC), and `to` is not included. Default: all days so far. */
  readonly from?: Date | number;
  readonly to?: Date | number;
}

/** What the grid delivered (docs/operate/usage.md). Admin and auditor keys see all tenants, and other keys their own. */
export interface Usage {
  /**
   * Core-hours, GPU-hours, tokens and lost work, by tenant unless `by` says otherwise. A device is given by its id, an id prefix or its name.
   *
   * @throws GridError BAD_REQUEST if the options combine two of key, pool and device
   */
  totals(options?: UsageOptions): Promise<UsageTotals>;
  /** The running cores and GPUs, and the waiting jobs, by tenant and person. */
  now(options?: { readonly tenant?: string }): Promise<CurrentUsage>;
  /** What ran on a device, by day and job or model, the most recent first. `limit` is 50 by default. @throws GridError NOT_FOUND */
  ofDevice(device: string, page?: { readonly offset?: number; readonly limit?: number }): Promise<DeviceHistoryRow[]>;
  /** Each tenant's stored bytes by kind, its quota, and the largest things that it can delete. */
  storage(options?: { readonly tenant?: string }): Promise<TenantStorage[]>;
  /** Stops counting the uploads that no job uses towards the quota. An admin may name another tenant. */
  discardUploads(options?: { readonly tenant?: string }): Promise<TenantStorage>;
  /** Replaces the prices from which `worth` is computed; null removes them. It needs an admin key. */
  setPrices(prices: (Pick<Prices, 'currency'> & Partial<Prices>) | null): Promise<void>;
}

export function usageOf(client: GridClient): Usage {
  return {
    totals: ({ from, to, ...filter } = {}) => client.usageTotals({ ...filter, from: from?.valueOf(), to: to?.valueOf() }),
    now: ({ tenant } = {}) => client.currentUsage(tenant),
    ofDevice: (device, page) => client.deviceHistory(device, page),
    storage: ({ tenant } = {}) => client.tenantStorage(tenant),
    discardUploads: ({ tenant } = {}) => client.discardUploads(tenant),
    setPrices: async (prices) => void (await (prices === null ? client.deletePrices() : client.setPrices(prices))),
  };
}

import type { DeviceHistoryRow, Prices, UsageTotals } from '#contract/api/usage-totals.ts';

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
  /** What ran on a device, by day and job or model, the most recent first. `limit` is 50 by default. @throws GridError NOT_FOUND */
  ofDevice(device: string, page?: { readonly offset?: number; readonly limit?: number }): Promise<DeviceHistoryRow[]>;
  /** Replaces the prices from which `worth` is computed; null removes them. It needs an admin key. */
  setPrices(prices: (Pick<Prices, 'currency'> & Partial<Prices>) | null): Promise<void>;
}

export function usageOf(client: GridClient): Usage {
  return {
    totals: ({ from, to, ...filter } = {}) => client.usageTotals({ ...filter, from: from?.valueOf(), to: to?.valueOf() }),
    ofDevice: (device, page) => client.deviceHistory(device, page),
    setPrices: async (prices) => void (await (prices === null ? client.deletePrices() : client.setPrices(prices))),
  };
}

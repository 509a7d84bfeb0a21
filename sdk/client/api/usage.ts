import type { Prices, PricesChange, UsageTotalsQuery } from '#contract/api/usage-totals.ts';

import type { RouteCalls } from './transport.ts';

export type TotalsFilter = { readonly [Field in keyof UsageTotalsQuery]?: UsageTotalsQuery[Field] | undefined };

/** What the grid delivered, and its prices. */
export function usageRoutes({ call }: RouteCalls) {
  return {
    usageTotals: (query: TotalsFilter) => call('GET /api/usage/totals', { query }),
    currentUsage: (tenant?: string) => call('GET /api/usage/now', { query: { tenant } }),
    /** The most recent work first. */
    deviceHistory: (id: string, page: { offset?: number; limit?: number } = {}) =>
      call('GET /api/devices/:id/history', { params: { id }, query: page }),
    prices: () => call('GET /api/usage/prices'),
    /** A price that is left out is 0. */
    setPrices: (prices: Pick<Prices, 'currency'> & Partial<Prices>) => call('PUT /api/usage/prices', { body: prices }),
    changePrices: (body: PricesChange) => call('PATCH /api/usage/prices', { body }),
    deletePrices: () => call('DELETE /api/usage/prices'),
  };
}

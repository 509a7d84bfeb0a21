import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { readDeviceHistory, readUsageTotals } from '#actors/history/read-usage.ts';
import { Prices } from '#contract/api/usage-totals.ts';
import type { UsageReport } from '#contract/api/usage.ts';

import type { GatewayArgs } from '../context.ts';
import { reportScope } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';

/** What the grid delivered, and its prices. */
export function usageRoutes(serve: Serve, { tenants, services, usageLog, currentUsage, host }: GatewayArgs): void {
  /** Sums by tenant, key and model. Keys other than admin and auditor keys see only their own tenant. */
  serve('GET /api/usage', async ({ query: { tenant, key, from, to }, by }) => {
    await usageLog.flush(undefined, SLOW_ASK);
    const sums = await services.store.usageSums({ tenant: reportScope(by) ?? tenant ?? null, apiKey: key ?? null, from, to });
    const names = new Map((await tenants.listKeys(undefined, SLOW_ASK)).map(({ id, name }) => [id, name]));
    return sums.map((sum): UsageReport => ({ ...sum, keyName: names.get(sum.apiKey) ?? null }));
  });

  serve('GET /api/usage/totals', async ({ query, by }) => {
    await usageLog.flush(undefined, SLOW_ASK);
    return readUsageTotals(services.store, { ...query, tenant: reportScope(by) ?? query.tenant }, host.clock.wall());
  });

  serve('GET /api/usage/now', ({ query, by }) => currentUsage(reportScope(by) ?? query.tenant));

  serve('GET /api/devices/:id/history', async ({ params: { id }, query: page, by }) => {
    await usageLog.flush(undefined, SLOW_ASK);
    return readDeviceHistory(services.store, id, { ...page, tenant: reportScope(by) }, by.role === 'admin');
  });

  serve('GET /api/usage/prices', async () => ({ prices: await services.store.prices() }));

  serve('PUT /api/usage/prices', async ({ body: prices }) => {
    await services.store.setPrices(prices);
    return { prices };
  });

  serve('PATCH /api/usage/prices', async ({ body }) => {
    await services.store.setPrices(Prices.parse({ currency: 'USD', ...body }), Object.keys(body));
    return { prices: await services.store.prices() };
  });

  serve('DELETE /api/usage/prices', async () => {
    await services.store.setPrices(null);
    return { prices: null };
  });
}

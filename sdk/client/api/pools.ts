import type { AutoscalerReport, NewPool, NewPoolToken, PoolChange } from '#contract/api/pools.ts';

import type { RouteCalls } from './transport.ts';

/** Device pools. */
export function poolRoutes({ call }: RouteCalls) {
  return {
    pools: () => call('GET /api/pools'),
    createPool: (wanted: NewPool) => call('POST /api/pools', { body: wanted }),
    changePool: (name: string, change: PoolChange) => call('PUT /api/pools/:name', { params: { name }, body: change }),
    deletePool: (name: string) => call('DELETE /api/pools/:name', { params: { name } }),
    autoscalePool: (name: string, body: AutoscalerReport) => call('POST /api/pools/:name/autoscale', { params: { name }, body }),
    createPoolToken: (name: string, body: NewPoolToken) => call('POST /api/pools/:name/tokens', { params: { name }, body }),
    revokePoolToken: (name: string, id: string) => call('POST /api/pools/:name/tokens/revoke', { params: { name }, body: { id } }),
    /** `devices` are at most 100 ids. Devices can also be removed from a deleted pool. */
    changePoolDevices: (name: string, action: 'add' | 'remove', devices: readonly string[]) =>
      call(`POST /api/pools/:name/${action}`, { params: { name }, body: { devices } }),
  };
}

import type { DeletedPool, NewPool, PoolChange, PoolSummary } from '#contract/api/pools.ts';

import type { Verbs } from './transport.ts';

const pool = (name: string): string => `/api/pools/${encodeURIComponent(name)}`;

/** Device pools. */
export function poolRoutes({ get, post, put, remove }: Verbs) {
  return {
    pools: () => get<PoolSummary[]>('/api/pools'),
    createPool: (wanted: NewPool) => post<PoolSummary>('/api/pools', wanted),
    changePool: (name: string, change: PoolChange) => put<PoolSummary>(pool(name), change),
    deletePool: (name: string) => remove<DeletedPool>(pool(name)),
    /** `devices` are at most 100 ids. Devices can also be removed from a deleted pool. */
    changePoolDevices: (name: string, action: 'add' | 'remove', devices: readonly string[]) =>
      post<PoolSummary | Pick<DeletedPool, 'name' | 'deleted'>>(`${pool(name)}/${action}`, { devices }),
  };
}

import type { DeviceChange } from '#contract/api/pools.ts';

import type { BodyOf, RouteCalls } from './transport.ts';

/** The machines of the grid, and the trust in them. */
export function deviceRoutes({ call }: RouteCalls) {
  return {
    cluster: () => call('GET /api/cluster'),
    maintenance: (signal?: AbortSignal) => call('GET /api/maintenance', { signal }),
    coordinators: (signal?: AbortSignal) => call('GET /api/coordinators', { signal }),
    devices: (signal?: AbortSignal) => call('GET /api/devices', { signal }),
    device: (id: string) => call('GET /api/devices/:id', { params: { id } }),
    changeDevice: (id: string, change: DeviceChange) => call('PUT /api/devices/:id', { params: { id }, body: change }),
    deviceActivity: (id: string) => call('GET /api/devices/:id/activity', { params: { id } }),
    deviceResources: (id: string) => call('GET /api/devices/:id/resources', { params: { id } }),
    deviceAvailability: (id: string) => call('GET /api/devices/:id/availability', { params: { id } }),
    deviceAction: (id: string, action: 'drain' | 'undrain' | 'revoke', options?: { graceSeconds: number }) =>
      action === 'drain'
        ? call('POST /api/devices/:id/drain', { params: { id }, body: { ...options } })
        : call(`POST /api/devices/:id/${action}`, { params: { id } }),
    updateDevice: (id: string, update: BodyOf<'POST /api/devices/:id/update'>) =>
      call('POST /api/devices/:id/update', { params: { id }, body: update }),
    joinScripts: () => call('GET /api/join'),

    trust: () => call('GET /api/trust'),
    deviceTrust: (id: string) => call('GET /api/devices/:id/trust', { params: { id } }),
    /** `app` is the SHA-256 of a module. */
    pardon: (id: string, app: string) => call('POST /api/devices/:id/pardon', { params: { id }, body: { app } }),

    builders: () => call('GET /api/builders'),
    addBuilder: (id: string) => call('PUT /api/builders/:id', { params: { id } }),
    removeBuilder: (id: string) => call('DELETE /api/builders/:id', { params: { id } }),
  };
}

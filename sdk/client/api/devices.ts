import type { JoinScripts } from '#contract/agent/join-line.ts';
import type { ClusterReport } from '#contract/api/cluster-report.ts';
import type { CoordinatorSummary } from '#contract/api/coordinators.ts';
import type { Builder } from '#contract/api/environments.ts';
import type { DeviceActivity, DeviceAvailability, ResourceUse } from '#contract/api/history.ts';
import type { DeviceSummary, DeviceTrust } from '#contract/api/live.ts';
import type { DeviceChange } from '#contract/api/pools.ts';
import type { TrustReport } from '#contract/api/trust-report.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import type { Verbs } from './transport.ts';

const device = (id: string): string => `/api/devices/${encodeURIComponent(id)}`;

/** The machines of the grid, and the trust in them. */
export function deviceRoutes({ get, post, put, remove }: Verbs) {
  return {
    cluster: () => get<ClusterReport>('/api/cluster'),
    coordinators: (signal?: AbortSignal) => get<CoordinatorSummary[]>('/api/coordinators', {}, signal),
    devices: () => get<DeviceSummary[]>('/api/devices'),
    device: (id: string) => get<DeviceSummary>(device(id)),
    changeDevice: (id: string, change: DeviceChange) => put<DeviceSummary>(device(id), change),
    deviceActivity: (id: string) => get<DeviceActivity>(`${device(id)}/activity`),
    deviceResources: (id: string) => get<ResourceUse>(`${device(id)}/resources`),
    deviceAvailability: (id: string) => get<DeviceAvailability>(`${device(id)}/availability`),
    deviceAction: (id: string, action: 'drain' | 'undrain' | 'revoke', options?: { graceSeconds: number }) =>
      post<DeviceSummary>(`${device(id)}/${action}`, options),
    updateDevice: (id: string, update: { package: ObjectRef; graceSeconds?: number | undefined; connectSeconds: number }) =>
      post<DeviceSummary>(`${device(id)}/update`, update),
    joinScripts: () => get<JoinScripts>('/api/join'),

    trust: () => get<TrustReport>('/api/trust'),
    deviceTrust: (id: string) => get<DeviceTrust>(`${device(id)}/trust`),
    /** `app` is the SHA-256 of a module. */
    pardon: (id: string, app: string) => post<DeviceTrust>(`${device(id)}/pardon`, { app }),

    builders: () => get<Builder[]>('/api/builders'),
    addBuilder: (id: string) => put<Builder[]>(`/api/builders/${encodeURIComponent(id)}`, {}),
    removeBuilder: (id: string) => remove<Builder[]>(`/api/builders/${encodeURIComponent(id)}`),
  };
}

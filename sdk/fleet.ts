import type { ResourceUse } from '#contract/api/history.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import type { DeviceChange, PoolChange, PoolSummary } from '#contract/api/pools.ts';
import type { PolicyChange, TenantSummary } from '#contract/api/tenant-policy.ts';

import { findDevice } from './client/find-one.ts';
import type { GridClient } from './client/grid-client.ts';

/**
 * The part of a client that decides where work runs (docs/operate/pools.md). Every change needs an admin key, and applies when it resolves.
 */
export interface Fleet {
  /** A device is given by its id, an id prefix or its name. @throws GridError NOT_FOUND */
  readonly pools: {
    /** Other keys than an admin's get the pools that admit their tenant. */
    list(): Promise<PoolSummary[]>;
    /**
     * `*` in `tenants` stands for all. `restore` takes back the devices and enrolment tokens of a deleted pool of this name.
     *
     * @throws GridError CONFLICT if the pool exists, or has such members and `restore` is not set
     */
    create(name: string, options?: { readonly tenants?: readonly string[]; readonly restore?: boolean }): Promise<PoolSummary>;
    /** Replaces the tenants that the pool admits, or changes the `limits` of its devices; null removes a limit. */
    set(name: string, change: { readonly tenants?: readonly string[] } & Omit<PoolChange, 'tenants'>): Promise<PoolSummary>;
    add(name: string, devices: readonly string[]): Promise<void>;
    /** A device that is left in no pool gets the work of every tenant that is not restricted to pools. */
    remove(name: string, devices: readonly string[]): Promise<void>;
    /** Deletes a pool. Its devices and tenants stay restricted to it until they are reassigned, and no work runs through it. */
    delete(name: string): Promise<void>;
  };
  readonly devices: {
    list(): Promise<DeviceSummary[]>;
    /** A device's CPU load and memory use since it connected, for at most a day. It needs an admin key. */
    resources(device: string): Promise<ResourceUse>;
    /** Renames a device, replaces its pools, or grants or withdraws its trust. A trusted device can receive the secrets of tenants. */
    set(device: string, change: DeviceChange): Promise<DeviceSummary>;
  };
  readonly tenants: {
    /** Lists the tenants. Needs an admin key. */
    list(): Promise<TenantSummary[]>;
    /**
     * Changes what `change` names, and creates the tenant if it does not exist. An empty list of `pools` lifts its restriction to pools.
     */
    set(name: string, change: PolicyChange): Promise<TenantSummary>;
  };
}

export function fleetOf(client: GridClient): Fleet {
  async function changeDevices(name: string, action: 'add' | 'remove', devices: readonly string[]): Promise<void> {
    await (await import('./client/pool-devices.ts')).changePoolDevices(client, name, action, devices);
  }

  return {
    pools: {
      list: () => client.pools(),
      create: (name, { tenants = [], restore } = {}) => client.createPool({ name, tenants: tenants as string[], restore }),
      set: (name, change) => client.changePool(name, change as PoolChange),
      add: (name, devices) => changeDevices(name, 'add', devices),
      remove: (name, devices) => changeDevices(name, 'remove', devices),
      delete: async (name) => void (await client.deletePool(name)),
    },
    devices: {
      list: () => client.devices(),
      resources: async (device) => client.deviceResources(await findDevice(client, device)),
      set: async (device, change) => client.changeDevice(await findDevice(client, device), change),
    },
    tenants: { list: () => client.tenants(), set: (name, change) => client.setTenant(name, change) },
  };
}

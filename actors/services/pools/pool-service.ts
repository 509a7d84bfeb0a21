import { ASK, SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { DevicesRef } from '#actors/device/devices.protocol.ts';
import type { DeletedPool, DeviceChange, PoolChange, PoolSummary } from '#contract/api/pools.ts';
import { listAfter } from '#contract/list-change.ts';
import { MAX_POOLS } from '#contract/pools/pool-names.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import type { SettingsChange } from '#store/pools.ts';
import type { DeviceRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import type { TenantChange, TenantPolicy } from '#store/tenant-policy.ts';

import { poolSummaries } from './pool-summaries.ts';
import { noSuchPool, requireNoFormerMembers, requirePools } from './require-pools.ts';

export interface PoolServiceArgs {
  readonly store: Store;
  /** The devices of all coordinators. */
  readonly devices: DevicesRef;
  readonly clock: Clock;
}

/**
 * An admin's changes of pools and devices. A change resolves when every coordinator has applied it to its sessions. If one does not confirm
 * that, it rejects with UNREACHABLE although it is stored.
 */
export class PoolService {
  readonly #args: PoolServiceArgs;

  constructor(args: PoolServiceArgs) {
    this.#args = args;
  }

  /** @param tenant the caller's, or null for an admin */
  async list(tenant: string | null): Promise<PoolSummary[]> {
    const { store } = this.#args;
    return poolSummaries(...(await Promise.all([store.poolRules(), store.listDevices()])), tenant);
  }

  /** @throws GridError CONFLICT */
  async create(name: string, tenants: readonly string[], restore = false): Promise<PoolSummary> {
    const { store, clock } = this.#args;
    if (!restore) await requireNoFormerMembers(store, name, clock.wall());
    if (!(await store.createPool(name, tenants, clock.wall()))) {
      throw new GridError('CONFLICT', `the pool ${name} exists`, {
        path: 'name',
        fix: `choose another name, or change it with \`corpgrid pools set ${name} --tenants A,B\``,
      });
    }
    await this.#apply();
    return this.#find(name);
  }

  async change(name: string, change: PoolChange): Promise<PoolSummary> {
    if (await this.#args.store.changePool(name, change)) await this.#apply();
    return this.#find(name);
  }

  async delete(name: string): Promise<DeletedPool> {
    const { devices, boundTenants } = await this.#find(name);
    await this.#args.store.deletePool(name);
    await this.#apply();
    return { name, deleted: true, devices, boundTenants };
  }

  async add(name: string, ids: readonly string[]): Promise<PoolSummary> {
    await this.#find(name);
    const full = (await this.#rowsOf(ids)).find(({ pools = [] }) => pools.length >= MAX_POOLS && !pools.includes(name));
    if (full !== undefined)
      throw new GridError('CONFLICT', `${full.id} is in ${MAX_POOLS} pools, which is the limit`, { fix: 'remove it from one first' });
    await this.#changeDevices(ids, { pools: { add: [name], remove: [] } });
    return this.#find(name);
  }

  /** Removes devices from a pool, and skips devices that are not in it. Also works for a deleted pool, and then returns null. */
  async remove(name: string, ids: readonly string[]): Promise<PoolSummary | null> {
    const rows = await this.#rowsOf(ids);
    if (!rows.some(({ pools }) => pools?.includes(name))) await this.#find(name);
    await this.#changeDevices(ids, { pools: { add: [], remove: [name], mayEmpty: true } });
    return (await this.list(null)).find((pool) => pool.name === name) ?? null;
  }

  /** The caller has checked the change. */
  async changeTenant(tenant: string, change: TenantChange): Promise<TenantPolicy> {
    const { store, clock } = this.#args;
    const policy = await store.setTenantPolicy(tenant, change, clock.wall());
    if (change.pools !== undefined) await this.#apply();
    return policy;
  }

  async changeDevice(id: string, change: DeviceChange): Promise<void> {
    const [row] = await this.#rowsOf([id]);
    if (change.trusted === true && row?.state === 'revoked')
      throw new GridError('CONFLICT', `${id} is revoked, so it cannot be trusted`, { fix: 'enrol the machine again' });
    const os = row?.capabilities?.os ?? 'linux';
    if (change.builder === true && (row?.state === 'revoked' || os !== 'linux')) {
      const problem = row?.state === 'revoked' ? 'is revoked' : `runs ${os}`;
      throw new GridError('CONFLICT', `${id} ${problem}, so it cannot build environments`, { fix: 'choose an enrolled Linux device' });
    }
    await requirePools(this.#args.store, listAfter([], change.pools), row?.pools);
    await this.#changeDevices([id], change);
  }

  async #find(name: string): Promise<PoolSummary> {
    const pool = (await this.list(null)).find((one) => one.name === name);
    if (pool === undefined) throw noSuchPool(name, 'name');
    return pool;
  }

  #rowsOf(ids: readonly string[]): Promise<DeviceRow[]> {
    return Promise.all(
      ids.map(async (id) => {
        const row = await this.#args.store.findDevice(id);
        if (row === null) throw new GridError('NOT_FOUND', `no device ${id}`, { fix: '`corpgrid devices` lists them' });
        return row;
      }),
    );
  }

  async #changeDevices(ids: readonly string[], change: SettingsChange): Promise<void> {
    const { store, devices } = this.#args;
    await store.changeDevices(ids, change);
    await this.#apply();
    // A session publishes its own summary.
    for (const id of ids) if ((await devices.find(id, ASK)) === null) devices.changed(id);
  }

  async #apply(): Promise<void> {
    await this.#args.devices.refreshPools(undefined, SLOW_ASK).catch((cause: unknown) => {
      throw new GridError('UNREACHABLE', 'the change is stored, but a coordinator has not confirmed it', {
        fix: 'that coordinator applies it within five seconds of reaching the database; stop it if it cannot',
        cause,
      });
    });
  }
}

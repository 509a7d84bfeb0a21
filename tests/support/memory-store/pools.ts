import { PoolTenants } from '#contract/api/pools.ts';
import type { ListChange } from '#contract/list-change.ts';
import { PoolNames } from '#contract/pools/pool-names.ts';
import { type PoolRules, sortedNames } from '#contract/pools/pool-rules.ts';
import { settingsAfter } from '#contract/setting.ts';

import { type PoolMethods, poolsField } from '#store/pools.ts';
import { changedList } from '#store/rules/edits.ts';
import { storableText } from '#store/rules/storable-text.ts';
import type { MemoryDevice, Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

async function renewStamp(tx: Transaction, tables: Tables): Promise<void> {
  await tx.statement();
  await tx.lock('pool stamp', ['grid'], 'no key update');
  tx.set(tables.poolStamp, { stamp: String(++tables.poolStamps) });
  await tx.statement();
}

export async function bindTenant(tx: Transaction, tables: Tables, tenant: string, change: ListChange): Promise<void> {
  await renewStamp(tx, tables);
  const names = changedList('pools', PoolNames, tables.poolBindings.get(tenant), change);
  if (names.length > 0) tx.put(tables.poolBindings, tenant, sortedNames(names));
  else if (tables.poolBindings.has(tenant)) tx.remove(tables.poolBindings, tenant);
}

export function poolMethods(connection: Connection, tables: Tables): PoolMethods {
  const { pools, poolBindings, poolLimits, poolSettings, poolStamp } = tables;

  function stamped<T>(what: string, change: (tx: Transaction) => T | Promise<T>): Promise<T> {
    return connection.transaction(what, async (tx) => {
      await renewStamp(tx, tables);
      return change(tx);
    });
  }

  function changeIn(tx: Transaction, table: Map<string, object>, name: string, change: object): boolean {
    if (!pools.has(name)) return false;
    const values = settingsAfter(table.get(name) ?? {}, change);
    if (Object.keys(values).length > 0) tx.put(table, name, values);
    else if (table.has(name)) tx.remove(table, name);
    return true;
  }

  function rules(): PoolRules {
    const byName = (table: ReadonlyMap<string, readonly string[]>) => new Map([...table].sort(([a], [b]) => (a < b ? -1 : 1)));
    const settings = poolSettings.size > 0 && { settings: new Map(poolSettings) };
    return {
      admitted: byName(pools),
      bound: byName(poolBindings),
      ...(poolLimits.size > 0 && { limits: new Map(poolLimits) }),
      ...settings,
    };
  }

  return {
    poolRules: () => connection.read('poolRules', rules),
    autoscalers: () => connection.read('autoscalers', () => new Map(tables.autoscalers)),
    setAutoscaler: (pool, autoscaler) =>
      connection.transaction('setAutoscaler', async (tx) => {
        await tx.statement();
        if (pools.has(pool)) tx.put(tables.autoscalers, pool, structuredClone(autoscaler));
      }),
    poolSnapshot: (known) =>
      connection.read('poolSnapshot', () => {
        if (poolStamp.stamp === known) return null;
        const rows = Array.from(tables.devices.values(), ({ row }) => row).filter(({ retired }) => !retired);
        const devices = new Map(rows.map(({ id, name, trusted, pools }) => [id, { name, trusted, ...poolsField(pools) }]));
        return { stamp: poolStamp.stamp, rules: rules(), devices };
      }),
    createPool: (name, tenants) =>
      stamped('createPool', (tx) => {
        const isNew = !pools.has(name);
        if (isNew) tx.put(pools, name, sortedNames(tenants));
        return isNew;
      }),
    changePool: (name, { tenants, limits = {}, ...settings }) =>
      stamped('changePool', (tx) => {
        if (pools.has(name)) tx.put(pools, name, sortedNames(changedList('tenants', PoolTenants, pools.get(name), tenants)));
        return changeIn(tx, poolLimits, name, limits) && changeIn(tx, poolSettings, name, settings);
      }),
    deletePool: (name) =>
      stamped('deletePool', (tx) => {
        const exists = pools.has(name);
        if (exists) tx.remove(pools, name);
        if (poolLimits.has(name)) tx.remove(poolLimits, name);
        if (poolSettings.has(name)) tx.remove(poolSettings, name);
        if (tables.autoscalers.has(name)) tx.remove(tables.autoscalers, name);
        return exists;
      }),
    changeDevices: (ids, change) =>
      stamped('changeDevices', async (tx) => {
        await tx.lock('device', sortedNames(ids), 'no key update');
        for (const device of ids.flatMap((id) => tables.devices.get(id) ?? [])) {
          const { pools: before = [], builder: wasBuilder, ...row } = device.row;
          const { name = row.name, trusted = row.trusted, builder = wasBuilder } = change;
          tx.set<MemoryDevice>(device, {
            row: {
              ...row,
              name: storableText(name),
              trusted,
              ...(builder && { builder }),
              ...poolsField(changedList('pools', PoolNames, before, change.pools)),
            },
          });
        }
      }),
  };
}

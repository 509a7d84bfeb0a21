import { sql } from 'kysely';

import type { MachineLimits } from '#contract/agent/machine-limits.ts';
import { PoolTenants } from '#contract/api/pools.ts';
import type { ListChange } from '#contract/list-change.ts';
import { PoolNames } from '#contract/pools/pool-names.ts';
import { type PoolRules, sortedNames } from '#contract/pools/pool-rules.ts';
import type { PoolSettings } from '#contract/pools/pool-settings.ts';
import { settingsAfter } from '#contract/setting.ts';

import { type Autoscaler, FIRST_STAMP, type PoolMethods, poolsField } from '../../pools.ts';
import { changedList } from '../../rules/edits.ts';
import { storableText } from '../../rules/storable-text.ts';
import { type Database, inTransaction, type Tx } from '../transaction.ts';

interface RulesRecord {
  /** The tenants that each pool admits. */
  admitted: [string, string[]][];
  /** The pools to which each tenant is restricted. */
  bound: [string, string[]][];
  limits: [string, MachineLimits][] | null;
  settings: [string, PoolSettings][] | null;
}

interface SnapshotRecord extends RulesRecord {
  stamp: string;
  devices: [id: string, name: string, trusted: boolean, pools: string[] | null][];
}

const RULES = sql`
  (select coalesce(json_agg(json_build_array(name, tenants) order by name collate "C"), '[]') from pools) as admitted,
  (select coalesce(json_agg(json_build_array(tenant, pools) order by tenant collate "C"), '[]') from pool_bindings) as bound,
  (select json_agg(json_build_array(name, limits)) from pools where limits is not null) as limits,
  (select json_agg(json_build_array(name, settings)) from pools where settings is not null) as settings
`;

function rulesOf(record: RulesRecord | undefined): PoolRules {
  const optional = {
    ...(record?.limits && { limits: new Map(record.limits) }),
    ...(record?.settings && { settings: new Map(record.settings) }),
  };
  return { admitted: new Map(record?.admitted), bound: new Map(record?.bound), ...optional };
}

/** The value of a jsonb column of names. */
export function namesColumn(names: readonly string[] | null | undefined): string | null {
  return names == null || names.length === 0 ? null : JSON.stringify(sortedNames(names));
}

/** Replaces the stamp, the version token that coordinators poll. Its row lock serializes all changes. */
async function renewStamp(tx: Tx): Promise<void> {
  await sql`
    insert into pool_stamp (id, stamp) values ('grid', gen_random_uuid()::text) on conflict (id) do update set stamp = excluded.stamp
  `.execute(tx);
}

/** Changes the pools to which a tenant's work is restricted. */
export async function bindTenant(tx: Tx, tenant: string, change: ListChange): Promise<void> {
  await renewStamp(tx);
  const { rows } = await sql<{ pools: string[] }>`delete from pool_bindings where tenant = ${tenant} returning pools`.execute(tx);
  const pools = changedList('pools', PoolNames, rows[0]?.pools, change);
  if (pools.length > 0) tx.send(sql`insert into pool_bindings (tenant, pools) values (${tenant}, ${namesColumn(pools)}::jsonb)`);
}

export function poolMethods(db: Database): PoolMethods {
  function changeWithNewStamp<T>(change: (tx: Tx) => Promise<T>): Promise<T> {
    return inTransaction(db, (tx) => renewStamp(tx).then(() => change(tx)));
  }

  return {
    poolRules: async () => rulesOf((await sql<RulesRecord>`select ${RULES}`.execute(db)).rows[0]),
    async autoscalers() {
      const { rows } = await sql<{
        name: string;
        autoscaler: Autoscaler;
      }>`select name, autoscaler from pools where autoscaler is not null`.execute(db);
      return new Map(rows.map(({ name, autoscaler }) => [name, autoscaler]));
    },
    async setAutoscaler(pool, autoscaler) {
      await sql`update pools set autoscaler = ${JSON.stringify(autoscaler)}::jsonb where name = ${pool}`.execute(db);
    },
    async poolSnapshot(known) {
      // One statement, because old rules combined with new device settings could allow what neither version does.
      const { rows } = await sql<SnapshotRecord>`
        select stamp, ${RULES}, (select coalesce(json_agg(json_build_array(id, name, trusted, pools)), '[]') from devices where not retired) as devices
        from (select coalesce((select stamp from pool_stamp), ${FIRST_STAMP}) as stamp) s where stamp <> ${known}
      `.execute(db);
      const [record] = rows;
      if (record === undefined) return null;
      const devices = new Map(record.devices.map(([id, name, trusted, pools]) => [id, { name, trusted, ...poolsField(pools) }]));
      return { stamp: record.stamp, rules: rulesOf(record), devices };
    },
    createPool: (name, tenants, at) =>
      changeWithNewStamp(async (tx) => {
        const { rows } = await sql`
          insert into pools (name, tenants, created_at) values (${name}, ${namesColumn(tenants) ?? '[]'}::jsonb, ${at})
          on conflict do nothing returning name
        `.execute(tx);
        return rows.length === 1;
      }),
    changePool: (name, { tenants, limits = {}, ...settings }) =>
      changeWithNewStamp(async (tx) => {
        const { rows } = await sql<{ tenants: string[]; limits: object | null; settings: object | null }>`
          select tenants, limits, settings from pools where name = ${name}
        `.execute(tx);
        const [old] = rows;
        if (old === undefined) return false;
        const merged = (before: object | null, change: object) =>
          sql`nullif(${JSON.stringify(settingsAfter(before ?? {}, change))}::jsonb, '{}')`;
        tx.send(sql`
          update pools set tenants = ${namesColumn(changedList('tenants', PoolTenants, old.tenants, tenants)) ?? '[]'}::jsonb,
            limits = ${merged(old.limits, limits)}, settings = ${merged(old.settings, settings)}
          where name = ${name}
        `);
        return true;
      }),
    deletePool: (name) =>
      changeWithNewStamp(async (tx) => (await sql`delete from pools where name = ${name} returning name`.execute(tx)).rows.length === 1),
    changeDevices: (ids, change) =>
      changeWithNewStamp(async (tx) => {
        const { rows } = await sql<{ id: string; pools: string[] | null }>`
          select id, pools from devices where id = any(${ids}::text[]) order by id for no key update
        `.execute(tx);
        const name = change.name === undefined ? null : storableText(change.name);
        const pools = rows.map((row) => namesColumn(changedList('pools', PoolNames, row.pools ?? [], change.pools)));
        await sql`
          update devices d
          set name = coalesce(${name}::text, d.name), trusted = coalesce(${change.trusted ?? null}::boolean, d.trusted), pools = c.pools::jsonb,
            builder = coalesce(${change.builder ?? null}::boolean, d.builder)
          from unnest(${rows.map(({ id }) => id)}::text[], ${pools}::text[]) c (id, pools) where d.id = c.id
        `.execute(tx);
      }),
  };
}

import { defineEntity, p } from '@mikro-orm/core';

import type { MachineLimits } from '#contract/agent/machine-limits.ts';
import type { PoolSettings } from '#contract/pools/pool-settings.ts';

/** A group of devices that gets only the work of certain tenants. Its members are in `devices.pools`. */
export const Pool = defineEntity({
  name: 'Pool',
  tableName: 'pools',
  properties: {
    name: p.text().primary(),
    /** The tenants that it admits; `*` stands for all. */
    tenants: p.json<string[]>(),
    createdAt: p.bigint('number'),
    /** What the grid may take of each of its devices; null without limits. */
    limits: p.json<MachineLimits>().nullable(),
    /** Its settings that differ from their defaults, such as `peers`; null without any. */
    settings: p.json<PoolSettings>().nullable(),
    /** The last report of its autoscaler, and the jobs that its new machines did not take. */
    autoscaler: p.json<object>().nullable(),
  },
});

/** A tenant whose work runs only in these pools, which may have been deleted. */
export const PoolBinding = defineEntity({
  name: 'PoolBinding',
  tableName: 'pool_bindings',
  properties: { tenant: p.text().primary(), pools: p.json<string[]>() },
});

/** At most one row, which changes with pools, bindings and the settings of devices. Coordinators poll it. */
export const PoolStamp = defineEntity({
  name: 'PoolStamp',
  tableName: 'pool_stamp',
  properties: { id: p.text().primary(), stamp: p.text() },
});

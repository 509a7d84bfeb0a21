import type { LimitSet } from '#contract/agent/machine-limits.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import type { PoolRules } from '#contract/pools/pool-rules.ts';
import type { DeviceRow } from '#store/rows.ts';

import { type FleetNode, fleetNode } from './fleet-node.ts';

/** The limits of a device that is not connected: its own, as far as they are stored, and the present ones of its pools. */
export function limitsOf({ sleep, pools = [] }: DeviceRow, rules: PoolRules): LimitSet[] {
  return [...(sleep?.limits ?? []), ...pools.map((pool) => ({ ...rules.limits?.get(pool), pool }))];
}

/** The device as placement would see it if it were connected and idle, so that only its hardware, software and limits can exclude it. */
export function idleNodeOf(row: DeviceRow, rules: PoolRules): FleetNode | undefined {
  const { id, capabilities, trusted, builder, pools = [], sleep } = row;
  if (capabilities === null) return undefined;
  return fleetNode({
    device: id,
    capabilities,
    vitals: { ...UNKNOWN_VITALS, power: 'mains', metered: sleep?.metered, limits: limitsOf(row, rules) },
    trusted,
    isBuilder: builder,
    membership: { pools, rules },
  });
}

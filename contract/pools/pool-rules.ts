/**
 * Which devices may have a tenant's data (docs/operate/pools.md). Everything that sends work to a device asks `mayHave`.
 *
 * Devices, tenants, jobs and models keep the name of a deleted pool. That name admits nobody, so a deletion never widens access.
 */

import type { MachineLimits } from '../agent/machine-limits.ts';
import type { PoolSettings } from './pool-settings.ts';

/** In the tenants of a pool, it stands for all tenants. */
export const ALL_TENANTS = '*';

export interface PoolRules {
  /** The tenants that each existing pool admits. */
  readonly admitted: ReadonlyMap<string, readonly string[]>;
  /** For each tenant whose work an admin has restricted to certain pools: those pools. No list is empty. */
  readonly bound: ReadonlyMap<string, readonly string[]>;
  /** The limits of the pools that have any; absent if none has. */
  readonly limits?: ReadonlyMap<string, MachineLimits>;
  /** The settings of each pool. */
  readonly settings?: ReadonlyMap<string, PoolSettings>;
}

/** The rules of a grid without pools. */
export const NO_RULES: PoolRules = { admitted: new Map(), bound: new Map() };

/** Whose work something is. */
export interface WorkScope {
  readonly tenant: string;
  /** The pools to which a job has limited itself; absent: all of the tenant's. */
  readonly pools?: readonly string[] | undefined;
}

/** The pools of a device, and the rules that apply to them. */
export interface Membership {
  /** Sorted. */
  readonly pools: readonly string[];
  readonly rules: PoolRules;
}

export const UNPOOLED: Membership = { pools: [], rules: NO_RULES };

/**
 * Whether a device may have this work. One of its pools must admit the tenant, and be among the pools of the tenant and of the job, if they
 * have any. A device in no pool gets only work that is not limited to any pools.
 */
export function mayHave({ pools, rules }: Membership, work: WorkScope): boolean {
  const bound = rules.bound.get(work.tenant);
  if (pools.length === 0) return bound === undefined && work.pools === undefined;
  return pools.some((pool) => work.pools?.includes(pool) !== false && bound?.includes(pool) !== false && admits(rules, pool, work.tenant));
}

/** Whether running attempts on a device may be interrupted for waiting work. Each of its pools can forbid that. */
export function makesRoom({ pools, rules }: Membership): boolean {
  return pools.every((pool) => rules.settings?.get(pool)?.makeRoom !== 'off');
}

export function admits({ admitted }: PoolRules, pool: string, tenant: string): boolean {
  return admitted.get(pool)?.some((one) => one === tenant || one === ALL_TENANTS) === true;
}

/** Whether an enrolled device may have this work. */
export function deviceMayHave(
  rules: PoolRules,
  { pools = [] }: { readonly pools?: readonly string[] | undefined },
  work: WorkScope,
): boolean {
  return mayHave({ pools, rules }, work);
}

export function scopeOfJob({ tenant, spec }: { readonly tenant: string; readonly spec: LimitedSpec }): WorkScope {
  const pools = spec.constraints?.pools;
  return pools === undefined ? { tenant } : { tenant, pools };
}

interface LimitedSpec {
  readonly constraints?: Pick<WorkScope, 'pools'> | undefined;
}

/** Equal for scopes that the same devices may have under any rules. */
export function keyOfScope({ tenant, pools = [] }: WorkScope): string {
  return `${tenant} ${pools.join()}`;
}

/** The form in which lists of pools and tenants are stored and compared. */
export function sortedNames(names: Iterable<string>): string[] {
  return [...new Set(names)].sort();
}

/** Whether two devices are in the same pools, so that any rules allow them the same work. */
export function haveSamePools(a: readonly string[] = [], b: readonly string[] = []): boolean {
  return a.length === b.length && a.every((pool, at) => pool === b[at]);
}

import { admits, type PoolRules, type WorkScope } from './pool-rules.ts';

/** How messages name the pools that limit some work. */

const MAX_NAMED_POOLS = 5;

/** As in "the pool a" or "the pools a, b". */
export function poolsText(pools: readonly string[]): string {
  const more = pools.length > MAX_NAMED_POOLS ? ` and ${pools.length - MAX_NAMED_POOLS} more` : '';
  return `the ${pools.length === 1 ? 'pool' : 'pools'} ${pools.slice(0, MAX_NAMED_POOLS).join(', ')}${more}`;
}

/** The pools to which the job or its tenant limits the work. Undefined if it may also run on devices in no pool. */
export function limitingPools({ bound }: PoolRules, { tenant, pools }: WorkScope): readonly string[] | undefined {
  return pools ?? bound.get(tenant);
}

/** Why this pool gets none of the tenant's work; null if it does. */
export function whyClosed(rules: PoolRules, pool: string, tenant: string): string | null {
  if (!rules.admitted.has(pool)) return `the pool ${pool} does not exist`;
  if (!admits(rules, pool, tenant)) return `the pool ${pool} does not admit the tenant ${tenant}`;
  const bound = rules.bound.get(tenant);
  return bound?.includes(pool) === false ? `the tenant ${tenant} is bound to ${poolsText(bound)}, not to ${pool}` : null;
}

/** The devices that may have the work. It continues "no device". */
export function insideText(rules: PoolRules, work: WorkScope): string {
  const pools = limitingPools(rules, work);
  return pools === undefined ? `that the tenant ${work.tenant} may use` : `in ${poolsText(pools)}`;
}

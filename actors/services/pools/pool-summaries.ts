import type { PoolSummary } from '#contract/api/pools.ts';
import { admits, ALL_TENANTS, type PoolRules } from '#contract/pools/pool-rules.ts';
import type { DeviceRow } from '#store/rows.ts';

/** The pools as the API shows them to a key of `tenant`, or with null to an admin. */
export function poolSummaries(rules: PoolRules, devices: readonly DeviceRow[], tenant: string | null): PoolSummary[] {
  const memberships = devices.flatMap((device) =>
    device.state === 'revoked' ? [] : (device.pools ?? []).map((pool) => ({ pool, device })),
  );
  const members = Map.groupBy(memberships, ({ pool }) => pool);
  const isShown = (name: string): boolean => tenant === null || name === tenant || name === ALL_TENANTS;
  return [...rules.admitted].flatMap(([name, tenants]) => {
    if (tenant !== null && !admits(rules, name, tenant)) return [];
    const own = (members.get(name) ?? []).map(({ device }) => device);
    const limits = rules.limits?.get(name);
    return {
      name,
      tenants: tenants.filter(isShown),
      boundTenants: [...rules.bound].flatMap(([one, pools]) => (pools.includes(name) && isShown(one) ? one : [])),
      devices: own.map(({ id }) => id),
      connected: own.filter(({ state }) => state === 'present' || state === 'draining').length,
      trusted: own.filter(({ trusted }) => trusted).length,
      builders: own.filter(({ builder }) => builder).length,
      ...(limits && { limits }),
      ...rules.settings?.get(name),
    };
  });
}

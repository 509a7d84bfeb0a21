import type { TenantSummary } from '#contract/api/tenant-policy.ts';

/** A tenant's quotas, and its share of a full grid. */
export type TenantPolicy = Omit<TenantSummary, 'name' | 'pools'>;

export const DEFAULT_POLICY: TenantPolicy = { weight: 1, maxRunning: null, maxGpus: null };

/** Tenant policies. A tenant without a stored policy has the default. */
export interface TenantMethods {
  setTenantPolicy(tenant: string, policy: TenantPolicy, at: number): Promise<void>;
  /** The policies of all known tenants, by name. */
  tenantPolicies(): Promise<ReadonlyMap<string, TenantPolicy>>;
}

/** A tenant's quotas, and its share of a full grid. */
export interface TenantPolicy {
  /** A tenant with weight 2 gets twice as much as one with weight 1, while both have work waiting. */
  readonly weight: number;
  /** The maximum number of concurrent attempts; null for no limit. */
  readonly maxRunning: number | null;
  /** The maximum number of GPUs in use; null for no limit. */
  readonly maxGpus: number | null;
  /** How long machines keep the data of its jobs after its last use; absent for the default. */
  readonly cacheSeconds?: number;
  /** The end of each of its jobs orders an erasure. */
  readonly eraseAfterJob?: true;
  /** The patterns of hosts that its jobs may ask for; absent if there are none. */
  readonly allowHosts?: readonly string[];
}

export const DEFAULT_POLICY: TenantPolicy = { weight: 1, maxRunning: null, maxGpus: null };

/** Tenant policies. A tenant without a stored policy has the default. */
export interface TenantMethods {
  setTenantPolicy(tenant: string, policy: TenantPolicy, at: number): Promise<void>;
  /** The policies of all known tenants, by name. */
  tenantPolicies(): Promise<ReadonlyMap<string, TenantPolicy>>;
}

import type { TenantSummary } from '#contract/api/tenant-policy.ts';
import type { TenantStorage } from '#contract/data/storage.ts';
import { HostPatterns } from '#contract/jobs/host-pattern.ts';
import type { ListChange } from '#contract/list-change.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { settingsAfter } from '#contract/setting.ts';

import { changedList } from './rules/edits.ts';
import type { JobLimitMethods } from './rules/job-limits.ts';
import { limitedTargets, type StoredTarget } from './notices.ts';

/** A tenant's quotas, and its share of a full grid. */
export type TenantPolicy = Omit<TenantSummary, 'name' | 'pools' | 'notify'> & { readonly notify?: readonly StoredTarget[] };

/** Omitted fields stay, and null restores a default. `pools` restricts the tenant's work to them, unless the list is empty. */
export type TenantChange = {
  readonly [K in keyof Omit<TenantPolicy, 'allowHosts' | 'notify'>]?: TenantPolicy[K] | null | false | undefined;
} & {
  readonly allowHosts?: ListChange | undefined;
  readonly pools?: ListChange | undefined;
  readonly notify?: readonly StoredTarget[] | undefined;
  /** The digests of the targets to remove. With it, `notify` is added to the other targets instead of replacing them. */
  readonly unnotify?: readonly string[] | undefined;
  /** Refuses a tenant that exists. */
  readonly create?: boolean | undefined;
};

export const DEFAULT_POLICY: TenantPolicy = { weight: 1, maxRunning: null, maxGpus: null };

/** @throws GridError BAD_REQUEST, CONFLICT if a list becomes too long */
export function policyAfter(before: TenantPolicy, { unnotify, ...change }: Omit<TenantChange, 'pools' | 'create'>): TenantPolicy {
  const allowHosts = changedList('allowHosts', HostPatterns, before.allowHosts, change.allowHosts);
  const added = change.notify ?? [];
  const isKept = ({ digest }: StoredTarget): boolean => !unnotify?.includes(digest) && added.every((each) => each.digest !== digest);
  const notify = unnotify === undefined ? change.notify : limitedTargets([...(before.notify ?? []).filter(isKept), ...added]);
  return { ...DEFAULT_POLICY, ...settingsAfter(before, { ...change, allowHosts, notify }) };
}

/** `from` and `to` are persons. Unfinished jobs and batches then call models with `keyId`, a key of `to`. */
export type HandOverOrder = Readonly<Record<'tenant' | 'from' | 'to' | 'keyId', string>>;
export type HandOverCounts = Readonly<Record<'jobs' | 'batches' | 'files', number>>;

/** Tenant policies. A tenant without a stored policy has the default. */
export interface TenantMethods extends StorageMethods, JobLimitMethods {
  /** Creates or changes the tenant in one transaction, and returns its policy. @throws GridError BAD_REQUEST, CONFLICT */
  setTenantPolicy(tenant: string, change: TenantChange, at: number): Promise<TenantPolicy>;
  /** The policies of all known tenants, by name. */
  tenantPolicies(): Promise<ReadonlyMap<string, TenantPolicy>>;
  /**
   * Gives a person's jobs, batches, files and rights to objects to another. A session that keeps a home folder stays, because that folder
   * holds its owner's tokens. `openJobs` are all unfinished jobs of the recipient.
   */
  handOver(order: HandOverOrder): Promise<HandOverCounts & { readonly openJobs: readonly string[] }>;
}

/** How long an upload that nothing refers to counts towards the storage quota (its reservation). The sweep keeps it as long. */
export const RESERVED_MS = 2 * 86_400_000;
/** The next measurement of a tenant's storage is due after this time, or after ten times the duration of the last one. */
export const MEASURED_MS = 1_000;

/** The last measurement of a tenant with a quota. */
export interface StorageLevel {
  readonly quotaBytes: number;
  /** Without reserved uploads. */
  readonly storedBytes: number;
  /** Wall clock, ms. */
  readonly measureAt: number;
}

/** A claim leases no shard of a full tenant. */
export function isFull({ storedBytes, quotaBytes }: Omit<StorageLevel, 'measureAt'>): boolean {
  return storedBytes >= quotaBytes;
}

export interface StorageMethods {
  /**
   * Measures and stores the tenant's storage use. Uploads that its rows now refer to lose their reservations, so they count once. While
   * `countStorage` is far behind, it returns the last measurement instead, with `isCounting`.
   */
  measureStorage(tenant: string, at: number, signal?: AbortSignal): Promise<TenantStorage>;
  /** The last measurement of each tenant that has a quota, by its name. */
  storageLevels(): Promise<ReadonlyMap<string, StorageLevel>>;
  /** Reserves room for all objects or, if the last measurement and the other reservations leave too little, for none. A repetition renews. */
  reserveUpload(tenant: string, objects: readonly ObjectRef[], at: number): Promise<boolean>;
  /** Ends all reservations of the tenant, or those of one hash. */
  discardUploads(tenant: string, sha256?: string): Promise<void>;
}

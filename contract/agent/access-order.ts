import { z } from 'zod';

import { TenantName } from '../api/tenant-policy.ts';
import { HostPatterns, uncovered } from '../jobs/host-pattern.ts';
import { type AccessFields, hasAccess, MAX_MOUNTS, MountName } from '../jobs/job-access.ts';
import type { DeviceReason } from '../jobs/why-pending.ts';
import { Bytes, PublicKey } from '../primitives.ts';

/** How an agent offers hosts, shared folders and secrets to jobs, and how the coordinator grants them to an attempt. */

export const MAX_SHARED_FOLDERS = 64;
export const EVERY_TENANT = '*';
export const FolderTenants = z
  .array(z.union([TenantName, z.literal(EVERY_TENANT)]))
  .min(1)
  .max(64);

/** What the machine's owner allows. Only Linux agents report it, and only they are sent an `AccessOrder`. Paths stay on the machine. */
export const AccessOffer = z.object({
  hosts: HostPatterns,
  folders: z.array(z.object({ name: MountName, tenants: FolderTenants })).max(MAX_SHARED_FOLDERS),
  /** The X25519 key for `AccessOrder.credentials`. It is new at every start of the agent. */
  encryptionKey: PublicKey,
});
export type AccessOffer = z.infer<typeof AccessOffer>;

export const AccessOrder = z.strictObject({
  tenant: z.string().max(200),
  hosts: HostPatterns,
  /** The hosts that the admin allows by their exact names. They may have private addresses. */
  namedHosts: HostPatterns,
  mounts: z.array(MountName).max(MAX_MOUNTS),
  /** The JSON of `Credentials`, encrypted for the agent in the context of the job's id, so that no message, log or trace can show them. */
  credentials: Bytes.optional(),
});
export type AccessOrder = z.infer<typeof AccessOrder>;

export const Credentials = z.object({
  secrets: z.array(z.tuple([z.string(), z.string()])),
  /** For the grid's models. The agent adds it to requests; the job never sees it. */
  modelKey: z.string().optional(),
});
export type Credentials = z.infer<typeof Credentials>;

/** What a job needs from a machine. */
export interface AccessNeeds {
  readonly tenant: string;
  readonly hosts: readonly string[];
  readonly mounts: readonly string[];
  readonly hasSecrets: boolean;
}

export function accessNeedsOf(spec: AccessFields, tenant: string): AccessNeeds | undefined {
  if (!hasAccess(spec)) return undefined;
  return { tenant, hosts: spec.network?.allow ?? [], mounts: spec.mounts ?? [], hasSecrets: spec.secrets !== undefined };
}

/** Why a machine may not run such a job; null if it may. The agent applies the same rule to the order that it gets. */
export function accessBlock(
  { tenant, hosts, mounts, hasSecrets }: AccessNeeds,
  offer: Pick<AccessOffer, 'hosts' | 'folders'> | undefined,
  isTrusted: boolean,
): Extract<DeviceReason, 'access' | 'hosts' | 'mount' | 'secrets'> | null {
  if (offer === undefined) return 'access';
  if (uncovered(hosts, offer.hosts).length > 0) return 'hosts';
  const shared = offer.folders.filter(({ tenants }) => tenants.includes(tenant) || tenants.includes(EVERY_TENANT));
  if (!mounts.every((mount) => shared.some(({ name }) => name === mount))) return 'mount';
  return hasSecrets && !isTrusted ? 'secrets' : null;
}

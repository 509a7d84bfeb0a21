import type { Services } from '#actors/services.ts';
import { makeAttemptKey } from '#actors/tenant/attempt-key.ts';
import type { AccessOrder, Credentials } from '#contract/agent/access-order.ts';
import type { Person } from '#contract/api/person.ts';
import { uncovered } from '#contract/jobs/host-pattern.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { encryptFor } from '#runtime/identity/encryption.ts';
import type { Lease } from '#store/claims.ts';
import type { DeviceRow, JobRow } from '#store/rows.ts';

import { createExpiringCache } from './attempts/attempt-spec.ts';

/** Checks a job's hosts against its tenant and its secrets against its owner, at submission and again for each attempt, and grants them to the attempt. */

/** Attempts that start within this time share one read of the policy, the secrets and their device. */
const READ_AGAIN_MS = 1_000;

type TenantServices = Pick<Services<'tenantPolicies' | 'listModelServers' | 'findApiKey'>, 'store' | 'secrets'>;

interface Allowed extends Pick<AccessOrder, 'namedHosts'>, Pick<Credentials, 'secrets'> {}

/** The jobs of a model server have the model's name, and use the secrets of the admin who registered it. */
async function secretUserOf(store: TenantServices['store'], owner: Person, { server }: JobSpec): Promise<Person> {
  const registered = server && (await store.listModelServers()).find(({ order }) => order.model === server.order.model);
  return { ...owner, name: (registered && (await store.findApiKey(registered.keyId)))?.name ?? owner.name };
}

/** @throws GridError FORBIDDEN for a host that the tenant may not reach; and what `SecretVault.read` throws */
export async function checkAccess({ store, secrets: vault }: TenantServices, owner: Person, spec: JobSpec): Promise<Allowed> {
  const { tenant } = owner;
  const { allow = [] } = spec.network ?? {};
  const allowed = allow.length === 0 ? [] : ((await store.tenantPolicies()).get(tenant)?.allowHosts ?? []);
  const refused = uncovered(allow, allowed);
  if (refused.length > 0) {
    throw new GridError('FORBIDDEN', `the jobs of the tenant ${tenant} may not reach ${refused.join(', ')}`, {
      path: 'network.allow',
      fix: `ask an admin to run \`corpgrid tenants set ${tenant} --allow-host '${[...allowed, ...refused].join()}'\``,
    });
  }
  const secrets = spec.secrets === undefined ? [] : await vault.read(await secretUserOf(store, owner, spec), spec.secrets);
  return { namedHosts: allowed.filter((pattern) => !pattern.startsWith('*')), secrets };
}

/** The tenant has lost a host or a secret since the job was submitted, so none of its shards can start. */
export class AccessWithdrawn extends GridError {}

export type AccessGranter = (job: JobRow, lease: Lease) => Promise<AccessOrder>;

/** Returns the function that grants access to one job's attempts. It throws AccessWithdrawn. */
export function createAccessGranter(services: TenantServices & Pick<Services<'findDevice'>, 'store' | 'key'>, clock: Clock): AccessGranter {
  const allowedFor = createExpiringCache<Allowed>(() => clock.now(), READ_AGAIN_MS);
  const deviceOf = createExpiringCache<DeviceRow | null>(() => clock.now(), READ_AGAIN_MS);

  return async ({ id, tenant, spec, submittedBy: name, submittedKey: keyId = '' }, lease) => {
    const { namedHosts, secrets } = await allowedFor(id, () => checkAccess(services, { tenant, name }, spec)).catch((error: unknown) => {
      const isWithdrawn = error instanceof GridError && error.path !== undefined;
      throw isWithdrawn ? new AccessWithdrawn(error.code, error.message, { fix: error.fix ?? '' }) : error;
    });
    const order = { tenant, hosts: spec.network?.allow ?? [], namedHosts, mounts: spec.mounts ?? [] };
    const callsModels = spec.network?.grid === true;
    if (secrets.length === 0 && !callsModels) return order;

    const device = await deviceOf(lease.device, () => services.store.findDevice(lease.device));
    const encryptionKey = device?.capabilities?.access?.encryptionKey;
    // Placement has applied the same rule. Secrets must not depend on that alone.
    if (encryptionKey === undefined || (secrets.length > 0 && device?.trusted !== true)) {
      throw new Error(`the device ${lease.device} may not receive the credentials of this job`);
    }
    const ofDeployment = spec.deployment !== undefined && { outlastsVote: true as const };
    const claims = { job: id, shard: lease.index, fence: lease.fence, tenant, pools: spec.constraints?.pools, keyId, ...ofDeployment };
    const credentials: Credentials = { secrets, ...(callsModels && { modelKey: makeAttemptKey(claims, services.key) }) };
    return { ...order, credentials: new Uint8Array(encryptFor(encryptionKey, JSON.stringify(credentials), id)) };
  };
}

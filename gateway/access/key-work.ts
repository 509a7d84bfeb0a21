import { ASK } from '#actors/ask-deadlines.ts';
import type { KeyWork } from '#contract/api/access.ts';
import { personName } from '#contract/api/person.ts';
import { GridError } from '#runtime/errors.ts';
import { deploymentOwner } from '#store/deployments.ts';

import type { GatewayArgs } from '../context.ts';

const MAX_JOBS = 1_000;

/** @throws GridError NOT_FOUND */
export async function keyWork({ tenants, jobs, services: { store } }: GatewayArgs, id: string): Promise<KeyWork> {
  const keys = await tenants.listKeys(undefined, ASK);
  const key = keys.find((one) => one.id === id);
  if (key === undefined) throw new GridError('NOT_FOUND', `there is no key ${id}`);
  // The keys that this key has issued are revoked with it.
  const ids = new Set<string | undefined>([id]);
  for (const issuer of ids) for (const one of keys) if (one.issuedBy === issuer) ids.add(one.id);
  // An admin also submits for other tenants.
  const scope = key.role === 'admin' ? null : key.tenant;
  const deployments = (await store.listDeployments(scope)).filter((row) => deploymentOwner(row) === personName(key.name));
  const schedules = (await store.listSchedules({ tenant: null })).filter((row) => ids.has(row.key.id));
  const servers = (await store.listModelServers()).flatMap(({ keyId, order }) => (ids.has(keyId) ? order.model : []));
  const open = await jobs.list(scope, MAX_JOBS + 1, { by: key.name, areOpen: true });
  return {
    jobs: open.slice(0, MAX_JOBS),
    ...(open.length > MAX_JOBS && { hasMoreJobs: true }),
    ...(servers.length > 0 && { servers }),
    deployments: deployments.map(({ tenant, name }) => ({ tenant, name })),
    schedules: schedules.map(({ tenant, name }) => ({ tenant, name })),
    tokens: (await tenants.listTokens(undefined, ASK)).filter(({ issuedBy }) => ids.has(issuedBy)),
  };
}

import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { type PreviousOwner, previousOwner } from '#contract/api/person.ts';
import { isBucketSecret, parseBucketSecret } from '#contract/data/bucket-secret.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

export function tenantOf(by: Principal, named: string | undefined): string {
  if (named === undefined || named === by.tenant || by.role === 'admin') return named ?? by.tenant;
  throw new GridError('FORBIDDEN', `the key belongs to ${by.tenant}, not to ${named}`, {
    path: 'tenant',
    fix: 'omit tenant, or use an admin key',
  });
}

/** As `tenantOf`, but also checks that the tenant exists, as a request that creates something must. */
export async function existingTenantOf(store: GatewayArgs['services']['store'], by: Principal, named: string | undefined): Promise<string> {
  const tenant = tenantOf(by, named);
  if (tenant === by.tenant || (await store.tenantPolicies()).has(tenant)) return tenant;
  throw new GridError('NOT_FOUND', `there is no tenant ${tenant}`, { path: 'tenant', fix: '`corpgrid tenants` lists them' });
}

/** The secrets of a tenant, for the roles that can submit its jobs. */
export function secretRoutes(serve: Serve, { services: { secrets, store }, host }: GatewayArgs): void {
  async function ownerBefore(by: Principal, tenant: string, name: string): Promise<PreviousOwner> {
    return previousOwner(by, (await store.listSecrets(tenant)).find((secret) => secret.name === name)?.updatedBy);
  }

  serve('GET /api/secrets', ({ query: { tenant }, by, scope }) => secrets.list(tenant === undefined ? scope : tenantOf(by, tenant)));

  serve('PUT /api/secrets/:name', async ({ params: { name }, body: { value, tenant: named }, by }) => {
    const tenant = await existingTenantOf(store, by, named);
    const parsed = isBucketSecret(name) && parseBucketSecret(value);
    if (typeof parsed === 'string') throw new GridError('BAD_REQUEST', `value: ${parsed}`, { path: 'value' });
    const owner = await ownerBefore(by, tenant, name);
    return { ...(await secrets.set({ tenant, name, updatedAt: host.clock.wall(), updatedBy: by.name }, value)), ...owner };
  });

  serve('DELETE /api/secrets/:name', async ({ params: { name }, query, by }) => {
    const tenant = tenantOf(by, query.tenant);
    const owner = await ownerBefore(by, tenant, name);
    if (await store.deleteSecret(tenant, name)) return { tenant, name, ...owner };
    throw new GridError('NOT_FOUND', `the tenant ${tenant} has no secret ${name}`, { fix: '`corpgrid secrets` lists them' });
  });
}

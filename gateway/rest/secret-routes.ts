import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { mayChange } from '#contract/api/owner-check.ts';
import { personName } from '#contract/api/person.ts';
import { isBucketSecret, parseBucketSecret } from '#contract/data/bucket-secret.ts';
import { GridError } from '#runtime/errors.ts';
import { nameInUse } from '#store/rules/edits.ts';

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
  serve('GET /api/secrets', ({ query: { tenant }, by, scope }) => secrets.list(tenant === undefined ? scope : tenantOf(by, tenant)));

  serve('PUT /api/secrets/:name', async ({ params: { name }, body, by }) => {
    const tenant = await existingTenantOf(store, by, body.tenant);
    const parsed = isBucketSecret(name) && parseBucketSecret(body.value);
    if (typeof parsed === 'string') throw new GridError('BAD_REQUEST', `value: ${parsed}`, { path: 'value' });
    const person = personName(body.owner ?? by.name);
    requireOwner(by, person, `the secret ${name}`);
    const isOpen = (await store.tenantPolicies()).get(tenant)?.shareWork === true;
    if (body.shared === false && isOpen)
      throw new GridError('CONFLICT', `the tenant ${tenant} shares its work, so its submitters can use all its secrets`, {
        fix: `share the secret, or ask an admin to run \`corpgrid tenants set ${tenant} --share-work off\``,
      });
    return secrets.set({ tenant, name, owner: person, updatedAt: host.clock.wall(), updatedBy: by.name }, body.value, (all) => {
      const own = all.find((row) => row.name === name && row.owner === person);
      const common = all.find((row) => row.name === name && row.shared);
      // A secret that an admin sets for another tenant is meant for its members.
      const isForAll = body.owner === undefined && (tenant !== by.tenant || common !== undefined);
      const shared = body.shared ?? (isOpen || (own?.shared ?? isForAll));
      if (body.create && (own ?? (shared && common))) throw nameInUse(`secret ${name}`);
      // A name has one shared secret, which keeps its owner. One for a bucket overrides the shared `s3:*`.
      const overridden = shared ? (common ?? all.find((row) => parsed && row.name === 's3:*' && row.shared)) : undefined;
      if (overridden !== undefined && !mayChange(by, overridden.owner))
        throw new GridError('FORBIDDEN', `the shared secret ${overridden.name} belongs to ${overridden.owner}`, {
          fix: 'ask its owner or an admin to set it for everyone, or set one for your own jobs with --no-shared',
        });
      return { owner: shared ? common?.owner : undefined, shared };
    });
  });

  serve('DELETE /api/secrets/:name', async ({ params: { name }, query, by }) => {
    const tenant = tenantOf(by, query.tenant);
    const named = (await store.listSecrets(tenant)).filter((row) => row.name === name);
    const candidates =
      query.owner === undefined ? await secrets.usableBy({ tenant, name: by.name }) : named.filter(({ owner }) => owner === query.owner);
    const secret = candidates.find((row) => row.name === name);
    if (secret !== undefined) {
      requireOwner(by, secret.owner, `the secret ${name}`);
      await store.changeSecrets(tenant, (stored) => stored.filter((row) => row.name !== name || row.owner !== secret.owner));
      return { tenant, name };
    }
    const fix = named.length === 0 ? '`corpgrid secrets` lists them' : 'an admin deletes the secret of another person with --owner NAME';
    throw new GridError('NOT_FOUND', `${query.owner ?? personName(by.name)} has no secret ${name} in the tenant ${tenant}`, { fix });
  });
}

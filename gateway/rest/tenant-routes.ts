import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { storeTargets } from '#actors/services/notices/targets.ts';
import { requirePools } from '#actors/services/pools/require-pools.ts';
import { measureStorage } from '#actors/services/storage/admit-bytes.ts';
import { shownTargets } from '#contract/api/notices.ts';
import { PolicyChange, TenantName, type TenantSummary } from '#contract/api/tenant-policy.ts';
import type { TenantStorage } from '#contract/data/storage.ts';
import { GridError } from '#runtime/errors.ts';
import { poolsField } from '#store/pools.ts';
import { DEFAULT_POLICY, policyAfter, type TenantPolicy } from '#store/tenant-policy.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, reportScope, requireAdmin } from '../http/requests.ts';
import { OfTenant, tenantOf } from './secret-routes.ts';

export const ByName = z.object({ name: TenantName });

function summaryOf(name: string, policy: TenantPolicy, pools: readonly string[] | undefined): TenantSummary {
  return { name, ...policy, ...(policy.notify && { notify: shownTargets(policy.notify) }), ...poolsField(pools) };
}

/** Quotas, weights, allowed hosts and pools of tenants, for administrators; and what tenants store. */
export function tenantRoutes(app: FastifyInstance, { tenants, services, placement, pools, host }: GatewayArgs): void {
  app.get('/api/tenants', async (request): Promise<TenantSummary[]> => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const [policies, { bound }] = await Promise.all([services.store.tenantPolicies(), services.store.poolRules()]);
    return Array.from(policies, ([name, policy]) => summaryOf(name, policy, bound.get(name)));
  });

  app.put('/api/tenants/:name', async (request): Promise<TenantSummary> => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { name } = parse(ByName, request.params);
    const change = parse(PolicyChange, request.body ?? {});
    const bound = (await services.store.poolRules()).bound.get(name);
    await requirePools(services.store, change.pools, bound);
    const before = (await services.store.tenantPolicies()).get(name) ?? DEFAULT_POLICY;
    const { pools: _pools, allowHosts = before.allowHosts ?? [], ...settings } = change;
    const notify = change.notify && (await storeTargets(services, name, change.notify, host.clock.wall(), allowHosts));
    const policy = policyAfter(before, { ...settings, notify, allowHosts: [...new Set(allowHosts)] });
    await services.store.setTenantPolicy(name, policy, host.clock.wall());
    if (typeof change.storageBytes === 'number') await measureStorage(services, name, host.clock.wall());
    placement.policiesChanged();
    if (change.pools !== undefined) await pools.bind(name, change.pools);
    return summaryOf(name, policy, change.pools ?? bound);
  });

  /** One tenant after the other, because each measurement scans its rows. */
  async function storageOf(named: string | undefined): Promise<TenantStorage[]> {
    const names = [...(await services.store.tenantPolicies()).keys()].filter((name) => name === (named ?? name));
    if (names.length === 0) throw new GridError('NOT_FOUND', `there is no tenant ${named}`, { path: 'tenant' });
    const list = [];
    for (const name of names) list.push(await measureStorage(services, name, host.clock.wall()));
    return list;
  }

  app.get('/api/storage', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { tenant } = parse(OfTenant, request.query);
    return storageOf(reportScope(by) ?? tenant);
  });

  app.delete('/api/storage/uploads', async (request) => {
    const tenant = tenantOf(await authenticate(tenants, bearerOf(request)), parse(OfTenant, request.query).tenant);
    await services.store.discardUploads(tenant);
    return (await storageOf(tenant))[0];
  });
}

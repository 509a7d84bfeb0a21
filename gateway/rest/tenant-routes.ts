import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { requirePools } from '#actors/services/pools/require-pools.ts';
import { PolicyChange, TenantName, type TenantSummary } from '#contract/api/tenant-policy.ts';
import { poolsField } from '#store/pools.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin } from '../http/requests.ts';

export const ByName = z.object({ name: TenantName });

/** Quotas, weights, allowed hosts and pools of tenants: administrators only. */
export function tenantRoutes(app: FastifyInstance, { tenants, services, placement, pools, host }: GatewayArgs): void {
  app.get('/api/tenants', async (request): Promise<TenantSummary[]> => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const [policies, { bound }] = await Promise.all([services.store.tenantPolicies(), services.store.poolRules()]);
    return Array.from(policies, ([name, policy]) => ({ name, ...policy, ...poolsField(bound.get(name)) }));
  });

  app.put('/api/tenants/:name', async (request): Promise<TenantSummary> => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { name } = parse(ByName, request.params);
    const change = parse(PolicyChange, request.body ?? {});
    const bound = (await services.store.poolRules()).bound.get(name);
    await requirePools(services.store, change.pools, bound);
    const before = (await services.store.tenantPolicies()).get(name) ?? DEFAULT_POLICY;
    const { allowHosts = before.allowHosts ?? [] } = change;
    const { cacheSeconds = before.cacheSeconds ?? null, eraseAfterJob = before.eraseAfterJob ?? false } = change;
    const policy = {
      weight: change.weight ?? before.weight,
      maxRunning: change.maxRunning === undefined ? before.maxRunning : change.maxRunning,
      maxGpus: change.maxGpus === undefined ? before.maxGpus : change.maxGpus,
      ...(cacheSeconds !== null && { cacheSeconds }),
      ...(eraseAfterJob && { eraseAfterJob }),
      ...(allowHosts.length > 0 && { allowHosts: [...new Set(allowHosts)] }),
    };
    await services.store.setTenantPolicy(name, policy, host.clock.wall());
    placement.policiesChanged();
    if (change.pools !== undefined) await pools.bind(name, change.pools);
    return { name, ...policy, ...poolsField(change.pools ?? bound) };
  });
}

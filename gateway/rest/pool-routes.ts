import { listAfter } from '#contract/list-change.ts';
import { ALL_TENANTS } from '#contract/pools/pool-rules.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { autoscalerRoutes } from './autoscaler-routes.ts';

/** Device pools. Only admins change them. */
export function poolRoutes(serve: Serve, args: GatewayArgs): void {
  const { pools, demand, services } = args;

  /** Those that the pool already admits may stay. @throws GridError NOT_FOUND */
  async function requireTenants(pool: string, tenants: readonly string[] = []): Promise<void> {
    const { store } = services;
    const [known, { admitted }] = await Promise.all([store.tenantPolicies(), store.poolRules()]);
    const missing = tenants.find((tenant) => tenant !== ALL_TENANTS && !known.has(tenant) && !admitted.get(pool)?.includes(tenant));
    if (missing === undefined) return;
    const fix = `\`corpgrid tenants\` lists them, and \`corpgrid tenants set ${missing} --create\` creates it`;
    throw new GridError('NOT_FOUND', `there is no tenant ${missing}`, { path: 'tenants', fix });
  }

  autoscalerRoutes(serve, args);
  serve('GET /api/pools', async ({ scope }) => {
    const list = await pools.list(scope);
    // The demand is omitted while placement does not reply.
    return demand.annotate(list, scope).catch(() => list);
  });
  serve('POST /api/pools', ({ body: wanted }) =>
    requireTenants(wanted.name, wanted.tenants).then(() => pools.create(wanted.name, wanted.tenants, wanted.restore)),
  );
  serve('PUT /api/pools/:name', ({ params, body }) =>
    requireTenants(params.name, listAfter([], body.tenants)).then(() => pools.change(params.name, body)),
  );
  serve('DELETE /api/pools/:name', ({ params }) => pools.delete(params.name));
  serve('POST /api/pools/:name/add', ({ params, body }) => pools.add(params.name, body.devices));

  serve('POST /api/pools/:name/remove', async ({ params: { name }, body }) => {
    return (await pools.remove(name, body.devices)) ?? { name, deleted: true };
  });
}

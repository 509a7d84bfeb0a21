import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { autoscalerRoutes } from './autoscaler-routes.ts';

/** Device pools. Only admins change them. */
export function poolRoutes(serve: Serve, args: GatewayArgs): void {
  const { pools, demand } = args;
  autoscalerRoutes(serve, args);
  serve('GET /api/pools', async ({ scope }) => {
    const list = await pools.list(scope);
    // The demand is omitted while placement does not reply.
    return demand.annotate(list, scope).catch(() => list);
  });
  serve('POST /api/pools', ({ body: wanted }) => pools.create(wanted.name, wanted.tenants, wanted.restore));
  serve('PUT /api/pools/:name', ({ params, body }) => pools.change(params.name, body));
  serve('DELETE /api/pools/:name', ({ params }) => pools.delete(params.name));
  serve('POST /api/pools/:name/add', ({ params, body }) => pools.add(params.name, body.devices));

  serve('POST /api/pools/:name/remove', async ({ params: { name }, body }) => {
    return (await pools.remove(name, body.devices)) ?? { name, deleted: true };
  });
}

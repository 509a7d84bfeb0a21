import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { NewPool, PoolChange, PoolDevices } from '#contract/api/pools.ts';
import { PoolName } from '#contract/pools/pool-names.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin, tenantScope } from '../http/requests.ts';

export const ByName = z.object({ name: PoolName });

/** Device pools. Only admins change them. */
export function poolRoutes(app: FastifyInstance, { tenants, pools }: GatewayArgs): void {
  app.get('/api/pools', async (request) => pools.list(tenantScope(await authenticate(tenants, bearerOf(request)))));

  app.post('/api/pools', async (request, reply) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const wanted = parse(NewPool, request.body ?? {});
    return reply.code(201).send(await pools.create(wanted.name, wanted.tenants, wanted.restore));
  });

  app.put('/api/pools/:name', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return pools.change(parse(ByName, request.params).name, parse(PoolChange, request.body ?? {}));
  });

  app.delete('/api/pools/:name', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return pools.delete(parse(ByName, request.params).name);
  });

  app.post('/api/pools/:name/add', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return pools.add(parse(ByName, request.params).name, parse(PoolDevices, request.body ?? {}).devices);
  });

  app.post('/api/pools/:name/remove', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { name } = parse(ByName, request.params);
    return (await pools.remove(name, parse(PoolDevices, request.body ?? {}).devices)) ?? { name, deleted: true };
  });
}

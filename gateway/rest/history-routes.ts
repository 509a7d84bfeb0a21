import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { readAvailability } from '#actors/history/availability.ts';
import { readHistory } from '#actors/history/read-history.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin, tenantScope } from '../http/requests.ts';
import { ById } from './device-routes.ts';

export const HistoryQuery = z.strictObject({ span: z.enum(['hour', 'day', 'month']).default('hour') });

export function historyRoutes(app: FastifyInstance, { tenants, deviceService, services: { store }, host }: GatewayArgs): void {
  app.get('/api/history', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return readHistory(store, parse(HistoryQuery, request.query).span, tenantScope(by), host.clock.wall());
  });

  app.get('/api/devices/:id/availability', async (request) => {
    // Admins only, because the availability shows when the machine's user was present.
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return readAvailability(store, await deviceService.find(parse(ById, request.params).id), host.clock.wall());
  });
}

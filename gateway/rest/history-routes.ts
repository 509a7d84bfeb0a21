import { readAvailability } from '#actors/history/availability.ts';
import { readHistory } from '#actors/history/read-history.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

export function historyRoutes(serve: Serve, { deviceService, services: { store }, host }: GatewayArgs): void {
  serve('GET /api/history', ({ query, scope }) => readHistory(store, query.span, scope, host.clock.wall()));

  serve('GET /api/devices/:id/availability', async ({ params }) => {
    return readAvailability(store, await deviceService.find(params.id), host.clock.wall());
  });
}

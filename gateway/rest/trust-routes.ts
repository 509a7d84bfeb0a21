import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { readTrustReport } from '#actors/quorum/trust-report.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

export function trustRoutes(serve: Serve, { services, models, host }: GatewayArgs): void {
  serve('GET /api/trust', async ({ by, scope }) => {
    const served = (await models.names(undefined, SLOW_ASK)).map(({ model }) => model);
    return readTrustReport(services.store, { tenant: scope, models: by.models }, served, host.clock.wall());
  });
}

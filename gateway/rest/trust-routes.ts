import type { FastifyInstance } from 'fastify';

import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { readTrustReport } from '#actors/quorum/trust-report.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, tenantScope } from '../http/requests.ts';

export function trustRoutes(app: FastifyInstance, { tenants, services, models, host }: GatewayArgs): void {
  app.get('/api/trust', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const served = (await models.names(undefined, SLOW_ASK)).map(({ model }) => model);
    return readTrustReport(services.store, { tenant: tenantScope(by), models: by.models }, served, host.clock.wall());
  });
}

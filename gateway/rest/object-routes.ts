import type { FastifyInstance } from 'fastify';

import { wantObject } from '#actors/retention/want-object.ts';
import { SweepOrder } from '#contract/api/sweep-report.ts';
import { ObjectRef } from '#contract/primitives.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin } from '../http/requests.ts';

const UPLOAD_TTL_SECONDS = 3_600;
/** A first sweep of a large store looks at every object. */
const SWEEP = { timeoutMs: 3_600_000 };

/** Bytes that submissions name, and the end of those that nobody wants. */
export function objectRoutes(app: FastifyInstance, { tenants, services, host, retention }: GatewayArgs): void {
  app.post('/api/objects', async (request) => {
    await authenticate(tenants, bearerOf(request));
    const ref = parse(ObjectRef, request.body);
    const stored = await wantObject(services, ref, host.clock.wall());
    // One of another size is damaged, or the question is wrong; the store finds out by the bytes that come.
    if (stored?.size === ref.size) return { state: 'present' };
    return { state: 'missing', put: await services.objects.presignPut(ref, UPLOAD_TTL_SECONDS) };
  });

  app.post('/api/objects/sweep', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return retention.sweep(parse(SweepOrder, request.body ?? {}), SWEEP);
  });
}

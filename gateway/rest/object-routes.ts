import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { claimObjects } from '#actors/ownership/claim-objects.ts';
import { verifyObjects } from '#actors/retention/verify-objects.ts';
import { SweepOrder } from '#contract/api/sweep-report.ts';
import { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin, whenClosed } from '../http/requests.ts';

const UPLOAD_TTL_SECONDS = 3_600;
/** A first sweep of a large store looks at every object. */
const SWEEP = { timeoutMs: 3_600_000 };
export const VerifyOrder = z.strictObject({ quarantine: z.boolean().default(false) });

/** Uploads of objects, their verification, and the sweep of those that nothing refers to. */
export function objectRoutes(app: FastifyInstance, { tenants, services, host, retention }: GatewayArgs): void {
  app.post('/api/objects', async (request) => {
    const { tenant } = await authenticate(tenants, bearerOf(request));
    const ref = parse(ObjectRef, request.body);
    const stored = (await claimObjects(services, { tenant }, [ref], host.clock.wall())).get(ref.sha256);
    // With another size, the stored copy is damaged or the request is wrong. The uploaded bytes decide.
    if (stored?.size === ref.size) return { state: 'present' };
    return { state: 'missing', put: await services.objects.presignPut(ref, UPLOAD_TTL_SECONDS, tenant) };
  });

  app.post('/api/objects/verify', async (request, reply) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { quarantine } = parse(VerifyOrder, request.body ?? {});
    const closed = new AbortController();
    whenClosed(reply.raw, () => closed.abort(new GridError('UNREACHABLE', 'the client closed the connection')));
    return verifyObjects(services, { quarantine, signal: closed.signal });
  });

  app.post('/api/objects/sweep', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return retention.sweep(parse(SweepOrder, request.body ?? {}), SWEEP);
  });
}

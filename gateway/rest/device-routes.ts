import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { defaultSystem } from '#actors/job/local-agent-work.ts';
import { requireObjects } from '#actors/services/ownership/claim-objects.ts';
import { MAX_GRACE_SECONDS } from '#contract/agent/agent-link.ts';
import { CONNECT_SECONDS, MAX_AGENT_PACKAGE_BYTES } from '#contract/agent/agent-update.ts';
import { DeviceChange } from '#contract/api/pools.ts';
import { DeviceId, Sha256 } from '#contract/primitives.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin, tenantScope } from '../http/requests.ts';

export const ById = z.object({ id: DeviceId });
export const DrainOrder = z.strictObject({ graceSeconds: z.number().int().min(0).max(MAX_GRACE_SECONDS).optional() });
export const UpdateOrder = z.strictObject({
  package: z.strictObject({ sha256: Sha256, size: z.number().int().min(1).max(MAX_AGENT_PACKAGE_BYTES) }),
  graceSeconds: z.number().int().min(0).max(MAX_GRACE_SECONDS).optional(),
  connectSeconds: z.number().int().min(1).max(CONNECT_SECONDS.max).default(CONNECT_SECONDS.default),
});
const PACKAGE_URL_SECONDS = 3_600;
export const OfApp = z.strictObject({ app: Sha256 });

export function deviceRoutes(app: FastifyInstance, { tenants, deviceService, pools, services, host, randomId }: GatewayArgs): void {
  app.get('/api/devices', async (request) => {
    await authenticate(tenants, bearerOf(request));
    const [devices, system] = await Promise.all([deviceService.list(), defaultSystem(services)]);
    return system === undefined ? devices : devices.map((device) => ({ ...device, defaultSystem: system }));
  });

  app.get('/api/devices/:id', async (request) => {
    await authenticate(tenants, bearerOf(request));
    return deviceService.find(parse(ById, request.params).id);
  });

  app.put('/api/devices/:id', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { id } = parse(ById, request.params);
    await pools.changeDevice(id, parse(DeviceChange, request.body ?? {}));
    return deviceService.find(id);
  });

  app.get('/api/devices/:id/activity', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return deviceService.activity(parse(ById, request.params).id, tenantScope(by));
  });

  // Like its availability, the load of a desktop shows when its user works.
  app.get('/api/devices/:id/resources', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return deviceService.resources(parse(ById, request.params).id, null);
  });

  app.get('/api/cluster', async (request) => {
    await authenticate(tenants, bearerOf(request));
    return deviceService.cluster();
  });

  app.post('/api/devices/:id/drain', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { graceSeconds } = parse(DrainOrder, request.body ?? {});
    return deviceService.drain(parse(ById, request.params).id, true, graceSeconds);
  });

  app.post('/api/devices/:id/undrain', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return deviceService.drain(parse(ById, request.params).id, false);
  });

  /** The coordinator only relays the package; the machine checks its signature. */
  app.post('/api/devices/:id/update', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    const { id } = parse(ById, request.params);
    const { package: ref, ...order } = parse(UpdateOrder, request.body);
    await requireObjects(services, { tenant: by.tenant }, [{ path: 'package', ref }], host.clock.wall());
    const get = await services.objects.presignGet(ref, PACKAGE_URL_SECONDS);
    return reply.code(202).send(await deviceService.update(id, { ...order, id: randomId(), package: { ...ref, get } }));
  });

  app.get('/api/devices/:id/trust', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const trust = await deviceService.trust(parse(ById, request.params).id);
    if (by.role === 'admin') return trust;
    // A submitter sees only its tenant's modules, and no job ids.
    const owned = await services.store.ownedObjects(
      by.tenant,
      [...trust.apps, ...trust.pauses].map(({ app }) => app),
    );
    return {
      ...trust,
      apps: trust.apps.filter(({ app }) => owned.has(app)),
      pauses: trust.pauses.filter(({ app, job }) => job === null && owned.has(app)),
    };
  });

  app.post('/api/devices/:id/pardon', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return deviceService.pardon(parse(ById, request.params).id, parse(OfApp, request.body).app);
  });

  app.post('/api/devices/:id/revoke', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return deviceService.revoke(parse(ById, request.params).id);
  });
}

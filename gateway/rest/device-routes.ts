import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { readAvailability } from '#actors/history/availability.ts';
import { readHistory } from '#actors/history/read-history.ts';
import { defaultSystem } from '#actors/job/local-agent-work.ts';
import { readTrustReport } from '#actors/quorum/trust-report.ts';
import { requireObjects } from '#actors/services/ownership/claim-objects.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

export function deviceRoutes(serve: Serve, { deviceService, pools, services, host, randomId, models, placement }: GatewayArgs): void {
  serve('GET /api/devices', async ({ scope }) => {
    const [listed, system] = await Promise.all([deviceService.list(), defaultSystem(services)]);
    const devices = await deviceService.withFaults(listed, scope);
    return system === undefined ? devices : devices.map((device) => ({ ...device, defaultSystem: system }));
  });

  serve('GET /api/devices/:id', async ({ params, scope }) => {
    const device = await deviceService.find(params.id);
    return (await deviceService.withFaults([device], scope))[0] ?? device;
  });

  serve('PUT /api/devices/:id', async ({ params: { id }, body }) => {
    await pools.changeDevice(id, body);
    if (body.builder !== undefined) placement.policiesChanged();
    return deviceService.find(id);
  });

  serve('GET /api/devices/:id/activity', ({ params, scope }) => deviceService.activity(params.id, scope));
  serve('GET /api/devices/:id/resources', ({ params }) => deviceService.resources(params.id, null));
  serve('GET /api/cluster', () => deviceService.cluster());
  serve('POST /api/devices/:id/drain', ({ params, body: { graceSeconds } }) => deviceService.drain(params.id, true, graceSeconds));
  serve('POST /api/devices/:id/undrain', ({ params }) => deviceService.drain(params.id, false));

  /** The coordinator only relays the package; the machine checks its signature. */
  serve('POST /api/devices/:id/update', async ({ params: { id }, body: { whenConnected = false, ...request }, by }) => {
    await requireObjects(services, { tenant: by.tenant }, [{ path: 'package', ref: request.package }], host.clock.wall());
    return deviceService.update(id, { ...request, id: randomId() }, whenConnected);
  });

  serve('GET /api/devices/:id/trust', async ({ params, by }) => {
    const trust = await deviceService.trust(params.id);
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

  serve('POST /api/devices/:id/pardon', ({ params, body }) => deviceService.pardon(params.id, body.app));
  serve('POST /api/devices/:id/revoke', ({ params }) => deviceService.revoke(params.id));

  serve('GET /api/trust', async ({ by, scope }) => {
    const served = (await models.names(undefined, SLOW_ASK)).map(({ model }) => model);
    return readTrustReport(services.store, { tenant: scope, models: by.models }, served, host.clock.wall());
  });

  serve('GET /api/history', ({ query, scope }) => readHistory(services.store, query.span, scope, host.clock.wall()));

  serve('GET /api/devices/:id/availability', async ({ params }) => {
    return readAvailability(services.store, await deviceService.find(params.id), host.clock.wall());
  });
}

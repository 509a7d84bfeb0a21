import { createEnvironmentService } from '#actors/services/environments/environment-service.ts';
import type { Builder } from '#contract/api/environments.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

/** The cache of environments, and the devices that build them. */
export function environmentRoutes(serve: Serve, args: GatewayArgs): void {
  const { services, jobs, pools, placement, host, randomId, jobOwners } = args;
  const { store } = services;
  const environments = createEnvironmentService(services, jobs, host.clock);

  async function builders(): Promise<Builder[]> {
    const devices = (await store.listDevices()).filter(({ builder, state }) => builder === true && state !== 'revoked');
    return devices.map(({ id, name, state, capabilities }) => ({ id, name, state, arch: capabilities?.arch ?? null }));
  }

  async function setBuilder(id: string, builder: boolean): Promise<Builder[]> {
    await pools.changeDevice(id, { builder });
    placement.policiesChanged();
    return builders();
  }

  serve('GET /api/environments', ({ scope }) => environments.list(scope));
  serve('POST /api/environments', ({ body, by }) => jobs.environment(body, randomId(), by));
  serve('GET /api/environments/:id', ({ params, scope }) => environments.find(params.id, scope));
  serve('GET /api/environments/:id/lock', ({ params, scope }) => environments.lock(params.id, scope));
  serve('GET /api/jobs/:id/lock', ({ params, scope }) => environments.lockOfJob(params.id, scope));

  serve('DELETE /api/environments/:id', async ({ params: { id }, scope, by }) => {
    const { state, build } = await environments.find(id, scope);
    if (state === 'building') await jobOwners.require(by, build, 'change');
    await environments.remove(id, scope);
    return { id, deleted: true };
  });

  serve('GET /api/builders', () => builders());
  serve('PUT /api/builders/:id', ({ params }) => setBuilder(params.id, true));
  serve('DELETE /api/builders/:id', ({ params }) => setBuilder(params.id, false));
}

import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { createEnvironmentService } from '#actors/services/environments/environment-service.ts';
import { type Builder, WantedEnvironment } from '#contract/api/environments.ts';
import { Sha256 } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin, tenantScope } from '../http/requests.ts';
import { ById as ByDevice } from './device-routes.ts';
import { ById as ByJob } from './job-routes.ts';

export const ById = z.object({ id: Sha256 });

/** The cache of environments, and the devices that build them. */
export function environmentRoutes(
  app: FastifyInstance,
  { tenants, services, jobs, deviceService, placement, host, randomId }: GatewayArgs,
): void {
  const { store } = services;
  const environments = createEnvironmentService(services, jobs, host.clock);

  async function builders(): Promise<Builder[]> {
    const devices = (await store.listDevices()).filter(({ builder, state }) => builder === true && state !== 'revoked');
    return devices.map(({ id, name, state, capabilities }) => ({ id, name, state, arch: capabilities?.arch ?? null }));
  }

  async function setBuilder(id: string, isBuilder: boolean): Promise<Builder[]> {
    const { state, os } = await deviceService.find(id);
    if (isBuilder && (state === 'revoked' || (os ?? 'linux') !== 'linux')) {
      const problem = state === 'revoked' ? 'is revoked' : `runs ${os}`;
      throw new GridError('CONFLICT', `${id} ${problem}, so it cannot build environments`, { fix: 'choose an enrolled Linux device' });
    }
    await store.setBuilder(id, isBuilder);
    placement.policiesChanged();
    return builders();
  }

  app.get('/api/environments', async (request) => environments.list(tenantScope(await authenticate(tenants, bearerOf(request)))));

  app.post('/api/environments', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return jobs.environment(parse(WantedEnvironment, request.body, 'BAD_SPEC'), randomId(), by);
  });

  app.get('/api/environments/:id', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return environments.find(parse(ById, request.params).id, tenantScope(by));
  });

  app.get('/api/environments/:id/lock', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return environments.lock(parse(ById, request.params).id, tenantScope(by));
  });

  app.get('/api/jobs/:id/lock', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return environments.lockOfJob(parse(ByJob, request.params).id, tenantScope(by));
  });

  app.delete('/api/environments/:id', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id } = parse(ById, request.params);
    await environments.remove(id, tenantScope(by));
    return { id, deleted: true };
  });

  app.get('/api/builders', async (request) => {
    await authenticate(tenants, bearerOf(request));
    return builders();
  });

  app.put('/api/builders/:id', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return setBuilder(parse(ByDevice, request.params).id, true);
  });

  app.delete('/api/builders/:id', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return setBuilder(parse(ByDevice, request.params).id, false);
  });
}

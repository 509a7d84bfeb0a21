import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { checkLoadSettings } from '#actors/model-pool/configure-model.ts';
import { previewOf } from '#actors/model-pool/model-fit.ts';
import { PreviewModel } from '#contract/inference/model-fit.ts';
import { AddModel, JoinModel, PullModel } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin } from '../http/requests.ts';
import { ByName, unknownModel } from './model-routes.ts';

export const ByPull = z.object({ id: z.string().max(100) });

/** Long, because an uploaded file is read once before it is registered. */
const CHECK = { timeoutMs: 600_000 };
/** Longer than the preview's own timeout. */
const PREVIEW = { timeoutMs: 60_000 };

/** Adds models to the grid's store, and removes them. Only for administrators. */
export function storedModelRoutes(app: FastifyInstance, { tenants, models, modelDownloads }: GatewayArgs): void {
  app.post('/api/models', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    const { name, sha256, size } = await modelDownloads.add({ ...parse(AddModel, request.body), tenant: by.tenant }, CHECK);
    return reply.code(201).send({ name, sha256, size });
  });

  app.post('/api/models/parts', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    requireAdmin(by);
    return reply.code(202).send(await modelDownloads.join({ ...parse(JoinModel, request.body), tenant: by.tenant }, SLOW_ASK));
  });

  app.post('/api/models/pull', async (request, reply) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return reply.code(202).send(await modelDownloads.pull(parse(PullModel, request.body), SLOW_ASK));
  });

  app.post('/api/models/preview', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const wanted = parse(PreviewModel, request.body);
    const remote = await modelDownloads.inspect(wanted, PREVIEW);
    checkLoadSettings(remote.name, remote, { contextSize: wanted.contextSize });
    return previewOf(remote, wanted.contextSize, await models.machines(undefined, SLOW_ASK));
  });

  app.get('/api/models/pulls', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    return modelDownloads.pulls(undefined, SLOW_ASK);
  });

  app.get('/api/models/pulls/:id', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { id } = parse(ByPull, request.params);
    const found = (await modelDownloads.pulls(undefined, SLOW_ASK)).find((p) => p.id === id);
    if (found === undefined) throw new GridError('NOT_FOUND', `there is no pull ${id}`);
    return found;
  });

  app.post('/api/models/pulls/:id/cancel', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { id } = parse(ByPull, request.params);
    const pull = await modelDownloads.cancel(id, SLOW_ASK);
    if (pull === null) throw new GridError('NOT_FOUND', `there is no pull ${id}`);
    return pull;
  });

  app.delete('/api/models/:name', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { name } = parse(ByName, request.params);
    const removed = await modelDownloads.remove(name, SLOW_ASK);
    const left = (await models.list(undefined, SLOW_ASK)).find(({ model }) => model.name === name);
    const offeredBy = left?.replicas.map(({ device }) => device) ?? [];
    if (removed) return { name, removed, offeredBy };
    if (left === undefined) throw unknownModel(name);
    throw new GridError(
      'NOT_FOUND',
      `the grid keeps no copy of ${name}: agents offer it themselves (${offeredBy.join(', ') || 'none now'})`,
      {
        path: 'name',
        fix: 'restart those agents without it in --models or --upstream',
      },
    );
  });
}

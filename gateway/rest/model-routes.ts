import type { FastifyInstance } from 'fastify';
import { z } from 'zod';

import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { checkLoadSettings, configureModel } from '#actors/model-pool/configure-model.ts';
import { factsOf, modelFit, previewOf } from '#actors/model-pool/model-fit.ts';
import type { ModelPoolRef, PoolReport } from '#actors/model-pool/model-pool.protocol.ts';
import { speedOf } from '#actors/model-pool/recent-speeds.ts';
import { previewSplit } from '#actors/model-pool/split/preview-split.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { isInScope } from '#contract/api/access.ts';
import { FitQuery, PreviewModel } from '#contract/inference/model-fit.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import {
  AddModel,
  ConfigureModel,
  JoinModel,
  LoadModel,
  ModelName,
  PullModel,
  UnloadModel,
  type ModelReport,
} from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { authenticate, bearerOf, parse, requireAdmin } from '../http/requests.ts';
import { mayCall } from '../inference/model-names.ts';

export const ByName = z.object({ name: ModelName });
export const ByPull = z.object({ id: z.string().max(100) });

/** Long, because an uploaded file is read once before it is registered. */
const CHECK = { timeoutMs: 600_000 };
/** Longer than the preview's own timeout. */
const PREVIEW = { timeoutMs: 60_000 };

/** The models that the grid serves or could serve. Any key may list them; only administrators may change them. */
export function modelRoutes(app: FastifyInstance, { tenants, models, modelDownloads, deviceService, services }: GatewayArgs): void {
  app.get('/api/models', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const reports = await models.list(undefined, SLOW_ASK);
    const listed = await withPlans(reports.filter(({ model }) => isInScope(by.models, model.name)));
    return listed.sort((a, b) => (a.name < b.name ? -1 : 1));
  });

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
    if (left === undefined) throw unknown(name);
    throw new GridError(
      'NOT_FOUND',
      `the grid keeps no copy of ${name}: agents offer it themselves (${offeredBy.join(', ') || 'none now'})`,
      {
        path: 'name',
        fix: 'restart those agents without it in --models or --upstream',
      },
    );
  });

  app.get('/api/models/:name/settings', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const pool = await poolOf(parse(ByName, request.params).name, by);
    return reportOf(pool);
  });

  app.get('/api/models/:name/fit', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const query = parse(FitQuery, request.query);
    const pool = await poolOf(parse(ByName, request.params).name, by);
    const { model, stored, settings = DEFAULT_SETTINGS } = await pool.report(undefined, SLOW_ASK);
    if (stored === null) {
      throw new GridError('CONFLICT', `agents offer ${model.name} themselves, so the grid has no header to estimate its memory from`, {
        fix: 'add the file to the grid with `corpgrid models pull`',
      });
    }
    checkLoadSettings(model.name, stored, { contextSize: query.contextSize, kvCache: query.kvCache });
    const { contextSize = model.contextSize, kvCache = settings.kvCache, sequences = settings.sequences } = query;
    const use = { ...settings, kvCache, sequences: sequences === 'auto' ? null : sequences };
    return modelFit(stored, contextSize, use, await models.machines(undefined, SLOW_ASK));
  });

  app.put('/api/models/:name/settings', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { name } = parse(ByName, request.params);
    const changed = await configureModel({ store: services.store, models }, name, parse(ConfigureModel, request.body));
    const found = await models.find(changed.name, SLOW_ASK);
    // Of a model that no agent offers any more, only the settings are left.
    return found === null ? changed : reportOf(found.pool);
  });

  app.post('/api/models/:name/load', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { name } = parse(ByName, request.params);
    const { device, split } = parse(LoadModel, request.body ?? {});
    if (split !== undefined) await forceSplit(name, split, device);
    const pool = await poolOf(name);
    const before = await pool.report(undefined, SLOW_ASK);
    // Without a device, one replica anywhere is what was asked for.
    if (device === undefined && before.replicas.some(({ state }) => state !== 'offered' && state !== 'failed')) return reportOf(pool);
    await pool.load({ device }, SLOW_ASK);
    return reportOf(pool);
  });

  app.post('/api/models/:name/unload', async (request) => {
    requireAdmin(await authenticate(tenants, bearerOf(request)));
    const { name } = parse(ByName, request.params);
    const { device } = parse(UnloadModel, request.body ?? {});
    const pool = await poolOf(name);
    // `find` throws for a mistyped id, which would otherwise look like a device without a replica.
    if (device !== undefined) await deviceService.find(device);
    await pool.unload({ device }, SLOW_ASK);
    if (device === undefined) await forceSplit(name, 1, undefined);
    return reportOf(await poolOf(name));
  });

  /** Stores the number of machines that a load asks for; with 1, the pool decides again. A split that cannot work changes nothing. */
  async function forceSplit(name: string, count: number, device: string | undefined): Promise<void> {
    const split = count === 1 ? undefined : count;
    if (split !== undefined && device !== undefined)
      throw new GridError('BAD_REQUEST', 'a split model has no single device', { path: 'device', fix: 'give either a device or a split' });
    const { model, stored, settings = DEFAULT_SETTINGS } = await (await poolOf(name)).report(undefined, SLOW_ASK);
    if (settings.split === split) return;
    if (split !== undefined) {
      const refuse = (why: string, fix: string): GridError =>
        new GridError('CONFLICT', `model ${model.name} cannot be loaded on ${split} machines: ${why}`, { path: 'split', fix });
      if (stored === null) throw refuse('the grid keeps no copy of it', 'add the file to the grid with `corpgrid models pull`');
      const subject = { header: stored.header, hasAdapter: stored.adapter !== null, contextSize: model.contextSize };
      const plan = previewSplit({ ...subject, settings: { ...settings, split } }, await models.machines(undefined, SLOW_ASK));
      if (plan.stages === null)
        throw refuse(plan.reason, 'choose another number, or see which machines are connected with `corpgrid devices`');
    }
    await configureModel({ store: services.store, models }, model.name, { split: split ?? null });
  }

  async function reportOf(pool: ModelPoolRef): Promise<ModelReport | undefined> {
    return (await withPlans([await pool.report(undefined, SLOW_ASK)]))[0];
  }

  /** Adds the plan to the report of each model that would be split. */
  async function withPlans(reports: readonly PoolReport[]): Promise<ModelReport[]> {
    const isSplit = ({ stored, fitsOn, settings }: PoolReport): boolean =>
      stored !== null && (fitsOn.length === 0 || settings?.split !== undefined);
    const machines = reports.some(isSplit) ? await models.machines(undefined, SLOW_ASK) : [];
    return reports.map((report) => {
      const { model, stored, settings = DEFAULT_SETTINGS } = report;
      const split = stored !== null && isSplit(report) ? modelFit(stored, model.contextSize, settings, machines).split : undefined;
      return { ...modelReport(report), ...(split && { split }) };
    });
  }

  async function poolOf(name: string, by: Pick<Principal, 'models'> = {}): Promise<ModelPoolRef> {
    const found = await models.find(name, SLOW_ASK);
    if (found === null || !mayCall(by, name, found)) throw unknown(name);
    return found.pool;
  }
}

function unknown(name: string): GridError {
  return new GridError('NOT_FOUND', `there is no model ${name}`, { path: 'name', fix: '`corpgrid models` lists them' });
}

function modelReport({
  model,
  stored,
  fitsOn,
  fitsGpusOf,
  needsBytes,
  minBytes = needsBytes,
  settings = DEFAULT_SETTINGS,
  queued = 0,
  speeds = [],
  replicas,
}: PoolReport): ModelReport {
  const { name } = model;
  const { sha256, size } = stored ?? model;
  const { header, adapter, projector } = stored ?? {};
  return {
    name,
    sha256,
    size,
    adapter: adapter ? { sha256: adapter.sha256, size: adapter.size, scale: adapter.scale } : null,
    projector: projector ? { sha256: projector.sha256, size: projector.size } : null,
    stored: stored !== null,
    source: stored?.source ?? null,
    createdAt: stored?.createdAt ?? null,
    facts: header === undefined ? null : factsOf(header),
    contextSize: model.contextSize,
    needsBytes,
    minBytes,
    settings,
    fitsOn,
    fitsGpusOf,
    queued,
    speed: speedOf(speeds),
    replicas: replicas.map((replica) => ({ ...replica, speed: speedOf(speeds.filter(({ device }) => device === replica.device)) })),
  };
}

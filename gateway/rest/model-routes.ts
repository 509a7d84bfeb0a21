import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { checkLoadSettings, configureModel } from '#actors/model-pool/configure-model.ts';
import { factsOf, modelFit } from '#actors/model-pool/model-fit.ts';
import type { ModelPoolRef, PoolReport } from '#actors/model-pool/model-pool.protocol.ts';
import { speedOf } from '#actors/model-pool/recent-speeds.ts';
import { previewSplit } from '#actors/model-pool/split/preview-split.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { isInScope } from '#contract/api/access.ts';
import { type ModelReport, UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { mayCall } from '../inference/model-names.ts';
import { saveServer } from './save-server.ts';

/** The models that the grid serves or could serve. Any key may list them; only administrators may change them. */
export function modelRoutes(serve: Serve, args: GatewayArgs): void {
  const { models, deviceService, services } = args;

  serve('GET /api/models', async ({ by }) => {
    const reports = await models.list(undefined, SLOW_ASK);
    const listed = await withPlans(
      reports.filter(({ model }) => isInScope(by.models, model.name)),
      by,
    );
    return listed.sort((a, b) => (a.name < b.name ? -1 : 1));
  });

  serve('GET /api/models/:name/settings', async ({ params, by }) => {
    const pool = await poolOf(params.name, by);
    return reportOf(pool, by);
  });

  serve('GET /api/models/:name/fit', async ({ params, query, by }) => {
    const pool = await poolOf(params.name, by);
    const { model, stored, settings } = await pool.report(undefined, SLOW_ASK);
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

  serve('PUT /api/models/:name/settings', async ({ params: { name }, body }) => {
    const changed = await configureModel({ store: services.store, models }, name, body);
    const found = await models.find(changed.name, SLOW_ASK);
    // Of a model that no agent offers any more, only the settings are left.
    return found === null ? changed : reportOf(found.pool);
  });

  serve('PUT /api/models/:name/server', async ({ params: { name }, body, by }) => {
    await saveServer(args, name, body, by);
    return reportOf(await poolOf(name));
  });

  serve('POST /api/models/:name/load', async ({ params: { name }, body: { device, split, forTrial } }) => {
    if (split !== undefined) await forceSplit(name, split, device);
    const pool = await poolOf(name);
    const before = await pool.report(undefined, SLOW_ASK);
    // Without a device, one replica anywhere is what was asked for.
    if (device === undefined && before.replicas.some(({ state }) => state !== 'offered' && state !== 'failed')) return reportOf(pool);
    if (device !== undefined && before.server !== undefined) await deviceService.find(device);
    await pool.load({ device, forTrial }, SLOW_ASK);
    return reportOf(pool);
  });

  serve('POST /api/models/:name/unload', async ({ params: { name }, body: { device } }) => {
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
      throw new GridError('BAD_REQUEST', 'device and split cannot be combined', { path: 'device', fix: 'give either a device or a split' });
    const { model, stored, settings } = await (await poolOf(name)).report(undefined, SLOW_ASK);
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

  async function reportOf(pool: ModelPoolRef, by?: Principal): Promise<ModelReport> {
    return (await withPlans([await pool.report(undefined, SLOW_ASK)], by))[0] as ModelReport;
  }

  /** Adds the plan to the report of each model that would be split. */
  async function withPlans(reports: readonly PoolReport[], by?: Principal): Promise<ModelReport[]> {
    const isSplit = ({ stored, fitsOn, settings }: PoolReport): boolean =>
      stored !== null && (fitsOn.length === 0 || settings?.split !== undefined);
    const machines = reports.some(isSplit) ? await models.machines(undefined, SLOW_ASK) : [];
    const found = reports.some(({ stored }) => stored === null) ? await models.names(undefined, SLOW_ASK) : [];
    const byName = new Map(found.map((one) => [one.model.name, one]));
    return reports.map((report) => {
      const { model, stored, settings } = report;
      const split = stored !== null && isSplit(report) ? modelFit(stored, model.contextSize, settings, machines).split : undefined;
      const known = byName.get(model.name);
      const fixedName = known?.model.sha256 === model.sha256 ? known.fixedName : undefined;
      const ofOwnFile = known?.variants && known.model.sha256 === model.sha256 && { contextSize: known.model.contextSize };
      const traits = known?.model.size === UPSTREAM_SIZE && {
        kind: known.kind,
        contextSize: known.model.contextSize,
        isContextAssumed: known.isContextAssumed,
      };
      const { weights = [], contextSizes = [] } = known?.variants ?? {};
      const mixed = (weights.length > 1 || contextSizes.length > 1) && { differentServers: { weights: weights.length > 1, contextSizes } };
      return {
        ...modelReport(report),
        ...(traits || ofOwnFile),
        fixedName,
        ...mixed,
        ...waitingOf(report, by),
        ...serverOf(report, by),
        ...(split && { split }),
      };
    });
  }

  async function poolOf(name: string, by: Pick<Principal, 'models'> = {}): Promise<ModelPoolRef> {
    const found = await models.find(name, SLOW_ASK);
    if (found === null || !mayCall(by, name, found)) throw unknownModel(name);
    return found.pool;
  }
}

export function unknownModel(name: string): GridError {
  return new GridError('NOT_FOUND', `there is no model ${name}`, { path: 'name', fix: '`corpgrid models` lists them' });
}

/** A server's command may hold a password, and its log any tenant's prompt. */
function serverOf({ server }: PoolReport, by: Principal | undefined): Pick<ModelReport, 'server'> | undefined {
  return server && { server: by === undefined || by.role === 'admin' ? server : { state: server.state, isNew: server.isNew } };
}

/** The requests that lack a machine. Only admins see those of other tenants, because the reason names the tenant's device pools. */
function waitingOf({ unserved }: PoolReport, by: Principal | undefined): Pick<ModelReport, 'waiting'> {
  const own = unserved.filter(
    ({ scope, waiting }) => waiting > 0 && (by === undefined || by.role === 'admin' || scope.tenant === by.tenant),
  );
  return own[0] === undefined ? {} : { waiting: { requests: own.reduce((sum, { waiting }) => sum + waiting, 0), reason: own[0].reason } };
}

function modelReport({
  model,
  stored,
  fitsOn,
  fitsGpusOf,
  needsBytes,
  minBytes,
  settings,
  queued,
  speeds,
  replicas,
  trial,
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
    trial: trial ?? (header === undefined || header.purpose === 'speech' ? undefined : null),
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

import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { checkLoadSettings, configureModel } from '#actors/model-pool/configure-model.ts';
import { previewOf } from '#actors/model-pool/model-fit.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { unknownModel } from './model-routes.ts';

/** Long, because an uploaded file is read once before it is registered. */
const CHECK_TIMEOUT = { timeoutMs: 600_000 };
/** Longer than the preview's own timeout. */
const PREVIEW_TIMEOUT = { timeoutMs: 60_000 };

/** Adds models to the grid's store, and removes them. Only for administrators. */
export function storedModelRoutes(serve: Serve, { models, modelDownloads, services }: GatewayArgs): void {
  serve('POST /api/models', async ({ body, by }) => {
    const { name, sha256, size } = await modelDownloads.add({ ...body, tenant: by.tenant }, CHECK_TIMEOUT);
    return { name, sha256, size };
  });

  serve('POST /api/models/parts', ({ body, by }) => modelDownloads.join({ ...body, tenant: by.tenant }, SLOW_ASK));
  serve('POST /api/models/pull', ({ body }) => modelDownloads.pull(body, SLOW_ASK));

  serve('POST /api/models/preview', async ({ body: wanted }) => {
    const remote = await modelDownloads.inspect(wanted, PREVIEW_TIMEOUT);
    checkLoadSettings(remote.name, remote, { contextSize: wanted.contextSize });
    return previewOf(remote, wanted.contextSize, await models.machines(undefined, SLOW_ASK));
  });

  serve('GET /api/models/pulls', () => modelDownloads.pulls(undefined, SLOW_ASK));

  serve('GET /api/models/pulls/:id', async ({ params: { id } }) => {
    const found = (await modelDownloads.pulls(undefined, SLOW_ASK)).find((p) => p.id === id);
    if (found === undefined) throw new GridError('NOT_FOUND', `there is no pull ${id}`);
    return found;
  });

  for (const action of ['cancel', 'dismiss'] as const) {
    serve(`POST /api/models/pulls/:id/${action}`, async ({ params: { id } }) => {
      const pull = await modelDownloads[action](id, SLOW_ASK);
      if (pull === null) throw new GridError('NOT_FOUND', `there is no pull ${id}`);
      return pull;
    });
  }

  /** Forgets the model that has had this name before the present one. Returns whether there was one. */
  async function forgetReplaced(name: string): Promise<boolean> {
    const found = await models.find(name, SLOW_ASK);
    const first = (await services.store.firstOfferedModels()).get(name);
    if (found?.fixedName === undefined || first === undefined || first === found.model.sha256) return false;
    await services.store.forgetNamesakes(found.model);
    models.reload();
    return true;
  }

  serve('DELETE /api/models/:name', async ({ params: { name } }) => {
    const settings = await services.store.listModelSettings();
    const wasServer = await services.store.removeModelServer(name);
    if (wasServer) models.removed(name);
    const removed = wasServer || (await forgetReplaced(name)) || (await modelDownloads.remove(name, SLOW_ASK));
    const left = (await models.list(undefined, SLOW_ASK)).find(({ model }) => model.name === name);
    const offeredBy = left?.replicas.map(({ device }) => device) ?? [];
    // A later model with one of these names must not get the requests of others.
    const names = removed ? [name, ...(settings.find((row) => row.name === name)?.settings.aliases ?? [])] : [];
    for (const {
      name: other,
      settings: { fallback = '' },
    } of settings)
      if (other !== name && names.includes(fallback) && (await models.find(fallback, SLOW_ASK)) === null)
        await configureModel({ store: services.store, models }, other, { fallback: null });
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

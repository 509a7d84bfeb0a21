import { isDeepStrictEqual } from 'node:util';

import { answerWhenDone } from '#actors/answer-when-done.ts';
import { ASK } from '#actors/ask-deadlines.ts';
import { haveSamePools } from '#contract/pools/pool-rules.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { ModelRow } from '#store/rows.ts';

import { ModelCatalog, type ModelsArgs } from './model-catalog.ts';
import { ModelsProtocol, type ServingDevice } from './model-pool.protocol.ts';
import { surveyHosts } from './split/survey.ts';

/** A model with no file and no replica is dropped only after two checks in a row: its last device may be reconnecting. */
const CATALOG_CHECK_MS = 300_000;

/** The models of this coordinator. It applies the reports of devices and the changes of the store to the ModelCatalog and its pools. */
export const modelsActor = defineActor({
  protocol: ModelsProtocol,
  async start(context, args: ModelsArgs) {
    const { services } = args;
    const serving = new Map<string, ServingDevice>();
    const catalog = new ModelCatalog(context, args, serving);
    const { pools } = catalog;
    /** Counts change notifications, so that `reload` can detect one that arrived during its read. */
    let notifications = 0;
    let orphans: readonly string[] = [];

    /** Messages from another coordinator are lost while the two are disconnected, so the store is the source of truth. */
    function reload(): void {
      const before = notifications;
      context.pipe(readStore(), (result) => {
        // If the store is unavailable, the next periodic check tries again.
        if (!result.ok) return;
        // A notification that arrived during the read may be newer than its result.
        if (notifications !== before) return reload();
        catalog.replaceStored(...result.value);
      });
    }

    async function readStore(): Promise<Parameters<ModelCatalog['replaceStored']>> {
      const { store } = services;
      return Promise.all([store.listStoredModels(), store.listModelSettings(), store.listModelServers(), store.firstOfferedModels()]);
    }

    /** Cancels the jobs of removed or replaced servers whose coordinator ended before them. They get one check's time for their replies. */
    async function cancelOrphans(): Promise<void> {
      const jobs = args.serverJobs?.();
      const open = (await jobs?.open()) ?? [];
      const before = orphans;
      orphans = open.flatMap(({ id, sha256 }) => ([...pools.values()].some(({ model }) => model.sha256 === sha256) ? [] : id));
      for (const id of orphans) if (before.includes(id)) await jobs?.cancel(id);
    }

    catalog.replaceStored(...(await services.retrying(readStore)));
    context.every(CATALOG_CHECK_MS, () => {
      reload();
      catalog.review();
      // After a failure, the next check tries again.
      context.pipe(cancelOrphans(), () => {});
    });

    async function record(models: readonly ModelRow[]): Promise<[firstSeen: readonly number[], firsts: ReadonlyMap<string, string>]> {
      const { store } = services;
      const at = context.clock.wall();
      // Of namesakes in one offer, the first has got the name.
      const later = models.filter((model) => models.find(({ name }) => name === model.name) !== model);
      await store.recordModels(
        models.filter((model) => !later.includes(model)),
        at,
      );
      if (later.length > 0) await store.recordModels(later, at + 1);
      return Promise.all([store.modelsFirstSeen(models), models.length > 0 ? store.firstOfferedModels() : new Map()]);
    }

    return {
      offered(offer) {
        catalog.offered(offer);
        // A lookup from before a server's start has neither its context nor its kind.
        for (const { name, replica } of offer.models) if (replica !== undefined) args.foundModels?.forget(name);
        const models = offer.models.filter(({ replica }) => replica === undefined);
        context.pipe(record(models), (result) => {
          if (!result.ok) return services.log.warn({ error: result.error }, 'models not recorded');
          const [firstSeen, firsts] = result.value;
          for (const [index, model] of models.entries()) catalog.firstSeen(model, firstSeen[index] ?? 0);
          catalog.firstOffered(firsts);
        });
      },
      serving(device) {
        const { device: id, ref, draining, avoided, coolsDown } = device;
        const before = serving.get(id);
        const isNewSession = before?.ref !== ref;
        const isReassigned = !isNewSession && (before.trusted !== device.trusted || !haveSamePools(before.pools, device.pools));
        const hasOtherLimits = before?.bar !== device.bar || !isDeepStrictEqual(before?.limits, device.limits);
        serving.set(id, device);
        if (isNewSession) catalog.connected(device);
        for (const entry of pools.values()) {
          entry.ref.draining({ device: id, on: draining, coolsDown });
          entry.ref.avoid({ device: id, on: avoided });
          if (hasOtherLimits) entry.ref.limitsChanged(id);
          // The device may have left the model's limits.
          if (isReassigned) entry.ref.configured(catalog.settingsOf(entry.model.name));
        }
        if (!isNewSession) return;
        context.watch(device.ref, () => {
          // A newer session of the device may have replaced the entry already.
          if (serving.get(device.device)?.ref === device.ref) serving.delete(device.device);
        });
      },
      found({ device, ref, model }) {
        const pool = pools.get(model)?.ref;
        if (pool === undefined) return void ref.unloadModel({ model });
        // The offer of a model server is enough.
        if (pools.get(model)?.server !== undefined) return;
        // The load is a no-op on the device, and lets the pool free the memory once the model is unused.
        context.pipe(pool.load({ device }, ASK), (result) => {
          if (!result.ok) ref.unloadModel({ model, pool });
        });
      },
      foundHead({ model, ...head }) {
        const pool = pools.get(model)?.ref;
        if (pool === undefined) head.ref.releaseStage({ model, pipeline: '', keepsWeights: false });
        else pool.foundHead(head);
      },
      stageHosts(query) {
        const entry = pools.get(query.model);
        if (entry?.model.sha256 !== query.sha256) return [];
        return answerWhenDone(context, surveyHosts(serving.values(), entry.ref, query), (hosts) => hosts);
      },
      stored(row) {
        notifications += 1;
        catalog.stored(row);
      },
      served(row) {
        notifications += 1;
        catalog.served(row);
        pools.get(row.order.model)?.ref.servedAgain();
      },
      removed(name) {
        notifications += 1;
        catalog.removed(name);
      },
      configured(row) {
        notifications += 1;
        catalog.configured(row);
      },
      machines: () => Array.from(serving.values(), ({ ref: _ref, stages: _stages, rules: _rules, ...machine }) => machine),
      reload,
      find: (name) => catalog.find(name),
      names: () => catalog.all(),
      list() {
        return Promise.all([...pools.values()].map((p) => p.ref.report(undefined, ASK)));
      },
    };
  },
});

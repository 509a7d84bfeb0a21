import { isDeepStrictEqual } from 'node:util';

import { answerWhenDone } from '#actors/answer-when-done.ts';
import { ASK } from '#actors/ask-deadlines.ts';
import type { Services } from '#actors/services.ts';
import { modelIdentityOf } from '#contract/inference/adapted-model.ts';
import { kindOf, type ModelKind } from '#contract/inference/model-kind.ts';
import { DEFAULT_SETTINGS, type ModelSettings } from '#contract/inference/model-settings.ts';
import { haveSamePools } from '#contract/pools/pool-rules.ts';
import { defineActor, type ActorDefinition } from '#runtime/actor/actor.ts';
import { sha256 as sha256Of } from '#runtime/identity/digest.ts';
import type { ModelRow } from '#store/rows.ts';
import type { ModelSettingsRow, StoredModelRow } from '#store/stored-models.ts';

import { childId } from './child-id.ts';
import { imageInputOf } from './image-support.ts';
import { contextOf } from './model-need.ts';
import type { KnownModel, ModelPoolArgs } from './model-pool.actor.ts';
import {
  type FoundModel,
  ModelsProtocol,
  type ModelPoolProtocol,
  type ModelPoolRef,
  type ModelsRef,
  type OfferedModel,
  type ServingDevice,
} from './model-pool.protocol.ts';
import { surveyHosts } from './split/survey.ts';

/** A model with no file and no replica is dropped only after two checks in a row: its last device may be reconnecting. */
const REVIEW_MS = 300_000;

export interface ModelsArgs {
  readonly services: Services<
    'listModelSettings' | 'listStoredModels' | 'modelsFirstSeen' | 'recordModels' | 'reputations' | 'updateStoredModel'
  >;
  readonly pool: ActorDefinition<typeof ModelPoolProtocol, ModelPoolArgs>;
  /** The models of all coordinators. Default: this actor. */
  readonly allModels?: () => ModelsRef;
}

type Offer = Parameters<ModelsRef['offered']>[0];

interface Entry {
  readonly model: ModelRow;
  readonly ref: ModelPoolRef;
  createdAt: number;
  /** The file that the grid stores, or null. */
  stored: StoredModelRow | null;
  /** What devices have reported about the file, including those that have disconnected since. */
  kind?: ModelKind | undefined;
  /** The devices that offered it with images, including those that have disconnected since. */
  readonly offering: Set<string>;
  /** No device had it at the last check. */
  missed: boolean;
}

/**
 * A name refers to one file: the one that the grid stores, or else the one that a connected device offered first. Another file offered
 * under the same name gets a hash prefix appended, and takes the name once no device has the first file.
 */
export const modelsActor = defineActor({
  protocol: ModelsProtocol,
  async start(context, { services, pool, allModels = () => context.self }: ModelsArgs) {
    const pools = new Map<string, Entry>();
    /** The model files that each connected device offers. */
    const offers = new Map<string, Offer>();
    const serving = new Map<string, ServingDevice>();
    /** By model name, also of models that nobody offers now. */
    const settings = new Map<string, ModelSettings>();
    const settingsOf = (name: string): ModelSettings => settings.get(name) ?? DEFAULT_SETTINGS;
    let opened = 0;
    /** Counts change notifications, so that `reload` can detect one that arrived during its read. */
    let notifications = 0;

    function isHeld({ stored, model }: Entry): boolean {
      return stored !== null || [...offers.values()].some(({ models }) => models.some((offered) => isSame(offered, model)));
    }

    function entryOf(wanted: ModelRow, stored: StoredModelRow | null = null, needsReload = false): Entry {
      const { name, sha256 } = wanted;
      const first = pools.get(name);
      // Devices reload it when its context size, sequences, cache type or projector change.
      const isChanged = needsReload || ((stored?.contextSize ?? null) !== null && first?.model.contextSize !== wanted.contextSize);
      const hasOtherProjector = stored !== null && first?.stored?.projector?.sha256 !== stored.projector?.sha256;
      if (first?.model.sha256 === sha256 && !isChanged && !hasOtherProjector) return first;
      const second = secondName(name, sha256);
      if (first !== undefined && stored === null && isHeld(first)) return pools.get(second) ?? open({ ...wanted, name: second }, null);
      const former = [pools.get(name), pools.get(second)];
      pools.delete(second);
      const entry = open(wanted, stored);
      for (const one of former) one?.ref.close({ successor: entry.ref, isReload: one.model.sha256 === sha256 });
      // Models that had either name are assigned their names again.
      for (const offer of offers.values()) forwardOffer({ ...offer, models: offer.models.filter((offered) => offered.name === name) });
      return entry;
    }

    function open(model: ModelRow, stored: StoredModelRow | null): Entry {
      // The id must be new, because an earlier pool of this name may still be finishing completions.
      const id = childId(++opened, model.name);
      const known = (): KnownModel => ({ stored: entry.stored, offers: offersOf(model), settings: settingsOf(model.name) });
      const ref = context.spawn({ id, actor: pool, restart: 'transient', args: { services, model, known, serving, allModels } });
      const entry: Entry = { model, ref, createdAt: context.clock.wall(), stored, offering: new Set(), missed: false };
      pools.set(model.name, entry);
      return entry;
    }

    function close(name: string): void {
      pools.get(name)?.ref.close({ successor: null });
      pools.delete(name);
    }

    function forwardOffer(offer: Offer): void {
      for (const offered of offer.models) {
        const { sequences: _sequences, needsBytes: _needsBytes, layers: _layers, images, kind, ...model } = offered;
        const entry = entryOf(model);
        entry.kind ??= kind;
        if (images === true) entry.offering.add(offer.device);
        else entry.offering.delete(offer.device);
        entry.ref.offered(offerOf(offer, offered));
      }
    }

    /** The offers of all devices that have the model's file. */
    function offersOf(model: ModelRow): KnownModel['offers'] {
      return [...offers.values()].flatMap((offer) => {
        const offered = offer.models.find((one) => isSame(one, model));
        return offered === undefined ? [] : [offerOf(offer, offered)];
      });
    }

    function stored(row: StoredModelRow): void {
      const { name, size, createdAt } = row;
      const sha256 = modelIdentityOf(row.sha256, row.adapter, sha256Of);
      const contextSize = contextOf(row);
      const entry = entryOf({ name, sha256, size, contextSize }, row);
      entry.stored = row;
      entry.createdAt = createdAt;
      entry.ref.stored(row);
    }

    function configured({ name, settings: next }: ModelSettingsRow): void {
      const before = settingsOf(name);
      if (next === DEFAULT_SETTINGS) settings.delete(name);
      else settings.set(name, next);
      const entry = pools.get(name);
      if (entry === undefined) return;
      const isSameLoad = before.sequences === next.sequences && before.kvCache === next.kvCache && before.split === next.split;
      if (entry.stored !== null && !isSameLoad) entryOf(entry.model, entry.stored, true).createdAt = entry.createdAt;
      // New limits also apply to the completions that a replaced pool is finishing.
      entry.ref.configured(next);
    }

    function foundOf({ ref, model, createdAt, stored: row, kind, offering }: Entry): FoundModel {
      const traits = { kind: row === null ? kind : kindOf(row.header), images: imageInputOf({ stored: row, serving, offering }) };
      return { pool: ref, model, createdAt, settings: settingsOf(model.name), ...traits };
    }

    function removed(name: string): void {
      const entry = pools.get(name);
      if (entry === undefined) return;
      entry.ref.stored(null);
      entry.stored = null;
      configured({ name, settings: DEFAULT_SETTINGS });
      // A device that offers its own copy of the file keeps the model available. Otherwise only running completions go on.
      if (!isHeld(entry)) close(name);
    }

    /** Messages from another coordinator are lost while the two are disconnected, so the store is the source of truth. */
    function reload(): void {
      const before = notifications;
      context.pipe(readStore(), (result) => {
        // If the store is unavailable, the next review tries again.
        if (!result.ok) return;
        // A notification that arrived during the read may be newer than its result.
        if (notifications !== before) return reload();
        const [models, rows] = result.value;
        const kept = new Set(models.map(({ name }) => name));
        for (const [name, entry] of pools) if (entry.stored !== null && !kept.has(name)) removed(name);
        for (const name of settings.keys()) if (!rows.some((row) => row.name === name)) configured({ name, settings: DEFAULT_SETTINGS });
        for (const row of rows) configured(row);
        for (const row of models) stored(row);
      });
    }

    /** Removes a model that no device has, if that was also the case at the previous check. */
    function review(entry: Entry): void {
      if (isHeld(entry)) return void (entry.missed = false);
      context.pipe(entry.ref.report(undefined, ASK), (result) => {
        const { name } = entry.model;
        if (!result.ok || isHeld(entry) || pools.get(name) !== entry) return;
        const isMissed = result.value.replicas.length === 0;
        if (isMissed && entry.missed) close(name);
        entry.missed = isMissed;
      });
    }

    async function readStore(): Promise<readonly [readonly StoredModelRow[], readonly ModelSettingsRow[]]> {
      return Promise.all([services.store.listStoredModels(), services.store.listModelSettings()]);
    }

    const [storedModels, settingsRows] = await services.retrying(readStore);
    for (const row of settingsRows) configured(row);
    for (const row of storedModels) stored(row);
    context.every(REVIEW_MS, () => {
      reload();
      for (const entry of pools.values()) review(entry);
    });

    async function firstSeen(models: readonly ModelRow[]): Promise<readonly number[]> {
      await services.store.recordModels(models, context.clock.wall());
      return services.store.modelsFirstSeen(models);
    }

    return {
      offered(offer) {
        const { device, ref, models } = offer;
        offers.set(device, offer);
        context.watch(ref, () => {
          // A newer session of the device may have replaced it already.
          if (offers.get(device)?.ref === ref) offers.delete(device);
        });
        forwardOffer(offer);
        context.pipe(firstSeen(models), (result) => {
          if (!result.ok) return services.log.warn({ error: result.error }, 'models not recorded');
          for (const [index, model] of models.entries())
            // A stored model keeps the creation time of its row.
            for (const entry of pools.values())
              if (entry.stored === null && isSame(model, entry.model)) entry.createdAt = result.value[index] ?? 0;
        });
      },
      serving(device) {
        const { device: id, ref, capacity, draining, avoided, coolsDown } = device;
        const before = serving.get(id);
        const isNewSession = before?.ref !== ref;
        const isReassigned = !isNewSession && (before.trusted !== device.trusted || !haveSamePools(before.pools, device.pools));
        const hasOtherLimits = !isDeepStrictEqual(before?.limits, device.limits);
        serving.set(id, device);
        for (const entry of pools.values()) {
          if (isNewSession) entry.ref.back({ device: id, ref, capacity });
          entry.ref.draining({ device: id, on: draining, coolsDown });
          entry.ref.avoid({ device: id, on: avoided });
          if (hasOtherLimits) entry.ref.limitsChanged(id);
          // The device may have left the model's limits.
          if (isReassigned) entry.ref.configured(settingsOf(entry.model.name));
        }
        if (!isNewSession) return;
        context.watch(device.ref, () => {
          // A newer session of the device may have replaced it already.
          if (serving.get(device.device)?.ref === device.ref) serving.delete(device.device);
        });
      },
      found({ device, ref, model }) {
        const pool = pools.get(model)?.ref;
        if (pool === undefined) return void ref.unloadModel({ model });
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
        stored(row);
      },
      removed(name) {
        notifications += 1;
        removed(name);
      },
      configured(row) {
        notifications += 1;
        configured(row);
      },
      machines: () => Array.from(serving.values(), ({ ref: _ref, stages: _stages, rules: _rules, ...machine }) => machine),
      reload,
      find(name) {
        // A model's own name takes precedence over another model's alias.
        const found = pools.get(name) ?? [...pools.values()].find(({ model }) => settingsOf(model.name).aliases.includes(name));
        return found === undefined ? null : foundOf(found);
      },
      names: () => Array.from(pools.values(), foundOf),
      list() {
        return Promise.all([...pools.values()].map((p) => p.ref.report(undefined, ASK)));
      },
    };
  },
});

function offerOf({ device, ref }: Offer, offered: OfferedModel): KnownModel['offers'][number] {
  const { sequences: capacity = Number.POSITIVE_INFINITY, needsBytes, layers, images } = offered;
  return {
    device,
    ref,
    capacity,
    ...(images === true && { images }),
    ...(needsBytes === undefined ? {} : { need: { needsBytes, layers } }),
  };
}

/** Whether a pool serves the offered file, under its first or its second name. */
function isSame({ name, sha256 }: ModelRow, pool: ModelRow): boolean {
  return pool.sha256 === sha256 && (pool.name === name || pool.name === secondName(name, sha256));
}

/** The name of a file whose own name already refers to another file. */
function secondName(name: string, sha256: string): string {
  return `${name}@${sha256.slice(0, 8)}`;
}

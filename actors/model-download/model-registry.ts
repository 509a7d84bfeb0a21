import { chooseContext } from '#actors/model-pool/choose-context.ts';
import type { ModelsRef, ServingMachine } from '#actors/model-pool/model-pool.protocol.ts';
import { deleteAll } from '#actors/retention/sweep.ts';
import type { Services } from '#actors/services.ts';
import { chunkCount, HASH_BYTES } from '#actors/services/models/chunk-hashes.ts';
import { recentMachines } from '#actors/services/models/engine-support.ts';
import { inspectStoredAdapter, inspectStoredModel, inspectStoredProjector } from '#actors/services/models/inspect-object.ts';
import { checkNewName } from '#actors/services/models/name-checks.ts';
import { claimObjects } from '#actors/services/ownership/claim-objects.ts';
import { requirePools } from '#actors/services/pools/require-pools.ts';
import { keepBytes, wantObject } from '#actors/services/storage/want-object.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { DEFAULT_SETTINGS, type ModelSettings, type SamplingDefaults } from '#contract/inference/model-settings.ts';
import type { AddModel, JoinModel, PullLimits, PullModel, PullReport } from '#contract/inference/models.ts';
import { sortedNames } from '#contract/pools/pool-rules.ts';
import type { Host } from '#runtime/actor/host.ts';
import { refuseWhileUnavailable } from '#runtime/database/connection-errors.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';
import { adaptersOf, withBaseLimits } from '#store/rules/base-limits.ts';
import type { ModelSettingsRow, StoredModelRow } from '#store/stored-models.ts';

import type { Uploader } from './model-download.protocol.ts';

export type RegistryServices = Services<
  | 'listStoredModels'
  | 'listDevices'
  | 'poolRules'
  | 'storeModel'
  | 'changeModelSettings'
  | 'listModelSettings'
  | 'updateStoredModel'
  | 'removeStoredModel'
  | 'recordObjects'
  | 'sweepObjects'
  | 'grantObjects'
  | 'ownedObjects'
>;

/** The publisher's recommended sampling values, if they are not in the file. */
export type Recommended = Pick<GgufHeader, 'sampling'>;

type ModelParts = Omit<StoredModelRow, 'name' | 'contextSize' | 'source' | 'createdAt'>;

/** The source recorded for a model that was not downloaded. */
export const UPLOADED = 'an uploaded file';
const ASK = { timeoutMs: 10_000 };

/**
 * The names of the grid's stored models. It has no state of its own: it writes to the store, and notifies the models of all coordinators.
 */
export class ModelRegistry {
  readonly #services: RegistryServices;
  readonly #clock: Host['clock'];
  readonly #models: () => ModelsRef;

  constructor(services: RegistryServices, clock: Host['clock'], models: () => ModelsRef) {
    this.#services = services;
    this.#clock = clock;
    this.#models = models;
  }

  /** Removes a model, and the files that nothing else uses. Returns whether there was one. */
  async remove(name: string): Promise<boolean> {
    const models = await refuseWhileUnavailable(() => this.#services.store.listStoredModels());
    const base = models.find((model) => model.name === name);
    // The base model's adapters keep its weights, so they must also keep its limits.
    for (const adapted of adaptersOf(base, models)) await this.#configure(adapted.name, (all) => withBaseLimits(adapted.name, models, all));
    const row = await refuseWhileUnavailable(() => this.#services.store.removeStoredModel(name));
    if (row === null) return false;
    this.#models().removed(name);
    const files = [row, row.adapter, row.projector].filter((file) => file != null);
    const hashes = files.flatMap(({ sha256, chunks }) => [sha256, chunks]);
    await this.deleteUnused(hashes, row.createdAt);
    return true;
  }

  /** Checks a file in the object store, and registers it as a model, an adapter or a projector. */
  async add(wanted: AddModel & Recommended, source: string, signal?: AbortSignal): Promise<StoredModelRow> {
    if (wanted.asProjector === true) return this.#addProjector(wanted);
    const { name, file, base: of, scale, contextSize } = wanted;
    const base = await this.baseOf({ base: of, scale });
    const files = base === null ? await this.#partsOfModel(file) : await this.#partsWithAdapter(base, file, scale ?? 1);
    const known = await this.find(name);
    if (known !== undefined && known.sha256 !== files.sha256) throw nameTaken(name);
    // A known name may have another adapter, whose limits must stay.
    if (known === undefined) await this.checkName(name).then(() => this.limit(wanted));
    const projector = known?.projector ?? base?.projector;
    const row = {
      name,
      ...files,
      ...(projector && { projector }),
      contextSize: contextSize ?? (known === undefined ? await this.#defaultContext(wanted, files, base) : known.contextSize),
      source,
      createdAt: this.#clock.wall(),
    };
    signal?.throwIfAborted();
    await this.register(row);
    if (known === undefined) await this.#initializeSettings(name, of, wanted.sampling ?? files.header.sampling);
    else await this.limit(wanted);
    this.#services.log.info({ model: name, bytes: file.size, source, base: of }, 'model stored');
    return row;
  }

  /** @throws as `checkNewName` */
  checkName(name: string): Promise<void> {
    return checkNewName(this.#services.store, this.#models(), name);
  }

  /** @throws GridError NOT_FOUND */
  checkLimits({ pools }: PullLimits): Promise<void> {
    return refuseWhileUnavailable(() => requirePools(this.#services.store, pools));
  }

  /** Stores the limits that are given, also for a model that is not registered yet. */
  async limit(wanted: PullLimits & { readonly name: string }): Promise<void> {
    if ((wanted.trustedOnly ?? wanted.pools) === undefined) return;
    await this.checkLimits(wanted);
    await this.#configure(wanted.name, (all) => {
      const {
        trustedOnly: wasLimited,
        pools: before = [],
        ...others
      } = all.find(({ name }) => name === wanted.name)?.settings ?? DEFAULT_SETTINGS;
      const { trustedOnly = wasLimited, pools = before } = wanted;
      return { ...others, ...(trustedOnly && { trustedOnly }), ...(pools.length > 0 && { pools: sortedNames(pools) }) };
    });
  }

  /** A model starts with its publisher's sampling values, and an adapter with its base's. Values that an admin has already set stay. */
  async #initializeSettings(name: string, base: string | undefined, recommended: SamplingDefaults | undefined): Promise<void> {
    if (base === undefined && recommended === undefined) return;
    await this.#configure(name, (all) => {
      const [own = DEFAULT_SETTINGS, ofBase] = [name, base].map((model) => all.find((row) => row.name === model)?.settings);
      return { ...own, sampling: { ...(ofBase?.sampling ?? recommended), ...own.sampling }, ...(base !== undefined && { base }) };
    });
  }

  async #configure(name: string, change: (all: readonly ModelSettingsRow[]) => ModelSettings): Promise<void> {
    const settings = await refuseWhileUnavailable(() => this.#services.store.changeModelSettings(name, change));
    this.#models().configured({ name, settings });
  }

  async #addProjector(wanted: AddModel): Promise<StoredModelRow> {
    const { file } = wanted;
    const { chunks } = await inspectStoredProjector(this.#services.objects, file, await this.modelOfProjector(wanted));
    const hashes = await keepBytes(this.#services, chunks, this.#clock.wall());
    // Read again: the model may have changed or been removed while the file was read.
    const row = { ...(await this.modelOfProjector(wanted)), projector: { sha256: file.sha256, size: file.size, chunks: hashes.sha256 } };
    await this.limit(wanted);
    await this.register(row);
    this.#services.log.info({ model: row.name, bytes: file.size }, 'projector stored');
    return row;
  }

  async modelOfProjector({ name, base, contextSize }: Pick<AddModel, 'name' | 'base' | 'contextSize'>): Promise<StoredModelRow> {
    if (base !== undefined || contextSize !== undefined)
      throw new GridError('BAD_REQUEST', 'a base model or a context size cannot be set for a projector', {
        path: 'asProjector',
        fix: 'set them on its model',
      });
    const model = await this.find(name);
    if (model !== undefined) return model;
    throw new GridError('NOT_FOUND', `the grid stores no model ${name} for the projector`, { path: 'name', fix: 'add the model first' });
  }

  async register({ trial: _outdated, ...row }: StoredModelRow): Promise<void> {
    checkContext(row.header, row.contextSize);
    if (!(await refuseWhileUnavailable(() => this.#services.store.storeModel(row)))) throw nameTaken(row.name);
    this.#models().stored(row);
  }

  /** Has a machine load a pulled model, which starts its trial (test requests). If no machine can, the trial follows the first load. */
  async startTrial(name: string): Promise<void> {
    try {
      const { pool } = (await this.#models().find(name, ASK)) ?? {};
      await pool?.load({ device: undefined, forTrial: true }, ASK);
    } catch (error) {
      this.#services.log.info({ model: name, reason: messageOf(error) }, 'the model is not tried now');
    }
  }

  async #partsOfModel(file: ObjectRef): Promise<ModelParts> {
    const { header, chunks } = await inspectStoredModel(this.#services.objects, file);
    const hashes = await keepBytes(this.#services, chunks, this.#clock.wall());
    return { ...file, chunks: hashes.sha256, header, adapter: null };
  }

  /** Refers to the base's files permanently: removing the base removes only its name. */
  async #partsWithAdapter(base: StoredModelRow, file: ObjectRef, scale: number): Promise<ModelParts> {
    const { sha256, size, chunks, header } = base;
    for (const ref of [base, { sha256: chunks, size: chunkCount(size) * HASH_BYTES }])
      if ((await wantObject(this.#services, { sha256: ref.sha256, size: ref.size }, this.#clock.wall())) === null) throw noBase(base.name);
    const checked = await inspectStoredAdapter(this.#services.objects, file, { sha256, size });
    const hashes = await keepBytes(this.#services, checked.chunks, this.#clock.wall());
    return { sha256, size, chunks, header, adapter: { ...file, chunks: hashes.sha256, scale } };
  }

  /** The base model of an adapter; null if the file is not an adapter. */
  async baseOf({ base: name, scale }: Pick<PullModel, 'base' | 'scale'>): Promise<StoredModelRow | null> {
    if (name === undefined) {
      if (scale === undefined) return null;
      throw new GridError('BAD_REQUEST', 'only an adapter has a scale', {
        path: 'scale',
        fix: 'give the adapter’s base model with --base',
      });
    }
    const base = await this.find(name);
    if (base === undefined) throw noBase(name);
    if (base.adapter === null) return base;
    throw new GridError('CONFLICT', `${name} already has an adapter, so it cannot be the base model of another adapter`, {
      path: 'base',
      fix: 'give a base model without an adapter',
    });
  }

  async find(name: string): Promise<StoredModelRow | undefined> {
    return (await refuseWhileUnavailable(() => this.#services.store.listStoredModels())).find((m) => m.name === name);
  }

  async addUploaded({ tenant, ...wanted }: AddModel & Uploader): Promise<StoredModelRow> {
    const { file } = wanted;
    const stored = await refuseWhileUnavailable(() => this.#uploadedFile(tenant, file));
    if (stored === null) throw new GridError('OBJECT_MISSING', `object ${file.sha256} is not in the store`, { path: 'file' });
    return this.add({ ...wanted, file: stored }, UPLOADED);
  }

  /**
   * A client may upload a large file in parts. This joins them, and deletes them once the whole file is stored. After a
   * failure, the sweep deletes them.
   */
  async addParts(
    { parts, tenant, ...wanted }: JoinModel & Uploader,
    signal: AbortSignal,
    update: (change: Partial<PullReport>) => void,
  ): Promise<StoredModelRow> {
    const { store, objects } = this.#services;
    const { file } = wanted;
    const claimed = await claimObjects(this.#services, { tenant }, parts, this.#clock.wall());
    for (const part of parts) if (!claimed.has(part.sha256)) throw noPart(part);
    // Later clients name the whole file as its only part, because its check outlasts a request.
    if (parts.length === 1 && claimed.get(file.sha256)?.size === file.size) {
      update({ state: 'checking', received: file.size });
      return this.add(wanted, UPLOADED, signal);
    }
    // A part that someone else claims after this time is not deleted.
    const wantedAt = this.#clock.wall();
    await store.recordObjects([file], this.#clock.wall());
    async function* whole(): AsyncGenerator<Uint8Array> {
      let received = 0;
      for (const part of parts) {
        const opened = await objects.open(part.sha256);
        if (opened === null) throw noPart(part);
        for await (const chunk of opened.stream as AsyncIterable<Uint8Array>) {
          signal.throwIfAborted();
          yield chunk;
          update({ received: (received += chunk.length) });
        }
      }
    }
    await objects.put(whole(), file);
    update({ state: 'checking' });
    const row = await this.add(wanted, UPLOADED, signal);
    await this.deleteUnused(
      parts.map(({ sha256 }) => sha256),
      wantedAt,
    );
    return row;
  }

  /** The connected machines and the recently connected ones. A machine may be listed twice. */
  readonly expectedMachines = async (): Promise<readonly ServingMachine[]> => [
    ...(await this.#models().machines(undefined, ASK)),
    ...recentMachines(await this.#services.store.listDevices(), this.#clock.wall()),
  ];

  readonly storeObject = async (bytes: AsyncIterable<Uint8Array>, ref: ObjectRef): Promise<void> => {
    await this.#services.store.recordObjects([ref], this.#clock.wall());
    await this.#services.objects.put(bytes, ref);
  };

  /** An upload of the tenant, or the file of a stored model, which may get a second name. Null for any other object. */
  async #uploadedFile(tenant: string, file: ObjectRef): Promise<ObjectRef | null> {
    const claimed = (await claimObjects(this.#services, { tenant }, [file], this.#clock.wall())).get(file.sha256);
    if (claimed !== undefined) return claimed;
    const isModel = (await this.#services.store.listStoredModels()).some(({ sha256, adapter, projector }) =>
      [sha256, adapter?.sha256, projector?.sha256].includes(file.sha256),
    );
    return isModel ? wantObject(this.#services, file, this.#clock.wall()) : null;
  }

  /** Deletes immediately to free the space; objects that are in use, or have been used since, are left to the sweep. */
  async deleteUnused(among: readonly string[], at: number): Promise<void> {
    await refuseWhileUnavailable(() =>
      this.#services.store.sweepObjects({ before: at + 1, among }, (gone) => deleteAll(this.#services.objects, gone)),
    );
  }

  /** The default context of a new model. It is no shorter than the one with which agents already serve the same file. */
  async #defaultContext({ name, trustedOnly, pools = [] }: AddModel, files: ModelParts, base: StoredModelRow | null): Promise<number> {
    if (base !== null) return base.contextSize;
    const { header, sha256 } = files;
    const [machines, served] = await Promise.all([this.#models().machines(undefined, ASK), this.#models().find(name, ASK)]);
    const offered = served?.model.sha256 === sha256 ? Math.min(served.model.contextSize, header.contextLength ?? 0) : 0;
    const settings = { ...DEFAULT_SETTINGS, ...(trustedOnly && { trustedOnly }), ...(pools.length > 0 && { pools }) };
    return Math.max(chooseContext(files, settings, machines), offered);
  }
}

/** @throws GridError BAD_REQUEST */
export function checkContext({ contextLength }: GgufHeader, contextSize: number | null): void {
  if (contextSize === null || contextSize <= (contextLength ?? contextSize)) return;
  throw new GridError('BAD_REQUEST', `the model supports a context of ${contextLength} tokens, not ${contextSize}`, {
    path: 'contextSize',
    fix: `ask for a context of at most ${contextLength} tokens`,
  });
}

export function nameTaken(name: string): GridError {
  return new GridError('CONFLICT', `the name ${name} is already used for another file`, {
    path: 'name',
    fix: `give another name, or delete the old model with \`corpgrid models rm ${name}\``,
  });
}

function noBase(name: string): GridError {
  return new GridError('NOT_FOUND', `the grid stores no model ${name} to apply the adapter to`, {
    path: 'base',
    fix: 'add it first with `corpgrid models pull SOURCE`; `corpgrid models` lists the models',
  });
}

function noPart({ sha256 }: ObjectRef): GridError {
  return new GridError('OBJECT_MISSING', `part ${sha256} of the file is not in the store`, { path: 'parts', fix: 'upload it again' });
}

import { isDeepStrictEqual } from 'node:util';

import { ASK } from '#actors/ask-deadlines.ts';
import type { Services } from '#actors/services.ts';
import { modelIdentityOf } from '#contract/inference/adapted-model.ts';
import { kindOf, type ModelKind } from '#contract/inference/model-kind.ts';
import type { ServerTraits } from '#contract/inference/model-server.ts';
import { DEFAULT_SETTINGS, type ModelSettings, permits } from '#contract/inference/model-settings.ts';
import { hasPassed, type ModelTrial } from '#contract/inference/model-trial.ts';
import { UPSTREAM_SIZE, UPSTREAM_CONTEXT } from '#contract/inference/models.ts';
import { areNamesakes, isReservedName } from '#contract/inference/name-rules.ts';
import { abilitiesFrom, type ServerAbility } from '#contract/inference/server-abilities.ts';
import type { ActorDefinition, Context } from '#runtime/actor/actor.ts';
import { sha256 as sha256Of } from '#runtime/identity/digest.ts';
import type { ModelRow } from '#store/rows.ts';
import { adaptersOf, withBaseLimits } from '#store/rules/base-limits.ts';
import type { ModelSettingsRow, StoredModelRow, ModelServerRow } from '#store/stored-models.ts';

import type { FoundModels } from './found-models.ts';
import { childId } from './child-id.ts';
import { imageInputOf } from './image-support.ts';
import type { KnownModel, ModelPoolArgs } from './model-pool.actor.ts';
import type {
  FoundModel,
  ModelsProtocol,
  ModelPoolProtocol,
  ModelPoolRef,
  ModelsRef,
  OfferedModel,
  ServingDevice,
} from './model-pool.protocol.ts';
import { definitionOf, isSelfContained } from './server-definition.ts';
import { variantsOf, withLargestContext } from './server-variants.ts';

export interface ModelsArgs {
  readonly services: Services<
    | 'firstOfferedModels'
    | 'listModelServers'
    | 'saveServerTraits'
    | 'listModelSettings'
    | 'listStoredModels'
    | 'modelsFirstSeen'
    | 'recordModels'
    | 'reputations'
    | 'updateStoredModel'
  >;
  readonly pool: ActorDefinition<typeof ModelPoolProtocol, ModelPoolArgs>;
  readonly serverJobs?: ModelPoolArgs['serverJobs'];
  readonly foundModels?: FoundModels;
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
  /** For a model whose server the grid starts. */
  server?: ModelServerRow | undefined;
  /** The server's `definitionOf`. */
  definition?: string;
  /** What devices have reported about the file, including those that have disconnected since. */
  kind?: ModelKind | undefined;
  /** The model's server has reported no context. */
  isContextAssumed?: true | undefined;
  /** The devices that offered the model with images, including those that have disconnected since. */
  readonly offering: Set<string>;
  /** The results of the last trial: the test requests that the pool runs after a load. */
  trial?: ModelTrial;
  /** No device had the model at the last check. */
  wasMissing: boolean;
}

/**
 * The pool and the settings of each model name.
 *
 * A name refers to one file: the one that the grid stores, or else the one that a connected device offered first. Another file offered
 * under the same name gets a hash prefix appended. So does a file whose name is reserved, or another model's alias. Once no device has the
 * first file, the second takes the name, which is refused until an admin confirms that. The name with the prefix never means another file.
 */
export class ModelCatalog {
  readonly #context: Context<typeof ModelsProtocol>;
  readonly #args: ModelsArgs;
  readonly #serving: ReadonlyMap<string, ServingDevice>;
  readonly #pools = new Map<string, Entry>();
  /** The model files that each connected device offers. */
  readonly #offers = new Map<string, Offer>();
  /** By model name, also of models that nobody offers now. */
  readonly #settings = new Map<string, ModelSettings>();
  /** The hash of the first model that agents have offered under each name. */
  #firstOffered = new Map<string, string>();
  #poolsStarted = 0;

  constructor(context: Context<typeof ModelsProtocol>, args: ModelsArgs, serving: ReadonlyMap<string, ServingDevice>) {
    this.#context = context;
    this.#args = args;
    this.#serving = serving;
  }

  get pools(): ReadonlyMap<string, Pick<Entry, 'model' | 'ref' | 'server'>> {
    return this.#pools;
  }

  settingsOf(name: string): ModelSettings {
    if (this.#pools.get(name)?.stored?.adapter == null) return this.#settings.get(name) ?? DEFAULT_SETTINGS;
    const rows = Array.from(this.#settings, ([model, settings]) => ({ name: model, settings }));
    return withBaseLimits(name, this.#storedRows(), rows);
  }

  find(name: string): FoundModel | null {
    // A model's own name takes precedence over another model's alias.
    const found =
      this.#pools.get(name) ?? [...this.#pools.values()].find(({ model }) => this.#settings.get(model.name)?.aliases.includes(name));
    if (found !== undefined) return this.#foundOf(found);
    const hashed = [...this.#pools.values()].find(({ model }) => hashedName(model.name, model.sha256) === name);
    // A request must get the settings and limits of the name that it has asked for.
    if (hashed === undefined || this.#settings.has(name) || this.#settings.has(hashed.model.name)) return null;
    return { ...this.#foundOf(hashed), fixedName: undefined };
  }

  all(): FoundModel[] {
    return Array.from(this.#pools.values(), (entry) => this.#foundOf(entry));
  }

  offered(offer: Offer): void {
    const { device, ref } = offer;
    const before = this.#offers.get(device);
    if (before?.ref === ref) return this.#changeOffer(before, offer);
    this.#offers.set(device, offer);
    this.#context.watch(ref, () => {
      // A newer session of the device may have replaced the offer already.
      if (this.#offers.get(device)?.ref === ref) this.#offers.delete(device);
    });
    this.#forwardOffer(offer);
  }

  /** Tells the pools of a new session. A device that still has the file of a stored model is preferred for its next load. */
  connected(device: ServingDevice): void {
    for (const entry of this.#pools.values()) {
      if (hasCached(device, entry)) entry.ref.offered(sessionOf(device));
      else entry.ref.back(sessionOf(device));
    }
  }

  /** Sets the creation time of an offered model. A stored model keeps that of its row. */
  firstSeen(model: ModelRow, at: number): void {
    for (const entry of this.#pools.values())
      if (entry.stored === null && entry.server === undefined && isServedBy(model, entry.model)) entry.createdAt = at;
  }

  /** The store's order replaces the one in which this coordinator has seen them. */
  firstOffered(recorded: ReadonlyMap<string, string>): void {
    this.#firstOffered = new Map([...this.#firstOffered, ...recorded]);
  }

  stored(row: StoredModelRow): void {
    const { name, size, contextSize, createdAt } = row;
    const sha256 = modelIdentityOf(row.sha256, row.adapter, sha256Of);
    const entry = this.#entryOf({ name, sha256, size, contextSize }, row);
    entry.stored = row;
    entry.createdAt = createdAt;
    entry.ref.stored(row);
    this.#configureAdapters(row);
  }

  /** A changed server gets a new pool, and the replicas of the old one finish their replies. */
  served(server: ModelServerRow): void {
    const { model: name, sha256 } = server.order;
    const former = this.#pools.get(name);
    const known = former?.server?.traits;
    if (former?.model.sha256 === sha256)
      return known === undefined || known.isInherited ? this.#setTraits(former, server.traits) : undefined;
    const entry = this.#open({ name, sha256, size: UPSTREAM_SIZE, contextSize: UPSTREAM_CONTEXT }, null);
    Object.assign(entry, { server, definition: definitionOf(server), createdAt: server.createdAt });
    this.#setTraits(entry, server.traits);
    former?.ref.close({ successor: entry.ref });
    this.#offerAgain(name);
  }

  configured({ name, settings: next }: ModelSettingsRow): void {
    const before = this.settingsOf(name);
    if (next === DEFAULT_SETTINGS) this.#settings.delete(name);
    else this.#settings.set(name, next);
    const entry = this.#pools.get(name);
    if (entry === undefined) return;
    this.#setTraits(entry, entry.server?.traits);
    const isSameLoad = before.sequences === next.sequences && before.kvCache === next.kvCache && before.split === next.split;
    if (entry.stored !== null && !isSameLoad) this.#entryOf(entry.model, entry.stored, true).createdAt = entry.createdAt;
    // New limits also apply to the completions that a replaced pool is finishing.
    entry.ref.configured(this.settingsOf(name));
    this.#configureAdapters(entry.stored);
  }

  removed(name: string): void {
    const entry = this.#pools.get(name);
    if (entry === undefined) return;
    entry.ref.stored(null);
    entry.stored = null;
    this.configured({ name, settings: DEFAULT_SETTINGS });
    // A device that offers its own copy of the file keeps the model available. Otherwise only running completions go on.
    if (entry.server !== undefined || !this.#isStoredOrOffered(entry)) return this.#close(name);
    if (!this.#isOfferedWithOtherContext(entry.model)) return;
    this.#close(name);
    this.#offerAgain(name);
  }

  #isOfferedWithOtherContext(model: ModelRow): boolean {
    return this.#offers
      .values()
      .some(({ models }) => models.some((one) => isServedBy(one, model) && one.contextSize !== model.contextSize));
  }

  /** Makes the stored models, the settings and the servers equal to these rows. */
  replaceStored(
    models: readonly StoredModelRow[],
    rows: readonly ModelSettingsRow[],
    servers: readonly ModelServerRow[],
    firsts: ReadonlyMap<string, string>,
  ): void {
    this.firstOffered(firsts);
    const kept = new Set([...models.map(({ name }) => name), ...servers.map(({ order }) => order.model)]);
    for (const [name, entry] of this.#pools) if ((entry.server ?? entry.stored) !== null && !kept.has(name)) this.removed(name);
    for (const name of this.#settings.keys())
      if (!rows.some((row) => row.name === name)) this.configured({ name, settings: DEFAULT_SETTINGS });
    for (const row of rows) this.configured(row);
    for (const row of models) this.stored(row);
    for (const row of servers) this.served(row);
  }

  /** Removes the models that no device has, if that was also the case at the previous check. */
  review(): void {
    for (const entry of this.#pools.values()) this.#removeIfGone(entry);
  }

  /** A model whose traits have changed is withdrawn and offered again, unless a running request has observed them. */
  #changeOffer(before: Offer, offer: Offer): void {
    const late = { takesTools: true, contextSize: 0, isContextAssumed: true };
    const isSame = (a: OfferedModel, b: OfferedModel): boolean =>
      a.name === b.name && isDeepStrictEqual({ ...a, ...late }, { ...b, ...late });
    const isIn = ({ models }: Offer, model: OfferedModel): boolean => models.some((other) => isSame(other, model));
    const gone = before.models.filter((model) => !isIn(offer, model));
    this.#offers.set(offer.device, { ...offer, models: offer.models.filter((model) => isIn(before, model)) });
    for (const entry of this.#pools.values()) {
      if (!gone.some((model) => isServedBy(model, entry.model))) continue;
      entry.ref.withdrawn(offer.device);
      if (!this.#isStoredOrOffered(entry)) this.#close(entry.model.name);
    }
    this.#offers.set(offer.device, offer);
    this.#forwardOffer({ ...offer, models: offer.models.filter((model) => !isIn(before, model)) });
  }

  #storedRows(): StoredModelRow[] {
    return [...this.#pools.values()].flatMap(({ stored }) => stored ?? []);
  }

  #configureAdapters(base: StoredModelRow | null): void {
    for (const { name } of adaptersOf(base, this.#storedRows())) this.#pools.get(name)?.ref.configured(this.settingsOf(name));
  }

  #removeIfGone(entry: Entry): void {
    if (this.#isStoredOrOffered(entry)) return void (entry.wasMissing = false);
    this.#context.pipe(entry.ref.report(undefined, ASK), (result) => {
      const { name } = entry.model;
      if (!result.ok || this.#isStoredOrOffered(entry) || this.#pools.get(name) !== entry) return;
      const isMissing = result.value.replicas.length === 0;
      if (isMissing && entry.wasMissing) this.#close(name);
      entry.wasMissing = isMissing;
    });
  }

  #isStoredOrOffered({ stored, server, model }: Entry): boolean {
    return (
      (server ?? stored) !== null || [...this.#offers.values()].some(({ models }) => models.some((offered) => isServedBy(offered, model)))
    );
  }

  #entryOf(wanted: ModelRow, stored: StoredModelRow | null = null, needsReload = false): Entry {
    const { name, sha256 } = wanted;
    const first = this.#pools.get(name);
    // Devices reload it when its context size, sequences, cache type or projector change.
    const replacesOwn = stored !== null && first?.stored === null && this.#isOfferedWithOtherContext(first.model);
    const isChanged =
      needsReload || replacesOwn || ((stored?.contextSize ?? null) !== null && first?.model.contextSize !== wanted.contextSize);
    const hasOtherProjector = stored !== null && first?.stored?.projector?.sha256 !== stored.projector?.sha256;
    if (first?.model.sha256 === sha256 && !isChanged && !hasOtherProjector) return first;
    const second = hashedName(name, sha256);
    const isTaken = first === undefined ? isReservedName(name) || this.#isAlias(name) : this.#isStoredOrOffered(first);
    if (stored === null && isTaken) return this.#pools.get(second) ?? this.#open({ ...wanted, name: second }, null);
    const former = [this.#pools.get(name), this.#pools.get(second)];
    this.#pools.delete(second);
    const entry = this.#open(wanted, stored);
    for (const one of former) one?.ref.close({ successor: entry.ref, isReload: one.model.sha256 === sha256 });
    this.#offerAgain(name);
    return entry;
  }

  #isAlias(name: string): boolean {
    return this.#settings.entries().some(([owner, { aliases }]) => owner !== name && aliases.some((alias) => areNamesakes(alias, name)));
  }

  /** Assigns the offered models of this name their names again. */
  #offerAgain(name: string): void {
    for (const offer of this.#offers.values())
      this.#forwardOffer({ ...offer, models: offer.models.filter((offered) => offered.name === name) });
  }

  #open(model: ModelRow, stored: StoredModelRow | null): Entry {
    // The id must be new, because an earlier pool of this name may still be finishing completions.
    const id = childId(++this.#poolsStarted, model.name);
    const known = (): KnownModel => ({
      stored: entry.stored,
      server: entry.server,
      offers: [...[...this.#serving.values()].filter((device) => hasCached(device, entry)).map(sessionOf), ...this.#offersOf(model)],
      settings: this.settingsOf(model.name),
    });
    const { services, pool, serverJobs, allModels = () => this.#context.self } = this.#args;
    const onTried = (trial: ModelTrial): void => void (entry.trial = trial);
    const args = { services, model, known, onTried, serving: this.#serving, allModels, serverJobs };
    const ref = this.#context.spawn({ id, actor: pool, restart: 'transient', args });
    const entry: Entry = { model, ref, createdAt: this.#context.clock.wall(), stored, offering: new Set(), wasMissing: false };
    this.#pools.set(model.name, entry);
    return entry;
  }

  #close(name: string): void {
    const entry = this.#pools.get(name);
    entry?.ref.close({ successor: null });
    this.#pools.delete(name);
    // Another upstream's model of this name takes it, and stays refused until an admin has confirmed that.
    if (entry?.model.size === UPSTREAM_SIZE && entry.server === undefined) this.#offerAgain(name);
  }

  #forwardOffer(offer: Offer): void {
    for (const offered of offer.models) {
      if (offered.replica !== undefined) {
        this.#forwardReplica(offer, offered);
        continue;
      }
      const { name, sha256, size, contextSize, images, kind, isContextAssumed } = offered;
      const model = { name, sha256, size, contextSize };
      const entry = this.#entryOf(model);
      if (!this.#firstOffered.has(name)) this.#firstOffered.set(name, sha256);
      entry.kind ??= kind;
      if (entry.model.contextSize === model.contextSize) entry.isContextAssumed = isContextAssumed;
      if (images === true) entry.offering.add(offer.device);
      else entry.offering.delete(offer.device);
      entry.ref.offered(offerOf(offer, offered));
    }
  }

  /** The replica of a removed or replaced server is no model. */
  #forwardReplica(offer: Offer, offered: OfferedModel): void {
    const { name, sha256, contextSize, isContextAssumed, kind, images = false, readsImages } = offered;
    const entry = this.#pools.get(name);
    if (entry?.server?.order.sha256 !== sha256) return;
    entry.ref.offered(offerOf(offer, offered));
    const traits = { contextSize, images, areImagesAssumed: readsImages !== true, isContextAssumed, kind };
    this.#setTraits(entry, traits);
    // After a failure, the next start stores them.
    this.#context.pipe(this.#args.services.store.saveServerTraits(sha256, traits), () => {});
  }

  /** The context that a server reports takes precedence over the one that an admin has set. */
  #setTraits(entry: Entry, traits: ServerTraits | undefined): void {
    if (entry.server === undefined) return;
    const reported = traits?.isContextAssumed === true ? undefined : traits?.contextSize;
    const contextSize = reported ?? this.settingsOf(entry.model.name).serverContext;
    entry.server = { ...entry.server, ...(traits && { traits }) };
    entry.kind = traits?.kind;
    entry.isContextAssumed = contextSize === undefined || undefined;
    // The pool shares this object.
    Object.assign(entry.model, { contextSize: contextSize ?? UPSTREAM_CONTEXT });
  }

  /** The offers of all devices that have the model's file. */
  #offersOf(model: ModelRow): KnownModel['offers'] {
    return [...this.#offers.values()].flatMap((offer) => {
      const offered = offer.models.find((one) => isServedBy(one, model));
      return offered === undefined ? [] : [offerOf(offer, offered)];
    });
  }

  #serverTraits({ model, stored }: Entry): Pick<FoundModel, ServerAbility | 'chatContextSize' | 'variants' | 'hasReadImages'> {
    if (stored !== null) return {};
    const variants = variantsOf(this.#permittedOffers(model.name, (one) => isServedBy(one, model)));
    // Each agent chooses the context of its own file.
    if (model.size !== UPSTREAM_SIZE) return { variants };
    const offered = [...this.#offers.values()].flatMap(({ models }) => models.find((one) => isServedBy(one, model)) ?? []);
    if (offered.length === 0) return { hasReadImages: false };
    return {
      ...abilitiesFrom((ability) => offered.every((one) => one[ability])),
      chatContextSize: offered.find(({ chatContextSize }) => chatContextSize)?.chatContextSize,
      variants,
      hasReadImages: offered.some(({ readsImages }) => readsImages),
    };
  }

  /** A device that may not run the model must not make its name ambiguous. */
  #permittedOffers(name: string, isWanted: (one: OfferedModel) => boolean): (OfferedModel & { readonly device: string })[] {
    const limits = this.settingsOf(name);
    return [...this.#offers.values()].flatMap(({ device, models }) =>
      permits(limits, this.#serving.get(device) ?? {}) ? models.filter(isWanted).map((one) => ({ ...one, device })) : [],
    );
  }

  #fixedNameOf({ model: { name, sha256 }, server, stored }: Entry): string | undefined {
    if ((server ?? stored) !== null) return undefined;
    const isNamesake = (other: ModelRow): boolean => areNamesakes(other.name, name) && other.sha256 !== sha256;
    const offered = this.#permittedOffers(name, (one) => !one.replica && isNamesake(one));
    const own = this.#pools.values().flatMap((entry) => ((entry.server ?? entry.stored) === null ? [] : [entry.model]));
    const isFirst = (this.#firstOffered.get(name) ?? sha256) === sha256;
    return isFirst && offered.length === 0 && !own.some(isNamesake) ? undefined : hashedName(name, sha256);
  }

  #foundOf(entry: Entry): FoundModel {
    const { ref, model, createdAt, stored: row, kind, offering, trial, server } = entry;
    const settings = this.settingsOf(model.name);
    const own = row === null ? ((model.size === UPSTREAM_SIZE ? settings.kind : undefined) ?? kind) : kindOf(row.header);
    const traits = {
      kind: own === 'text' && settings.template !== undefined ? 'chat' : own,
      isContextAssumed: entry.isContextAssumed,
      architecture: row?.header.architecture,
      images: imageInputOf({ stored: row, serving: this.#serving, offering }),
      hasReadImages: hasPassed(trial ?? row?.trial, 'images'),
      ...this.#serverTraits(entry),
      hasUnidentifiedWeights: model.size === UPSTREAM_SIZE && (server === undefined || !isSelfContained(server)),
      definition: entry.definition,
      fixedName: this.#fixedNameOf(entry),
    };
    // Until a server has run, it gets images but is not listed as reading them.
    const served =
      server &&
      ({
        isServer: true,
        images: server.traits?.images === false ? 'text only' : 'accepted',
        hasReadImages: server.traits?.images === true && server.traits.areImagesAssumed !== true,
      } as const);
    return withLargestContext({ pool: ref, model, createdAt, settings, ...traits, ...served });
  }
}

function sessionOf({ device, ref, capacity }: ServingDevice): KnownModel['offers'][number] {
  return { device, ref, capacity };
}

/** A cache counts only while the grid stores the model, so it never brings back one that an admin has removed. */
function hasCached({ cachedModels }: ServingDevice, { stored, model }: Entry): boolean {
  return stored !== null && cachedModels?.includes(model.sha256) === true;
}

function offerOf({ device, ref }: Offer, offered: OfferedModel): KnownModel['offers'][number] {
  const { sequences: capacity = Number.POSITIVE_INFINITY, needsBytes, layers, largeBatches, images, replica } = offered;
  return {
    device,
    ref,
    capacity,
    ...(images === true && { images }),
    ...(replica && { replica }),
    ...(needsBytes === undefined ? {} : { need: { needsBytes, layers, largeBatches } }),
  };
}

/** Whether a pool serves the offered file, under its own name or its `hashedName`. */
function isServedBy({ name, sha256 }: ModelRow, pool: ModelRow): boolean {
  return pool.sha256 === sha256 && (pool.name === name || pool.name === hashedName(name, sha256));
}

/** The name of a file whose own name already refers to another file. */
function hashedName(name: string, sha256: string): string {
  return `${name}@${sha256.slice(0, 8)}`;
}

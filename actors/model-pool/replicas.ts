import type { Services } from '#actors/services.ts';
import type { ModelNeed } from '#actors/services/models/model-need.ts';
import type { MemoryClaimant, Urgency } from '#actors/services/scheduling/memory-rule.ts';
import type { ModelBar } from '#contract/agent/model-bars.ts';
import { minReplicasOf, type ModelSettings, permits } from '#contract/inference/model-settings.ts';
import { haveSamePools, type WorkScope } from '#contract/pools/pool-rules.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { GridError } from '#runtime/errors.ts';

import { ReplicaArrival } from './arrival.ts';
import { deliveryOf } from './model-delivery.ts';
import type { ModelHosts } from './model-hosts.ts';
import type { Acquirer, ModelPoolProtocol, ModelPoolRef, HostingReport, ReplicaReport, ServingDevice } from './model-pool.protocol.ts';
import { loadable, mayLoad, retired, retryAt } from './model-pool.state.ts';
import { cannotLoadError, noReplicaError, type PoolSituation, UNAVAILABLE, whyNotOn, within } from './no-replica.ts';
import { awaitedOf, type ReplicaEntry, isLoadRunning, isLoadPending, isWanted, markFailed, newEntry } from './replica-entry.ts';
import { replicaReport } from './replica-report.ts';
import { ReplicaSpeeds } from './replica-speeds.ts';
import { WarmPrompts } from './warm-prompts.ts';

/** A replica that may be tried again within this time is worth waiting for. */
const WORTH_WAITING_MS = 5_000;
/** The idle time until a replica is unloaded. On an avoided device (in use, hot or on battery) it only spans two messages of a chat. */
export const IDLE_MS = 30 * 60_000;
export const AVOIDED_IDLE_MS = 60_000;

type StateOfReplica = Pick<Parameters<ModelPoolRef['state']>[0], 'state' | 'reason' | 'receivedBytes' | 'sequences' | 'cpuBytes'>;

/** A device session, and how many completions it runs at once. */
type Session = Pick<ReplicaEntry, 'device' | 'ref' | 'capacity'>;

export interface ReplicasArgs {
  readonly context: Context<typeof ModelPoolProtocol>;
  readonly services: Omit<Services, 'store'>;
  readonly hosts: ModelHosts;
  /** Called when queued requests may have become servable, or can no longer be served. */
  readonly changed: () => void;
}

/** Tracks one model's replicas, and decides where to load and unload them. The pool assigns requests to them. */
export class Replicas {
  readonly #args: ReplicasArgs;
  readonly #hosts: ModelHosts;
  /** The whole replicas, and the heads (last stages) of the split ones, by device. A head hides the whole replica of its device. */
  readonly #whole = new Map<string, ReplicaEntry>();
  readonly #heads = new Map<string, ReplicaEntry>();
  /** Devices that disconnected with the model ready. They load it again as soon as they reconnect. */
  readonly #disconnected = new Set<string>();
  /** Devices that had the model ready when they became avoided. They load it again afterwards. */
  readonly #suspended = new Set<string>();
  /** The model has been ready on some device, so a failure now may be temporary. */
  #hasRun = false;
  /** Devices that are excluded because of wrong completions. */
  quarantined: readonly string[] = [];
  readonly speeds = new ReplicaSpeeds();

  constructor(args: ReplicasArgs) {
    this.#args = args;
    this.#hosts = args.hosts;
  }

  get all(): ReplicaEntry[] {
    const whole = [...this.#whole.values()];
    return this.#heads.size === 0 ? whole : [...whole.filter(({ device }) => !this.#heads.has(device)), ...this.#heads.values()];
  }

  at(device: string): ReplicaEntry | undefined {
    return this.#heads.get(device) ?? this.#whole.get(device);
  }

  wholeAt(device: string): ReplicaEntry | undefined {
    return this.#whole.get(device);
  }

  /** Devices that get no requests: those in quarantine, and those outside the model's limits. */
  get excluded(): readonly string[] {
    if (permits(this.#hosts.settings, {})) return this.quarantined;
    return [...this.quarantined, ...this.all.flatMap(({ device }) => (this.#permits(device) ? [] : [device]))];
  }

  /** The replicas that must not serve the request. The stages of a split one are in the device pools of its head. */
  excludedFor({ exclude: given, scope, notAvoided, images }: Acquirer): readonly string[] {
    const exclude = images === true ? [...given, ...this.textOnly] : given;
    const excluded = [...this.excluded, ...this.all.flatMap(({ device }) => (this.#hosts.mayHave(device, scope) ? [] : device))];
    // The limits of another model cannot be checked for stages on other coordinators.
    if (scope.limits !== undefined) excluded.push(...this.#heads.keys());
    const avoided = notAvoided === true ? this.avoided : [];
    return this.withHeads(excluded.length + avoided.length === 0 ? exclude : [...exclude, ...excluded, ...avoided]);
  }

  /** Adds the heads of the split replicas that have a stage on one of the devices. */
  withHeads(devices: readonly string[]): readonly string[] {
    if (this.#heads.size === 0 || devices.length === 0) return devices;
    const heads = [...this.#heads.values()].filter(({ split }) => split?.devices.some((device) => devices.includes(device)));
    return [...new Set([...devices, ...heads.map(({ device }) => device)])];
  }

  /** The replicas that may be assigned requests. */
  get assignable(): ReplicaEntry[] {
    return this.all.filter(
      (r) => r.state === 'ready' && !r.draining && !r.isYielding && !this.quarantined.includes(r.device) && this.#permits(r.device),
    );
  }

  hasAssignable(exclude: readonly string[]): boolean {
    return this.assignable.some(({ device }) => !exclude.includes(device));
  }

  /** Starts or ends the draining of a replica. It is unloaded once its last completion has left. */
  drain(entry: ReplicaEntry, on: boolean, coolsDown: boolean): void {
    entry.draining = on;
    entry.coolsDown = coolsDown;
    this.releaseIfUnneeded(entry);
  }

  /** The replicas that are downloading or loading, and are worth waiting for. */
  get awaited(): ReplicaEntry[] {
    return awaitedOf(this.all, this.#args.context.clock.now());
  }

  /** Whether a replica outside `exclude` will be ready soon: it is loading, or its host crashed and is about to restart. */
  comesSoon(exclude: readonly string[]): boolean {
    const now = this.#args.context.clock.now();
    const others = this.all.filter(({ device }) => !exclude.includes(device));
    return awaitedOf(others, now).length > 0 || others.some((r) => r.state === 'failed' && mayLoad(r, now + WORTH_WAITING_MS));
  }

  /** The devices to avoid, whether or not they have the model. */
  get avoided(): string[] {
    const known = [...this.#hosts.serving.values(), ...this.all];
    return known.flatMap(({ device, avoided }) => (avoided ? [device] : []));
  }

  /** Devices on which the model does not accept images, whether or not they have it. */
  get textOnly(): string[] {
    return [...new Set([...this.#hosts.serving.keys(), ...this.#whole.keys()])].filter(
      (device) => this.#heads.has(device) || !this.#hosts.acceptsImages(device),
    );
  }

  offered({ need, images, ...session }: Session & { readonly need?: ModelNeed; readonly images?: boolean }): void {
    this.#hosts.offered(session.device, need, images === true);
    const known = this.#whole.get(session.device);
    // `resume` has already added this session.
    if (known?.ref === session.ref) known.capacity = known.sequences ?? session.capacity;
    else if (!this.resume(session)) this.enter(session);
    const entry = this.#whole.get(session.device);
    if (entry !== undefined) entry.hasFile = true;
  }

  /** Removes a whole replica without telling its device. */
  forget(device: string): ReplicaEntry | undefined {
    const entry = this.#whole.get(device);
    this.#whole.delete(device);
    return entry;
  }

  /** At the start of a session, reloads the model if the device had it ready before. Returns whether it did. */
  resume(session: Session): boolean {
    const { device, ref } = session;
    // The new session may arrive before the old one has ended.
    const before = this.#whole.get(device);
    const reloads = this.#disconnected.delete(device) || (before !== undefined && before.ref !== ref && isWanted(before));
    if (reloads) this.load(this.enter(session));
    return reloads;
  }

  enter(session: Parameters<typeof newEntry>[0]): ReplicaEntry {
    const { device, ref } = session;
    const entry = newEntry(session, this.#hosts.serving.get(device), this.#newArrival());
    this.#whole.set(device, entry);
    this.#args.context.watch(ref, () => {
      // A newer session of the device may have replaced the entry already.
      if (this.#whole.get(device)?.ref === ref) {
        if (isWanted(entry)) this.#disconnected.add(device);
        this.#suspended.delete(device);
        this.#whole.delete(device);
      }
      this.#args.changed();
    });
    return entry;
  }

  enterSplit(session: Pick<ReplicaEntry, 'device' | 'ref'>, split: NonNullable<ReplicaEntry['split']>): ReplicaEntry {
    const entry: ReplicaEntry = { ...newEntry(session, undefined, this.#newArrival()), state: 'loading', split };
    this.#heads.set(session.device, entry);
    return entry;
  }

  leaveSplit(entry: ReplicaEntry): void {
    entry.state = 'offered';
    if (this.#heads.get(entry.device) === entry) this.#heads.delete(entry.device);
  }

  /** Applies settings that need no reload. Completions on devices outside new limits move at once. */
  configure(settings: ModelSettings): void {
    this.#hosts.settings = settings;
    for (const entry of this.#whole.values())
      if (!this.#hosts.permits(entry.device) && (entry.state === 'ready' || isLoadPending(entry))) this.release(entry);
  }

  /** An administrator's request for one more replica, on this device or on the best one. @throws GridError CONFLICT */
  loadOn(device: string | undefined, eligible: (device: string) => boolean = () => true): void {
    if (device !== undefined && !this.#mayLoadOn(device))
      throw cannotLoadError(this.#hosts.model.name, device, this.#hosts.whyNoLoad(device, this.#heads.has(device)));
    const given = device === undefined || this.#hosts.stored === null ? undefined : this.#hosts.serving.get(device);
    const entry = device === undefined ? this.#nextToLoad(eligible) : (this.#whole.get(device) ?? (given && this.enter(given)));
    if (entry === undefined) throw cannotLoadError(this.#hosts.model.name, device, whyNotOn(this.#situation, device));
    if (entry.draining) throw cannotLoadError(this.#hosts.model.name, device, UNAVAILABLE);
    if (entry.state === 'offered' || entry.state === 'failed') this.load(entry);
  }

  /**
   * Loads a replica for a waiting request on a device that is not excluded, unless such a device is already loading and will be ready soon.
   */
  loadFor(exclude: readonly string[], scope: WorkScope, claimant: MemoryClaimant): 'loading' | 'later' | 'nowhere' {
    const { context, changed } = this.#args;
    const others = this.all.filter((r) => !exclude.includes(r.device));
    const now = context.clock.now();
    const next = this.#loadForQueue(
      others.filter(isLoadRunning),
      (device) => this.#hosts.mayHave(device, scope) && !exclude.includes(device),
    );
    if (next !== undefined) this.load(next, { claimant });
    if (next !== undefined || others.some(isLoadRunning)) return 'loading';
    const failed = others.filter((r) => r.state === 'failed' && r.hold === undefined && !r.draining && this.#mayLoadOn(r.device));
    const soonest = Math.min(...failed.map(retryAt));
    if (!(soonest - now <= WORTH_WAITING_MS)) return 'nowhere';
    context.after(Math.max(1, soonest - now), changed);
    return 'later';
  }

  /** The replicas outside `exclude` that lack only their memory: other work occupies it (`hold`), or is about to get it. */
  lackingMemory(exclude: readonly string[]): ReplicaEntry[] {
    return this.all.filter((r) => (r.hold ?? r.isYielding) && !r.draining && !exclude.includes(r.device) && this.#mayLoadOn(r.device));
  }

  /** Whether a machine outside `exclude` could serve the model once it has cooled down. */
  coolsDown(exclude: readonly string[], scope?: WorkScope): boolean {
    return [...this.#hosts.serving.values()].some((one) => {
      const known = this.#whole.get(one.device);
      // A device notifies the pools of its replicas before it updates `serving`, so the entry is more recent.
      const { coolsDown } = known ?? one;
      if (coolsDown !== true || exclude.includes(one.device) || !this.#mayLoadOn(one.device)) return false;
      if (scope !== undefined && !this.#hosts.mayHave(one.device, scope)) return false;
      if (known !== undefined) return known.state !== 'failed';
      return this.#hosts.canHold({ ...one, draining: false });
    });
  }

  /** Loads up to `count` more whole replicas, on devices that are not avoided. Returns whether there was a device for one. */
  grow(count: number, exclude: ReadonlySet<string> = new Set(), claimant?: MemoryClaimant): boolean {
    for (const entry of this.all) entry.retiring = false;
    const isAvoided = (device: string): boolean => (this.#whole.get(device) ?? this.#hosts.serving.get(device))?.avoided === true;
    for (let n = 0; n < count; n++) {
      const next = this.#nextToLoad((device) => !isAvoided(device) && !this.quarantined.includes(device) && !exclude.has(device));
      if (next === undefined) return n > 0;
      this.load(next, { claimant });
    }
    return true;
  }

  /** Whether the model has fewer replicas than are to be kept loaded. */
  get isBelowMinReplicas(): boolean {
    return this.assignable.length + this.all.filter(isLoadPending).length < minReplicasOf(this.#hosts.settings);
  }

  /** Whether the model would have too few replicas without this one. The machine's user still has priority. */
  isRequired(entry: ReplicaEntry): boolean {
    const others = this.assignable.filter((other) => other !== entry && !other.avoided && !other.retiring);
    return !entry.avoided && !entry.draining && others.length < minReplicasOf(this.#hosts.settings);
  }

  shrink(): void {
    this.#suspended.clear();
    const entry = retired(this.assignable, (r) => this.speeds.usualMs(r));
    if (entry === undefined || this.isRequired(entry)) return;
    this.#args.services.log.info({ model: this.#hosts.model.name, device: entry.device }, 'unloaded a replica that is no longer needed');
    entry.retiring = true;
    this.releaseIfUnneeded(entry);
  }

  load(entry: ReplicaEntry, urgency: Urgency = {}): void {
    const { context, services, changed } = this.#args;
    const { model } = this.#hosts;
    if (!this.#mayLoadOn(entry.device)) return;
    entry.state = 'loading';
    entry.arrival = this.#newArrival();
    entry.doneBytes = undefined;
    Object.assign(entry, { loadingAt: context.clock.now(), claimant: urgency.claimant, isStarted: false });
    if (urgency.waits !== true) entry.hold = undefined;
    services.log.info({ model: model.name, device: entry.device }, 'loading model');
    const order = { model: model.name, sha256: model.sha256, pool: context.self, urgency, ...this.#hosts.needAt(entry.device) };
    const stored = this.#hosts.storedFor(entry.device);
    if (stored === null) return void entry.ref.loadModel(order);
    // The download URLs are always sent, because only the device knows whether it still has the file.
    context.pipe(deliveryOf(services.objects, stored, model.contextSize), (result) => {
      // Meanwhile the device may have been drained, or its memory given to other work.
      if (this.#whole.get(entry.device) !== entry || entry.state !== 'loading') return;
      if (result.ok) return void entry.ref.loadModel({ ...order, file: result.value });
      services.log.warn({ model: model.name, error: result.error }, 'the model’s file could not be handed out');
      entry.hold = undefined;
      this.#failed(entry, 'the grid’s object store does not answer');
      changed();
    });
  }

  /** Applies a device's report on its replica. */
  state(entry: ReplicaEntry, { state, reason = 'unknown', receivedBytes, sequences, cpuBytes }: StateOfReplica): void {
    entry.doneBytes = receivedBytes;
    entry.isStarted = true;
    // A report of the engine's progress changes no state, and does not extend the time that a load may take.
    if (state === 'loading' && receivedBytes !== undefined) return;
    entry.sequences = sequences;
    entry.cpuBytes = cpuBytes;
    if (sequences !== undefined && sequences !== entry.capacity) {
      entry.capacity = sequences;
      entry.warm = new WarmPrompts(sequences);
    }
    if (state === 'loading' || state === 'downloading') entry.arrival.onProgress(receivedBytes, this.#args.context.clock.now());
    if (state !== 'unloaded' && state !== 'failed') entry.hasFile = state !== 'downloading';
    if (state === 'failed') this.#failed(entry, reason);
    else entry.state = state === 'unloaded' ? 'offered' : state;
    // A replica that is not ready has no cached prompts.
    if (entry.state !== 'ready') entry.warm.forget();
    if (state !== 'ready') return;
    this.#hasRun = true;
    entry.retiring = false;
    entry.reason = '';
    entry.usedAt = this.#args.context.clock.now();
    // Release the replicas that served only because no other could.
    for (const other of this.all) if (other !== entry) this.releaseIfUnneeded(other);
  }

  /** Frees the replica's memory. It gets no further requests, and is loaded again on demand. */
  release(entry: ReplicaEntry): void {
    Object.assign(entry, { state: 'offered', reason: '', hold: undefined, isYielding: false });
    entry.warm.forget();
    this.#args.services.log.info({ model: this.#hosts.model.name, device: entry.device }, 'unloading model');
    if (entry.split === undefined) this.#unload(entry);
    else entry.split.unload();
  }

  /** An administrator's request to unload on this device, or on all. It also cancels the reloads of lost and crashed replicas. */
  unloadOn(device: string | undefined): void {
    for (const lost of [this.#disconnected, this.#suspended]) {
      if (device === undefined) lost.clear();
      else lost.delete(device);
    }
    for (const entry of this.all) {
      if (device !== undefined && entry.device !== device) continue;
      if (entry.state === 'ready' || isLoadPending(entry)) this.release(entry);
      else Object.assign(entry, { state: 'offered', hold: undefined });
    }
  }

  /** Unloads a draining replica, or an avoided or surplus one while others can serve; with `endsLoad`, even before it is ready. */
  releaseIfUnneeded(entry: ReplicaEntry, endsLoad = false): void {
    const isLoadingWhole = isLoadPending(entry) && entry.split === undefined;
    if ((entry.draining && isLoadPending(entry)) || (isLoadingWhole && this.#loadBanOf(entry.device))) return this.release(entry);
    if (entry.active + entry.vocabularyTasks > 0 || (entry.state !== 'ready' && !(isLoadingWhole && endsLoad))) return;
    // A replica in other device pools may serve other tenants.
    const isPeer = ({ device }: ReplicaEntry): boolean => haveSamePools(this.#hosts.poolsOf(device), this.#hosts.poolsOf(entry.device));
    const others = this.assignable.some((r) => r !== entry && !r.avoided && !r.retiring && isPeer(r));
    if (entry.draining || entry.isYielding === true || ((entry.avoided || entry.retiring) && others)) this.release(entry);
  }

  /** Marks a device as preferring no load, or clears the mark. */
  avoid(entry: ReplicaEntry, on: boolean): void {
    const wasAvoided = entry.avoided;
    entry.avoided = on;
    if (on) {
      if (isWanted(entry)) this.#suspended.add(entry.device);
      this.releaseIfUnneeded(entry, !wasAvoided);
      this.releaseIdle();
    } else if (!entry.draining && !this.#loadBanOf(entry.device) && this.#suspended.delete(entry.device) && entry.state === 'offered')
      this.load(entry);
  }

  /** Unloads a model that has been unused for a long time. */
  releaseIdle(): void {
    const now = this.#args.context.clock.now();
    for (const entry of this.all) {
      const idleMs = entry.avoided ? AVOIDED_IDLE_MS : (entry.server?.idleMs ?? IDLE_MS);
      if (entry.state !== 'ready' || entry.active > 0 || now - entry.usedAt < idleMs || this.isRequired(entry)) continue;
      // An idle replica is not reloaded when its machine accepts load again.
      this.#suspended.delete(entry.device);
      this.release(entry);
    }
  }

  /** The error for a request that gets no replica. */
  whyNot({ images, scope }: Pick<Acquirer, 'images' | 'scope'>, whyNotSplit: string): GridError {
    const forImages = images ? this.#hosts.whyNoImages() : null;
    const situation = within(this.#situation, this.#hosts.insideText(scope), (device) => this.#hosts.mayHave(device, scope));
    return forImages ?? noReplicaError(situation, this.#hasRun, whyNotSplit);
  }

  get #situation(): PoolSituation {
    return {
      ...this.#hosts.situation,
      replicas: this.all,
      hasQuarantine: this.quarantined.length > 0,
      permits: (device) => this.#permits(device),
      pools: this.#hosts.settings.pools,
      bases: this.#hosts.settings.baseLimits?.map(({ model }) => model),
    };
  }

  /** @param waiting acquirers in the pool's queues */
  report(waiting: number, split: readonly ReplicaReport[]): HostingReport {
    const { model, stored, report } = this.#hosts;
    const whole = [...this.#whole.values()].filter(({ device }) => !split.some((replica) => replica.device === device));
    const slots = new Map(this.assignable.map(({ device, capacity }) => [device, capacity]));
    const soon = this.#devicesReadySoon;
    return {
      ...report,
      replicas: [...split, ...whole.map((entry) => replicaReport(entry, (stored ?? model).size))],
      room: {
        waiting,
        slots,
        soon,
        usualMs: this.speeds.recent(this.assignable, this.#args.context.clock.now()),
        members: this.#hosts.membersOf([...slots.keys(), ...soon]),
        avoided: this.avoided,
        textOnly: this.textOnly,
      },
    };
  }

  #permits(device: string): boolean {
    // The pipeline of a head checks all of its stages.
    return this.#heads.has(device) || this.#hosts.permits(device);
  }

  #mayLoadOn(device: string): boolean {
    return this.#hosts.settings.split === undefined && !this.#heads.has(device) && this.#permits(device) && !this.#loadBanOf(device);
  }

  #loadBanOf(device: string): ModelBar | undefined {
    return this.#hosts.serving.get(device)?.bar;
  }

  /** Serving devices that could download the file and have no replica entry yet. */
  get #devicesWithoutEntry(): ServingDevice[] {
    return this.#hosts.stored === null
      ? []
      : [...this.#hosts.serving.values()].filter(({ device }) => !this.#whole.has(device) && this.#mayLoadOn(device));
  }

  get #devicesReadySoon(): string[] {
    const now = this.#args.context.clock.now();
    const known = this.all.filter((r) => (isLoadRunning(r) ? !r.draining && !r.arrival.isLate(now) : mayLoad(r, now + WORTH_WAITING_MS)));
    const fresh = this.#devicesWithoutEntry.filter((one) => this.#hosts.canHold(one));
    return [...known, ...fresh].flatMap(({ device }) =>
      this.quarantined.includes(device) || !this.#permits(device) || this.#loadBanOf(device) ? [] : [device],
    );
  }

  /** The replica to load next, among the devices that are `eligible`. */
  #nextToLoad(eligible: (device: string) => boolean): ReplicaEntry | undefined {
    const known = this.all.filter(({ device }) => eligible(device) && this.#mayLoadOn(device));
    const fresh = this.#devicesWithoutEntry.filter(({ device }) => eligible(device));
    const best = this.#hosts.best(known, fresh, this.#args.context.clock.now(), (r) => this.speeds.usualMs(r));
    return best === undefined || 'state' in best ? best : this.enter(best);
  }

  /** One load serves all queued requests. A second one starts only where it would finish sooner. */
  #loadForQueue(loading: readonly ReplicaEntry[], eligible: (device: string) => boolean): ReplicaEntry | undefined {
    const now = this.#args.context.clock.now();
    if (loading.length === 0) return this.#nextToLoad(eligible);
    if (!loading.every(({ arrival }) => arrival.isLong(now))) return undefined;
    const withFile = loadable(
      this.all.filter(({ device, hasFile, avoided }) => hasFile && !avoided && eligible(device) && this.#mayLoadOn(device)),
      now,
    );
    return withFile ?? (awaitedOf(loading, now).length === 0 ? this.#nextToLoad(eligible) : undefined);
  }

  #newArrival(): ReplicaArrival {
    return new ReplicaArrival(this.#hosts.model.size, this.#args.context.clock.now());
  }

  #unload({ ref, server }: ReplicaEntry): void {
    if (server !== undefined) return server.stop();
    ref.unloadModel({ model: this.#hosts.model.name, pool: this.#args.context.self });
  }

  #failed(entry: ReplicaEntry, reason: string): void {
    const { context } = this.#args;
    if (!markFailed(entry, reason, context.clock.now())) return;
    context.after(entry.retryMs, () => {
      if (this.#whole.get(entry.device) === entry && entry.state === 'failed' && !entry.draining) this.load(entry);
    });
  }
}

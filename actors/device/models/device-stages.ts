import type { MemoryClaimant } from '#actors/services/scheduling/memory-rule.ts';
import { ASK } from '#actors/ask-deadlines.ts';
import type { AgentHello, ToAgent } from '#contract/agent/agent-link.ts';
import {
  type CachedSlice,
  isSameStage,
  MAX_LISTED_SLICES,
  type StageInventory,
  type StageMessage,
  STAGES,
  type StageSpec,
} from '#contract/agent/stage-link.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { BadFrame } from '#contract/inference/stage-frame.ts';
import { haveSamePools } from '#contract/pools/pool-rules.ts';
import type { Context, Handlers, Reply } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';

import type { DeviceModels } from './device-models.ts';
import type { DeviceProtocol, DeviceRef } from '../device.protocol.ts';
import { MIN_GPU_SHARE } from './load-choices.ts';
import type { MemoryPool } from './memory-pools.ts';
import type { ModelMemory } from './model-memory.ts';
import { backendsOf, engineOn } from './stage-backends.ts';
import {
  type StageBackend,
  CLAIM_MS,
  type RouteStage,
  type StageClaim,
  type StageCondition,
  type StageEvent,
  stageKeyOf,
  type StageCapacity,
  type StageStatus,
} from './stage.protocol.ts';
import { newStage, type Stage, summaryOf } from './stage-entry.ts';
import { StageRoute } from './stage-route.ts';

type StageHandlers = Pick<
  Handlers<typeof DeviceProtocol>,
  'stageCapacity' | 'reserveStage' | 'loadStage' | 'routeStage' | 'holdStage' | 'releaseStage' | 'keepStage' | 'stageStatus' | 'stageFrame'
>;

export interface DeviceStagesArgs {
  readonly context: Context<typeof DeviceProtocol>;
  readonly device: string;
  readonly hello: AgentHello;
  readonly models: DeviceModels;
  readonly command: (message: ToAgent) => boolean;
  /** Removes a command that has not been sent yet. Returns whether there was one. */
  readonly withdraw: (wanted: (message: ToAgent) => boolean) => boolean;
  readonly condition: () => StageCondition;
  /** The device pools that the device is in now. */
  readonly devicePools: () => readonly string[];
  /** The head of this model has a new route. */
  readonly rerouted: (model: string, stages: readonly RouteStage[]) => void;
  /** The head of this model has left its pipeline while its agent is disconnected, and so cannot end its generations itself. */
  readonly headLost: (model: string) => void;
  /** A stage has come or gone, or has become busy or idle. */
  readonly changed: () => void;
  /** Notifies the planners that the device's speed or its loaded stages have changed. */
  readonly announce: () => void;
}

const EXPIRY_CHECK_MS = 5_000;
/** How long an `awaitStage` message stays in effect. A model's pool repeats it about every second. */
const AWAITED_MS = 5_000;
const ORPHAN_MS = 30 * 60_000;
/** A machine that its user needs keeps an orphan only for a failover that is already in progress. */
const AVOIDED_ORPHAN_MS = 20_000;
/** The agent gets the flow-control credit of a larger frame only when the next device's coordinator has it. */
const SMALL_FRAME_BYTES = 64 * 1024;

/** The stages of split models on one device, at most one per model. stage-entry.ts describes their states. */
export class DeviceStages {
  readonly #args: DeviceStagesArgs;
  readonly #memory: ModelMemory;
  readonly #memoryPools: readonly MemoryPool[];
  readonly #stages = new Map<string, Stage>();
  /** The models of the stages that the agent is unloading, by stage id. */
  readonly #unloading = new Map<number, string>();
  #handlers: StageHandlers | undefined;
  readonly #speeds: StageInventory['speeds'];
  #cached: readonly CachedSlice[];
  #checksExpiries = false;
  #nextId = 0;
  readonly #isSupported: boolean;

  constructor(args: DeviceStagesArgs) {
    this.#args = args;
    const { capabilities, stages } = args.hello;
    this.#isSupported = capabilities.features?.includes(STAGES) === true;
    this.#speeds = { ...stages?.speeds };
    this.#cached = stages?.cached ?? [];
    ({ memory: this.#memory, memoryPools: this.#memoryPools } = args.models.shareLedger({
      load: (model, gpus) => this.#granted(model, gpus),
      requestEviction: (model, claimant) => this.#evict(model, claimant),
      refuse: (model, reason) => this.#refused(model, reason),
    }));
    for (const { spec, memoryBytes, gpus, route } of this.#isSupported ? (stages?.loaded ?? []) : []) {
      Object.assign(this.#add(spec), { state: 'ready', memoryBytes, gpus, lastRoute: route } satisfies Partial<Stage>);
      this.#memory.state(stageKeyOf(spec.model), 'ready', memoryBytes, gpus);
    }
  }

  /** The stages that the device has, one for each model. */
  get held(): StageSpec[] {
    return Array.from(this.#stages.values(), ({ spec }) => spec);
  }

  get summaries(): DeviceSummary['models'] {
    return Array.from(this.#stages.values(), summaryOf);
  }

  /** The number of stages that belong to a pipeline. */
  get owned(): number {
    return this.#stages.size === 0 ? 0 : [...this.#stages.values()].filter(({ owner }) => owner !== null).length;
  }

  get isBusy(): boolean {
    return this.#stages.size > 0 && [...this.#stages.values()].some(({ busyAt }) => busyAt !== null);
  }

  /** The backends on which the device could run a stage if all of its memory were free. Undefined if its agent runs no stages. */
  get backends(): StageBackend[] | undefined {
    if (!this.#isSupported) return undefined;
    return this.#backends(this.#memoryPools.map(({ totalBytes, overheadBytes }) => Math.max(0, totalBytes - overheadBytes)));
  }

  /** The stages that compute a generation of this model here. Empty if they are unknown, undefined if the device has no head of it. */
  routeOf(model: string, isRevived: boolean): readonly RouteStage[] | undefined {
    const stage = this.#stages.get(model);
    if (stage?.spec.isHead !== true) return undefined;
    return isRevived ? [] : stage.owner?.stages;
  }

  /** Notifies the owners that the machine's condition has changed. */
  conditionChanged(): void {
    for (const stage of this.#stages.values()) {
      if (stage.owner === null && this.#args.condition().draining) this.#unload(stage);
      else this.#tellStatus(stage);
    }
  }

  /** Unloads all stages. Their pipelines replace them. */
  evict(reason: string): void {
    for (const stage of this.#stages.values()) {
      this.#tellOwner(stage, { type: 'failed', reason });
      this.#unload(stage);
    }
  }

  /** Calls `consumed` when the agent may have the message's flow-control credit back. */
  fromAgent(message: StageMessage, consumed: () => void): void {
    const stage = [...this.#stages.values()].find(({ id }) => id === message.stage);
    if (message.type === 'frame' && stage !== undefined) return this.#forward(stage, message.frame, consumed);
    consumed();
    if (message.type === 'stageState') return stage === undefined ? this.#confirmUnload(message) : this.#applyState(stage, message);
    if (stage === undefined) return;
    if (message.type === 'routeFailed') {
      const { type, route, code, reason } = message;
      if (stage.route?.admitsFailure(message) === true) this.#tellOwner(stage, { type, route, code, reason });
    } else if (message.type === 'stageSpeed') {
      this.#speeds[stage.gpus.length > 0 ? 'gpu' : 'cpu'] = message.bytesPerSecond;
      this.#args.announce();
    }
  }

  handlers(): StageHandlers {
    const { context, command } = this.#args;
    return (this.#handlers ??= {
      stageCapacity: ({ model, table, claimant }) => this.#capacity(model, table, claimant),
      reserveStage: (order) => context.answerLater<StageStatus>((reply) => this.#reserve(order, reply)),
      loadStage: ({ slice, readBytes, ...claim }) => {
        const stage = this.#stageOfClaim(claim);
        if (stage === undefined || stage.state === 'wanted') return;
        if (stage.state === 'reserved') stage.state = 'loading';
        stage.slice = { table: slice.table.sha256, ...slice.layers };
        command({ type: 'loadStage', stage: stage.id, spec: stage.spec, slice, gpus: [...stage.gpus], readBytes });
      },
      routeStage: ({ route, next, stages, ...claim }) => {
        const stage = this.#stageOfClaim(claim);
        if (stage?.owner?.isConfirmed !== true || route <= stage.lastRoute) return false;
        this.#endRoute(stage);
        stage.route = new StageRoute(route, next, stage.spec.isHead);
        stage.lastRoute = route;
        if (!stage.spec.isHead) return true;
        stage.owner.stages = stages;
        this.#args.rerouted(claim.model, stages);
        return command({
          type: 'routeStages',
          model: claim.model,
          route,
          stages: stages.map(({ device, from, to }) => ({ device, from, to })),
        });
      },
      holdStage: (claim) => {
        const stage = this.#stageOfClaim(claim);
        if (stage === undefined) return;
        this.#endRoute(stage);
        command({ type: 'holdStages', model: claim.model });
      },
      releaseStage: ({ model, pipeline, keepsWeights }) => {
        const stage = this.#stages.get(model);
        if (stage === undefined || (stage.owner !== null && stage.owner.pipeline !== pipeline)) return;
        if (keepsWeights) this.#makeOrphan(stage);
        else this.#unload(stage);
      },
      keepStage: (model) => this.#memory.evictionRefused(stageKeyOf(model)),
      stageStatus: (claim) => {
        const stage = this.#stageOfClaim(claim);
        if (stage === undefined) return null;
        stage.since = context.clock.now();
        return this.#statusOf(stage);
      },
      stageFrame: ({ route, frame, ...claim }) => {
        const stage = this.#stageOfClaim(claim);
        if (stage?.route?.number !== route) return;
        stage.route.sentToStage(frame);
        this.#markBusy(stage);
        command({ type: 'frame', stage: stage.id, frame });
      },
    });
  }

  awaitShards(model: string, bytes: number): void {
    const fits = (free: readonly number[]): boolean => this.#backends(free).some(({ freeBytes }) => freeBytes >= bytes);
    this.#memory.awaitShards(stageKeyOf(model), fits, AWAITED_MS);
  }

  #capacity(model: string, table: string | undefined, claimant: MemoryClaimant | undefined): StageCapacity {
    const stage = this.#stages.get(model);
    const backends = this.#backends(this.#memory.reclaimable([model, stageKeyOf(model)], claimant));
    const { gpus } = this.#args.hello.capabilities;
    const gpuBytes = backends.length > 1 ? (backends[0]?.freeBytes ?? 0) : 0;
    const mainBytes = backends.at(-1)?.freeBytes ?? 0;
    const offloadBytes = Math.min(gpuBytes / MIN_GPU_SHARE, gpuBytes + mainBytes);
    return {
      backends: this.#isSupported && !this.#args.condition().isDisconnected ? backends : [],
      // The capacity once the residencies of other models end (`turn`), and without any model or job (`other`).
      later: {
        turn: this.#backends(this.#memory.freeAfterResidencies(claimant)),
        other: this.#backends(this.#memory.freeAfterResidencies(claimant, 'anything')),
      },
      withoutShards: this.#backends(this.#memory.freeAfterResidencies(claimant, 'jobs')),
      holders: this.#memory.holders(claimant),
      wholeBytes: Math.max(gpuBytes, mainBytes, offloadBytes),
      isTaken: stage !== undefined && stage.owner !== null,
      orphan: stage?.owner === null ? { spec: stage.spec, engine: engineOn(gpus, stage.gpus) } : null,
      cached: this.#cached.filter((slice) => slice.table === table).map(({ from, to }) => ({ from, to })),
    };
  }

  #backends(free: readonly number[]): StageBackend[] {
    return backendsOf(this.#args.hello.capabilities.gpus, this.#memoryPools, free, this.#speeds);
  }

  #reserve(order: Parameters<DeviceRef['reserveStage']>[0], reply: Reply<StageStatus>): void {
    const { spec, pool, pipeline, bytes, devicePools, waits } = order;
    const { context, condition } = this.#args;
    const known = this.#stages.get(spec.model);
    if (!this.#isSupported || condition().draining)
      return reply.reject(new GridError('CONFLICT', 'the device accepts no stages of split models now'));
    if (!haveSamePools(devicePools, this.#args.devicePools()))
      return reply.reject(new GridError('CONFLICT', 'the device’s pools have changed'));
    if (known?.owner != null) return reply.reject(new GridError('CONFLICT', 'the device has a stage of another replica of the model'));
    const isLoaded = known !== undefined && isSameStage(known.spec, spec);
    if (known !== undefined && !isLoaded) this.#unload(known);
    const stage = isLoaded ? known : this.#add(spec);
    const unwatch = context.watch(pool, () => {
      if (this.#stageOfClaim({ model: spec.model, pipeline }) === stage) this.#makeOrphan(stage);
    });
    stage.owner = { pool, pipeline, unwatch, reply };
    stage.since = context.clock.now();
    if (isLoaded) this.#granted(spec.model, stage.gpus);
    else this.#memory.want(stageKeyOf(spec.model), { bytes, layers: spec.to - spec.from, ...(waits && { claimant: 'request', waits }) });
  }

  #granted(model: string, gpus: readonly number[]): void {
    const stage = this.#stages.get(model);
    if (stage?.owner == null) return;
    stage.gpus = gpus;
    if (stage.state === 'wanted') stage.state = 'reserved';
    stage.owner.reply?.resolve(this.#statusOf(stage));
    stage.owner.reply = undefined;
    this.#args.changed();
  }

  #refused(model: string, reason: string): void {
    const stage = this.#stages.get(model);
    if (stage !== undefined) this.#remove(stage, reason);
  }

  #evict(model: string, claimant: MemoryClaimant | undefined): void {
    const stage = this.#stages.get(model);
    if (stage?.owner === null) this.#unload(stage);
    else if (stage !== undefined) this.#tellOwner(stage, { type: 'evict', to: claimant });
  }

  #add(spec: StageSpec): Stage {
    const { context } = this.#args;
    const stage = newStage(this.#nextId++, spec, context.clock.now());
    this.#stages.set(spec.model, stage);
    if (!this.#checksExpiries) context.every(EXPIRY_CHECK_MS, () => this.#checkExpiries());
    this.#checksExpiries = true;
    return stage;
  }

  #stageOfClaim({ model, pipeline }: StageClaim): Stage | undefined {
    const stage = this.#stages.get(model);
    return stage?.owner?.pipeline === pipeline ? stage : undefined;
  }

  #checkExpiries(): void {
    const now = this.#args.context.clock.now();
    const orphanMs = this.#args.condition().avoided ? AVOIDED_ORPHAN_MS : ORPHAN_MS;
    for (const stage of this.#stages.values()) {
      if (stage.busyAt !== null && now - stage.busyAt >= EXPIRY_CHECK_MS) this.#markIdle(stage);
      if (stage.owner === null && now - stage.since >= orphanMs) this.#unload(stage);
      else if (stage.owner !== null && now - stage.since >= CLAIM_MS) this.#makeOrphan(stage);
    }
  }

  #markBusy(stage: Stage): void {
    const wasIdle = stage.busyAt === null;
    stage.busyAt = this.#args.context.clock.now();
    if (!wasIdle) return;
    this.#memory.use(stageKeyOf(stage.spec.model), 1);
    this.#args.changed();
  }

  #markIdle(stage: Stage): void {
    if (stage.busyAt === null) return;
    stage.busyAt = null;
    this.#memory.use(stageKeyOf(stage.spec.model), -1);
  }

  #forward(stage: Stage, frame: Uint8Array, consumed: () => void): void {
    const { route, owner, spec } = stage;
    try {
      if (owner === null || route?.admits(frame) !== true) return consumed();
    } catch (error) {
      if (!(error instanceof BadFrame)) throw error;
      consumed();
      this.#tellOwner(stage, { type: 'failed', reason: `it sent an invalid frame: ${error.message}` });
      return this.#unload(stage);
    }
    const claim = { model: spec.model, pipeline: owner.pipeline };
    route.next.stageFrame({ ...claim, route: route.number, frame });
    if (frame.length <= SMALL_FRAME_BYTES) return consumed();
    // The link between coordinators drops messages when its window is full. The reply shows that the frame has left that window.
    this.#args.context.pipe(route.next.stageStatus(claim, ASK), consumed);
  }

  #applyState(stage: Stage, { state, memoryBytes, gpus, progress, reason }: Extract<StageMessage, { type: 'stageState' }>): void {
    const key = stageKeyOf(stage.spec.model);
    if (stage.state === 'wanted' || stage.state === 'reserved') return;
    if (state === 'failed' || state === 'unloaded') {
      this.#tellOwner(stage, { type: 'failed', reason: reason ?? 'its agent unloaded it' });
      this.#remove(stage);
      return void this.#memory.state(key, state, 0);
    }
    const { slice, owner } = stage;
    if (owner !== null) owner.isConfirmed = state === 'ready';
    if (state === 'ready' && slice !== undefined) {
      const others = this.#cached.filter(({ table, from, to }) => table !== slice.table || from !== slice.from || to !== slice.to);
      this.#cached = [slice, ...others].slice(0, MAX_LISTED_SLICES);
      this.#args.announce();
    }
    Object.assign(stage, { state, memoryBytes, progress, gpus: gpus ?? stage.gpus } satisfies Partial<Stage>);
    this.#memory.state(key, state, memoryBytes, gpus);
    this.#tellStatus(stage);
    this.#args.changed();
  }

  #confirmUnload({ stage: id, state }: Extract<StageMessage, { type: 'stageState' }>): void {
    const model = this.#unloading.get(id);
    if (model === undefined || state !== 'unloaded') return;
    this.#unloading.delete(id);
    this.#memory.state(stageKeyOf(model), 'unloaded', 0);
  }

  #makeOrphan(stage: Stage): void {
    if (stage.state !== 'ready' || this.#args.condition().draining) return this.#unload(stage);
    this.#detachOwner(stage);
    stage.since = this.#args.context.clock.now();
    this.#args.command({ type: 'releaseStage', model: stage.spec.model });
    // A pipeline that was asked to free the memory cannot reply any more.
    this.#memory.evictionRefused(stageKeyOf(stage.spec.model));
    this.#markIdle(stage);
    this.#args.changed();
  }

  #unload(stage: Stage): void {
    const { id, spec, state } = stage;
    const key = stageKeyOf(spec.model);
    this.#remove(stage);
    this.#memory.markUnloading(key);
    if (state === 'wanted') return;
    if (state === 'reserved') return void this.#memory.state(key, 'unloaded', 0);
    this.#unloading.set(id, spec.model);
    this.#args.command({ type: 'unloadStage', stage: id, model: spec.model });
  }

  #remove(stage: Stage, reason?: string): void {
    this.#detachOwner(stage, reason);
    this.#stages.delete(stage.spec.model);
    this.#args.changed();
  }

  #detachOwner(stage: Stage, reason = 'the reservation was withdrawn'): void {
    stage.owner?.reply?.reject(new GridError('CONFLICT', reason));
    stage.owner?.unwatch();
    stage.owner = null;
    this.#endRoute(stage);
    if (stage.spec.isHead && this.#args.condition().isDisconnected) this.#args.headLost(stage.spec.model);
  }

  /**
   * Ends the stage's route, and discards its queued frames. Each route has its own flow control, so the unsent frames of earlier routes
   * would accumulate for a slow agent.
   */
  #endRoute(stage: Stage): void {
    stage.route = null;
    while (this.#args.withdraw((message) => message.type === 'frame' && message.stage === stage.id));
  }

  #statusOf({ state, owner, progress, gpus, memoryBytes, lastRoute, route }: Stage): StageStatus {
    return {
      ...this.#args.condition(),
      state: state === 'downloading' ? state : owner?.isConfirmed === true ? 'ready' : 'loading',
      progress,
      engine: engineOn(this.#args.hello.capabilities.gpus, gpus),
      memoryBytes,
      route: lastRoute,
      owesFrames: route?.owesFrames ?? false,
    };
  }

  #tellStatus(stage: Stage): void {
    this.#tellOwner(stage, { type: 'status', status: this.#statusOf(stage) });
  }

  #tellOwner({ owner }: Stage, event: StageEvent): void {
    owner?.pool.stage({ pipeline: owner.pipeline, device: this.#args.device, event });
  }
}

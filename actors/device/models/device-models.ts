import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { Capabilities, FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import { ceilingsOf } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import type { SavedUse } from '#contract/inference/saved-states.ts';
import { MIB } from '#contract/primitives.ts';
import { type MachineLedger, newLedger } from '#actors/services/scheduling/machine-ledger.ts';
import type { MemoryObstacle, EvictionTerms } from '#actors/services/scheduling/memory-rule.ts';

import type { LoadOrder } from '../device.protocol.ts';
import { type MemoryGrant, MIN_GPU_SHARE } from './load-choices.ts';
import { type PlannedLoad, planLoad } from './load-plan.ts';
import { gpuBytesOf, type MemoryPool, poolsOf } from './memory-pools.ts';
import { ModelMemory, type ModelMemoryEvents } from './model-memory.ts';
import { modelOfStageKey, stageKeyOf } from './stage.protocol.ts';

type LoadCommand = Extract<ToAgent, { type: 'loadModel' }>;

interface ServedModel {
  readonly pool: ModelPoolRef;
  readonly order: Omit<LoadCommand, 'plan'>;
  readonly planFor: PlannedLoad['planFor'];
  readonly isServer: LoadOrder['isServer'];
  state: DeviceSummary['models'][number];
  /** What the pool was last told about the replica's saved conversations. */
  saved?: SavedUse | undefined;
}

/** A reload with other settings waits this long for running completions. Those that remain resume on the new replica. */
const RELOAD_WAIT_MS = 120_000;

export interface DeviceModelsArgs {
  readonly device: string;
  readonly capabilities: Capabilities;
  /** The telemetry at the start of the session. */
  readonly vitals: Vitals;
  /** False: the device is not reachable. */
  readonly command: (message: ToAgent) => boolean;
  /** The agent reports a loaded model that was not requested in this session. */
  readonly found: (model: string) => void;
  /** Monotonic, ms. */
  readonly now: () => number;
}

/** The models of one device. It connects the agent, the memory ledger and the model pools. */
export class DeviceModels {
  readonly #device: string;
  readonly #capabilities: Capabilities;
  readonly #now: () => number;
  /** Orders that wait for the completions on the replica that they replace. */
  readonly #reloads = new Map<string, { readonly order: LoadOrder; readonly since: number }>();
  readonly #gpus: Capabilities['gpus'];
  readonly #command: DeviceModelsArgs['command'];
  readonly #onUnrequestedModel: DeviceModelsArgs['found'];
  readonly #served = new Map<string, ServedModel>();
  /** The main memory and the memory of each GPU. A plain `pool` in this file is a model pool. */
  readonly #memoryPools: readonly MemoryPool[];
  readonly ledger: MachineLedger;
  readonly memory: ModelMemory;
  #stageEvents: ModelMemoryEvents | undefined;
  #limitBytes = Infinity;
  #savedStates: NonNullable<Vitals['savedStates']> = [];

  constructor({ device, capabilities, vitals, command, found, now }: DeviceModelsArgs) {
    this.#device = device;
    this.#capabilities = capabilities;
    this.#now = now;
    this.#gpus = capabilities.gpus;
    this.#command = command;
    this.#onUnrequestedModel = found;
    this.#memoryPools = poolsOf(capabilities);
    this.ledger = newLedger(capabilities, vitals);
    this.memory = new ModelMemory(
      this.ledger,
      this.#memoryPools,
      {
        load: (key, gpus, grant) => {
          const stage = modelOfStageKey(key);
          if (stage === undefined) this.#sendLoad(key, gpus, grant);
          else this.#stageEvents?.load(stage, gpus, grant);
        },
        requestEviction: (key, claimant) => {
          const stage = modelOfStageKey(key);
          if (stage !== undefined) return this.#stageEvents?.requestEviction(stage, claimant);
          const pool = this.#served.get(key)?.pool;
          // Loaded for an earlier session and not requested since, or no requester is left.
          if (pool === undefined || pool.makeRoom({ device, to: claimant }) === 'closed') this.unload(key);
        },
        mayStay: (key) => this.#served.get(key)?.pool.mayStay(device),
        waits: (key, reason, obstacle) => this.#served.get(key)?.pool.lacksMemory({ device, reason, hold: obstacle }),
        refuse: (key, reason, obstacle) => {
          const stage = modelOfStageKey(key);
          if (stage === undefined) this.notLoaded(key, reason, obstacle);
          else this.#stageEvents?.refuse(stage, reason);
        },
      },
      now,
    );
    this.limit(vitals);
  }

  /** Makes further loads obey the machine's memory limit, and avoid the GPUs whose engine does not work. */
  limit({ limits, gpuUnused }: Vitals): void {
    // `gpuUnused` has the reason for each GPU that runs no models. The main memory has no index in it.
    for (const pool of this.#memoryPools) pool.hasNoEngine = typeof gpuUnused?.[pool.gpu ?? -1] === 'string';
    this.#limitBytes = ceilingsOf(limits).memoryMiB * MIB;
    this.memory.limit(this.#limitBytes);
  }

  /** The main memory that a model may have if nothing else runs. */
  get memoryBytes(): number {
    return Math.min(this.#capabilities.memoryBytes, this.#limitBytes);
  }

  /** Stages are accounted in the same ledger, under `stageKeyOf`. */
  shareLedger(events: ModelMemoryEvents): { readonly memory: ModelMemory; readonly memoryPools: readonly MemoryPool[] } {
    this.#stageEvents = events;
    return { memory: this.memory, memoryPools: this.#memoryPools };
  }

  get summaries(): DeviceSummary['models'] {
    return Array.from(this.#served.values(), ({ state }) => state);
  }

  get modelPools(): ModelPoolRef[] {
    return Array.from(this.#served.values(), ({ pool }) => pool);
  }

  /** The memory of the GPUs that one model can be split over; 0 without a GPU. */
  get gpuBytes(): number {
    return gpuBytesOf(this.#memoryPools);
  }

  /** The largest model that can run partly on the GPUs. */
  get offloadBytes(): number {
    return Math.min(this.gpuBytes / MIN_GPU_SHARE, this.gpuBytes + this.memoryBytes);
  }

  load(order: LoadOrder): void {
    const { model, sha256, pool } = order;
    const served = this.#served.get(model);
    const isReload = served !== undefined && served.pool !== pool && served.order.sha256 === sha256;
    if (isReload && this.memory.isBusy(model)) this.#reloads.set(model, { order, since: this.#reloads.get(model)?.since ?? this.#now() });
    else this.#start(order);
  }

  #start(given: LoadOrder): void {
    const { model, sha256, pool, file } = given;
    const { need, planFor } = planLoad(given, this.#capabilities);
    this.#reloads.delete(model);
    // The name now belongs to another file or other settings. Unload the old replica first, so that its memory counts as free.
    if ((this.#served.get(model)?.pool ?? pool) !== pool && given.isServer !== true) this.unload(model);
    const order = { type: 'loadModel', model, sha256, ...(file === undefined ? {} : { file }) } as const;
    this.#served.set(model, { pool, order, planFor, isServer: given.isServer, state: { name: model, state: 'loading', memoryBytes: 0 } });
    if (given.isServer !== true) return this.memory.want(model, { ...need, ...given.urgency });
    this.memory.state(model, 'unloaded', 0);
    this.#sendLoad(model, [], {});
  }

  /** Does nothing if `requester` is given and the name belongs to another pool. */
  unload(model: string, requester?: ModelPoolRef): void {
    if (requester !== undefined && this.#reloads.get(model)?.order.pool === requester) {
      this.#reloads.delete(model);
      return void requester.state({ device: this.#device, state: 'unloaded', memoryBytes: 0 });
    }
    if (requester !== undefined && (this.#served.get(model)?.pool ?? requester) !== requester) return;
    const mayBeOnAgent = this.memory.markUnloading(model);
    if (mayBeOnAgent) this.#command({ type: 'unloadModel', model });
    else this.#reportNotStarted(model, { state: 'unloaded' });
  }

  /** Reports a load as failed before the agent has allocated anything. `obstacle` (`hold` in messages) is what occupies the memory. */
  notLoaded(model: string, reason: string, obstacle?: MemoryObstacle): void {
    this.memory.markUnloading(model);
    this.memory.state(model, 'failed', 0);
    this.#reportNotStarted(model, { state: 'failed', reason, hold: obstacle });
  }

  #reportNotStarted(model: string, end: { state: 'unloaded' | 'failed'; reason?: string; hold?: MemoryObstacle | undefined }): void {
    const served = this.#served.get(model);
    if (served === undefined) return;
    served.state = { name: model, state: 'unloaded', memoryBytes: 0 };
    served.pool.state({ device: this.#device, memoryBytes: 0, ...end });
  }

  setEvictionTerms(model: string, terms: EvictionTerms, isStage: boolean): void {
    this.memory.setEvictionTerms(isStage ? stageKeyOf(model) : model, terms);
  }

  /** Counts a generation of the model that starts (1) or ends (-1). */
  use(model: string, delta: 1 | -1): void {
    this.memory.use(model, delta);
    this.#startReloads();
  }

  #startReloads(): void {
    for (const [model, { order, since }] of this.#reloads)
      if (!this.memory.isBusy(model) || this.#now() - since >= RELOAD_WAIT_MS) this.#start(order);
  }

  beat(memoryFreeBytes: number, { gpuUsedBytes, savedStates = [] }: Vitals): void {
    this.#startReloads();
    this.ledger.savedMiB = savedStates.reduce((sum, { bytes }) => sum + bytes, 0) / MIB;
    this.#savedStates = savedStates;
    for (const model of this.#served.keys()) this.#tellSaved(model);
    // An agent reports 0 if it could not read the value.
    this.memory.recordMeasuredUse(memoryFreeBytes === 0 ? null : this.#capabilities.memoryBytes - memoryFreeBytes, gpuUsedBytes);
  }

  state(report: Extract<FromAgent, { type: 'modelState' }>): void {
    const { model, state, memoryBytes, reason, gpus, receivedBytes, sequences, cpuBytes, placement } = report;
    // A GPU that shares main memory has no memory pool, so the model's GPU bytes and CPU bytes both count as main memory.
    const sharedBytes = gpus?.every((at) => this.#memoryPools.every(({ gpu }) => gpu !== at)) === true ? (cpuBytes ?? 0) : 0;
    const served = this.#served.get(model);
    const shouldTellPool = this.memory.state(model, state, memoryBytes + sharedBytes, gpus, cpuBytes);
    if (served === undefined) return state === 'ready' ? this.#onUnrequestedModel(model) : undefined;
    // The engine of a model server fails whenever its job ends.
    const shown = served.isServer && state === 'failed' ? 'unloaded' : state;
    served.state = { name: model, state: shown, memoryBytes, ...(gpus === undefined ? {} : { gpus }) };
    if (!shouldTellPool) return;
    const engine = placement?.engine ?? this.#gpus[gpus?.[0] ?? -1]?.engine ?? null;
    served.pool.state({
      device: this.#device,
      state,
      memoryBytes,
      engine,
      receivedBytes,
      sequences,
      cpuBytes,
      placement,
      ...(reason === undefined ? {} : { reason }),
    });
    this.#tellSaved(model);
  }

  #tellSaved(model: string): void {
    const served = this.#served.get(model);
    if (served === undefined) return;
    const use = served.state.state === 'ready' ? this.#savedStates.find((one) => one.model === model) : undefined;
    const saved = use && { bytes: use.bytes + (use.diskBytes ?? 0), capacity: use.capacity };
    if (saved?.bytes === served.saved?.bytes && saved?.capacity === served.saved?.capacity) return;
    served.saved = saved;
    served.pool.savedStates({ device: this.#device, bytes: saved?.bytes ?? 0, capacity: saved?.capacity ?? 0 });
  }

  tried({ model, results, isComplete }: Extract<FromAgent, { type: 'modelTried' }>): void {
    this.#served.get(model)?.pool.tried({ device: this.#device, results, isComplete });
  }

  #sendLoad(model: string, gpus: readonly number[], grant: Omit<MemoryGrant, 'bytesByPool'>): void {
    const served = this.#served.get(model);
    if (served === undefined) return;
    const order = { ...served.order, plan: served.planFor(grant) };
    const sent = this.#command(this.#memoryPools.length > 1 ? { ...order, gpus: [...gpus] } : order);
    if (!sent) this.notLoaded(model, 'the device is not reachable');
  }
}

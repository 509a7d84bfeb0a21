import type { Transfer } from '#agent/bundle/transfer.ts';
import type { GpuPlan } from '#agent/inference/gpu-plan.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import type { Stage, StageOptions } from '#agent/inference/stages/stage.ts';
import { isSameStage, type StageCommand, type StageMessage, type StageSpec } from '#contract/agent/stage-link.ts';
import type { StagePart } from '#contract/inference/split-plan.ts';
import { routeOf } from '#contract/inference/stage-frame.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { Host } from '#runtime/actor/host.ts';
import { messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { ModelEngines } from './model-engines.ts';
import type { ModelFiles } from './model-files.ts';
import type { ModelsProtocol } from './models.protocol.ts';
import { sliceKeyOf } from './slice-files.ts';
import { StageSpeed } from './stage-speed.ts';
import type { StageStore } from './stage-store.ts';

type LoadCommand = Extract<StageCommand, { type: 'loadStage' }>;
type State = Omit<Extract<StageMessage, { type: 'stageState' }>, 'type' | 'stage'>;

/** Makes a stage in this machine's sandbox. */
export type StartStage = (options: Omit<StageOptions, 'sandbox' | 'gpus'>) => Promise<Stage>;

export interface ModelStagesArgs extends Pick<StageOptions, 'isDedicated'> {
  readonly threads: number;
  readonly context: Context<typeof ModelsProtocol>;
  readonly host: Host;
  readonly log: Log;
  readonly gpus: GpuPlan;
  readonly engines?: Pick<ModelEngines, 'builtIn'> | undefined;
  readonly files: ModelFiles;
  readonly stageStore: StageStore;
  readonly start: StartStage;
  readonly transfer: (signal: AbortSignal) => Transfer;
  readonly send: (message: StageMessage) => void;
  /** Ends the generations that run on this engine. */
  readonly cancelAll: (inference: InferenceHost) => void;
  /** A stage has started to compute after a pause. */
  readonly onBusy: () => void;
}

/** The head of a split model: its last stage, which runs the generations. */
export interface ServingHead {
  readonly inference: InferenceHost;
  /** The hash of the whole model file. */
  readonly sha256: string;
  /** The stages of each route so far. A route is a period in which the ring of stages is unchanged and loses no frame. */
  readonly routes: readonly (readonly StagePart[])[];
}

interface StageEntry {
  readonly spec: StageSpec;
  /** The cache key of the slice, the file with this stage's layers. */
  readonly slice: string;
  readonly abort: AbortController;
  readonly speed: StageSpeed;
  /** The stage's id in this session. While it is null, no message about the stage may be sent. */
  id: number | null;
  /** The coordinator of this session uses the stage in a pipeline, the set of stages that serves one split model. */
  isClaimed: boolean;
  /** For a head: its present pipeline has given it a route. Before that, a receipt would name the stages of the previous pipeline. */
  isRouted: boolean;
  /** The agent's last `hello` message listed the stage, so a new session accounts for its memory. */
  isListed: boolean;
  stage?: Stage;
  route: number;
  readonly routes: (readonly StagePart[])[];
  /** When the stage last received a frame, which carries hidden states from the previous stage. */
  frameAt: number;
}

const UNLOADED = new Error('the stage was unloaded');
const PROGRESS_EVERY_MS = 500;
const BUSY_MS = 5_000;
const MAX_REASON_LENGTH = 2_000;

/** This machine's stages of split models, at most one per model. They outlive a session, so that a new coordinator finds them loaded. */
export class ModelStages {
  readonly #args: ModelStagesArgs;
  readonly #entries = new Map<string, StageEntry>();
  /** The stages that are being unloaded, by model. */
  readonly #unloading = new Map<string, Promise<void>>();
  #session = 0;

  constructor(args: ModelStagesArgs) {
    this.#args = args;
    args.stageStore.loaded = () =>
      [...this.#entries.values()].flatMap((entry) => {
        const { spec, stage, route } = entry;
        entry.isListed = stage?.model.ready === true;
        return stage?.model.ready === true ? [{ spec, memoryBytes: stage.model.memoryBytes, gpus: [...stage.model.gpus], route }] : [];
      });
    args.context.onStop(async () => {
      for (const entry of this.#entries.values()) this.#drop(entry);
      await Promise.all(this.#unloading.values());
    });
  }

  /** The slices that must stay on the disk. */
  get slices(): string[] {
    return Array.from(this.#entries.values(), ({ slice }) => slice);
  }

  /** The engines that have computed frames lately. */
  get busy(): InferenceHost[] {
    const now = this.#args.host.clock.now();
    return [...this.#entries.values()].flatMap(({ stage, frameAt }) =>
      stage !== undefined && now - frameAt < BUSY_MS ? [stage.model] : [],
    );
  }

  /** The engine of each stage by its model; undefined while its slice is being fetched. */
  get engines(): [model: string, engine: InferenceHost | undefined][] {
    return Array.from(this.#entries, ([model, { stage }]) => [model, stage?.model]);
  }

  headOf(model: string): ServingHead | undefined {
    const entry = this.#entries.get(model);
    if (entry?.stage === undefined || !entry.isClaimed || !entry.isRouted) return undefined;
    return { inference: entry.stage.model, sha256: entry.spec.sha256, routes: entry.routes };
  }

  handleCommand(command: StageCommand): void {
    if (command.type === 'frame') return this.#receive(command.stage, command.frame);
    if (command.type === 'loadStage') return this.#load(command);
    const entry = this.#entries.get(command.model);
    if (command.type === 'unloadStage') return this.#unload(command, entry);
    if (entry?.stage === undefined) return;
    if (command.type === 'releaseStage') entry.isClaimed = false;
    if (!entry.spec.isHead) return;
    if (command.type === 'routeStages') {
      entry.route = command.route;
      entry.isRouted = true;
      entry.routes.push(command.stages);
      entry.speed.rerouted();
      return entry.stage.reroute(command.route, command.stages.length);
    }
    entry.stage.hold();
    if (command.type === 'releaseStage') this.#args.cancelAll(entry.stage.model);
  }

  unloadModel(model: string, reason: string): void {
    const entry = this.#entries.get(model);
    if (entry !== undefined) this.#fail(entry, reason);
  }

  unloadAll(reason: string): void {
    for (const entry of this.#entries.values()) this.#fail(entry, reason);
  }

  /** A new session has started. Generations on a head wait for its next route. */
  resetSession(): void {
    this.#session += 1;
    for (const entry of this.#entries.values()) {
      entry.id = null;
      entry.isClaimed = false;
      if (!entry.isListed) this.#drop(entry);
      else if (entry.spec.isHead) entry.stage?.hold();
    }
  }

  #load(command: LoadCommand): void {
    const { stage: id, spec, slice, readBytes } = command;
    const known = this.#entries.get(spec.model);
    if (known?.stage?.model.ready === true && isSameStage(known.spec, spec)) {
      known.id = id;
      known.isClaimed = true;
      known.isRouted = false;
      return this.#reportReady(known, known.stage.model);
    }
    if (known !== undefined) this.#drop(known);
    const entry: StageEntry = {
      spec,
      slice: sliceKeyOf(slice),
      abort: new AbortController(),
      speed: new StageSpeed(readBytes, spec.isHead),
      id,
      isClaimed: true,
      isRouted: false,
      isListed: false,
      route: 0,
      routes: [],
      frameAt: Number.NEGATIVE_INFINITY,
    };
    this.#entries.set(spec.model, entry);
    this.#args.context.pipe(this.#start(entry, command), (result) => {
      if (!result.ok) this.#fail(entry, messageOf(result.error));
    });
  }

  async #start(entry: StageEntry, { spec, slice: delivery, gpus }: LoadCommand): Promise<void> {
    const { host, log, files, stageStore, transfer, start, threads, isDedicated } = this.#args;
    const { signal } = entry.abort;
    const { model: name, contextSize, sequences, kvCache } = spec;
    let reportedAt = Number.NEGATIVE_INFINITY;
    await this.#unloading.get(name);
    const slice = await files.fetchSlice(delivery, transfer(signal), (received, size) => {
      if (host.clock.now() - reportedAt < PROGRESS_EVERY_MS) return;
      reportedAt = host.clock.now();
      this.#reportState(entry, { state: 'downloading', memoryBytes: 0, progress: Math.min(1, received / size) });
    });
    stageStore.used({ table: delivery.table.sha256, ...delivery.layers });
    await files.used(entry.slice, new Date(host.clock.wall()));
    const { plan = this.#args.gpus } = (await this.#args.engines?.builtIn(gpus, { signal })) ?? {};
    const stage = await start({
      host,
      name,
      log,
      contextSize,
      sequences,
      kvCache,
      threads,
      isDedicated,
      slice,
      onState: (state, memoryBytes, reason) => {
        if (state === 'loading') this.#reportState(entry, { state, memoryBytes });
        else if (state === 'ready') this.#reportReady(entry, stage.model);
        else this.#fail(entry, reason ?? 'its engine has ended', 'its engine has ended');
      },
      onFrame: (frame) => this.#sendFrame(entry, frame),
      onRouteFailure: ({ route, code, reason }) => {
        if (entry.id !== null)
          this.#args.send({ type: 'routeFailed', stage: entry.id, route, code, reason: reason.slice(0, MAX_REASON_LENGTH) });
      },
    });
    signal.throwIfAborted();
    entry.stage = stage;
    await stage.model.load(plan.deviceFor(gpus));
  }

  #receive(id: number, frame: Uint8Array): void {
    const entry = [...this.#entries.values()].find((one) => one.id === id);
    if (entry?.stage === undefined) return;
    const now = this.#args.host.clock.now();
    const wasIdle = now - entry.frameAt >= BUSY_MS;
    entry.frameAt = now;
    // The coordinator has checked the frame's header.
    if (routeOf(frame) > entry.route) {
      entry.route = routeOf(frame);
      entry.speed.rerouted();
    }
    entry.speed.received(frame, now);
    entry.stage.receive(frame);
    if (wasIdle) this.#args.onBusy();
  }

  #sendFrame({ id, isClaimed, speed, stage }: StageEntry, frame: Uint8Array): void {
    const { host, send, stageStore } = this.#args;
    if (id === null || !isClaimed) return;
    send({ type: 'frame', stage: id, frame });
    const bytesPerSecond = speed.sent(frame, host.clock.now());
    if (bytesPerSecond === undefined) return;
    stageStore.speeds[stage?.model.gpus.length === 0 ? 'cpu' : 'gpu'] = bytesPerSecond;
    send({ type: 'stageSpeed', stage: id, bytesPerSecond });
  }

  #unload({ stage, model }: Extract<StageCommand, { type: 'unloadStage' }>, entry: StageEntry | undefined): void {
    const { context, send } = this.#args;
    const session = this.#session;
    if (entry !== undefined) this.#drop(entry);
    context.pipe(this.#unloading.get(model) ?? Promise.resolve(), () => {
      if (session === this.#session) send({ type: 'stageState', stage, state: 'unloaded', memoryBytes: 0 });
    });
  }

  /** @param logged the reason without what an engine wrote, which may quote a request */
  #fail(entry: StageEntry, reason: string, logged = reason): void {
    const { model, from, to } = entry.spec;
    if (this.#entries.get(model) !== entry) return;
    this.#args.log.warn({ model, from, to, reason: logged }, 'stage failed');
    this.#reportState(entry, { state: 'failed', memoryBytes: 0, reason: reason.slice(0, MAX_REASON_LENGTH) });
    this.#drop(entry);
  }

  #drop(entry: StageEntry): void {
    const { spec, stage, abort } = entry;
    this.#entries.delete(spec.model);
    entry.id = null;
    abort.abort(UNLOADED);
    if (stage === undefined || stage.model.absent) return;
    // The generations cannot finish without this stage, so they are ended at once, and can continue on another replica.
    this.#args.cancelAll(stage.model);
    const unloading = stage.model.unload().finally(() => {
      if (this.#unloading.get(spec.model) === unloading) this.#unloading.delete(spec.model);
    });
    this.#unloading.set(spec.model, unloading);
  }

  #reportReady(entry: StageEntry, { memoryBytes, gpus }: InferenceHost): void {
    this.#reportState(entry, { state: 'ready', memoryBytes, gpus: [...gpus] });
  }

  #reportState({ id }: StageEntry, state: State): void {
    if (id !== null) this.#args.send({ type: 'stageState', stage: id, ...state });
  }
}

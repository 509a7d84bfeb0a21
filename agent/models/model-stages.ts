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
  readonly stock: StageStore;
  readonly start: StartStage;
  readonly transfer: (signal: AbortSignal) => Transfer;
  readonly send: (message: StageMessage) => void;
  /** Ends the generations that run on this engine. */
  readonly cancelAll: (inference: InferenceHost) => void;
  /** A stage has started to compute after a pause. */
  readonly woke: () => void;
}

/** The head of a split model, as the generations on it see it. */
export interface ServingHead {
  readonly inference: InferenceHost;
  /** The hash of the whole model file. */
  readonly sha256: string;
  /** The stages of each of its routes. The list grows with each new route. */
  readonly routes: readonly (readonly StagePart[])[];
}

interface StageEntry {
  readonly spec: StageSpec;
  readonly slice: string;
  readonly abort: AbortController;
  readonly speed: StageSpeed;
  /** The stage's id in this session. While it is null, no message about the stage may be sent. */
  id: number | null;
  /** A pipeline of this session owns the stage. */
  isClaimed: boolean;
  /** For a head: its present pipeline has given it a route. Before that, a receipt would name the stages of the previous pipeline. */
  isRouted: boolean;
  /** The last hello listed the stage, so a new session accounts for its memory. */
  isListed: boolean;
  stage?: Stage;
  route: number;
  readonly routes: (readonly StagePart[])[];
  frameAt: number;
}

const UNLOADED = new Error('the stage was unloaded');
const PROGRESS_EVERY_MS = 500;
const BUSY_MS = 5_000;
const MAX_REASON_LENGTH = 2_000;

/** This machine's stages of split models, at most one per model. They outlive a session, so that a new coordinator finds them loaded. */
export class ModelStages {
  readonly #args: ModelStagesArgs;
  readonly #held = new Map<string, StageEntry>();
  /** The stages that are being unloaded, by model. */
  readonly #leaving = new Map<string, Promise<void>>();
  #session = 0;

  constructor(args: ModelStagesArgs) {
    this.#args = args;
    args.stock.loaded = () =>
      [...this.#held.values()].flatMap((held) => {
        const { spec, stage, route } = held;
        held.isListed = stage?.model.ready === true;
        return stage?.model.ready === true ? [{ spec, memoryBytes: stage.model.memoryBytes, gpus: [...stage.model.gpus], route }] : [];
      });
    args.context.onStop(async () => {
      for (const held of this.#held.values()) this.#drop(held);
      await Promise.all(this.#leaving.values());
    });
  }

  /** The slices that must stay on the disk. */
  get slices(): string[] {
    return Array.from(this.#held.values(), ({ slice }) => slice);
  }

  /** The engines that have computed frames lately. */
  get busy(): InferenceHost[] {
    const now = this.#args.host.clock.now();
    return [...this.#held.values()].flatMap(({ stage, frameAt }) => (stage !== undefined && now - frameAt < BUSY_MS ? [stage.model] : []));
  }

  /** The engine of each stage by its model; undefined while its slice is being fetched. */
  get engines(): [model: string, engine: InferenceHost | undefined][] {
    return Array.from(this.#held, ([model, { stage }]) => [model, stage?.model]);
  }

  headOf(model: string): ServingHead | undefined {
    const held = this.#held.get(model);
    if (held?.stage === undefined || !held.isClaimed || !held.isRouted) return undefined;
    return { inference: held.stage.model, sha256: held.spec.sha256, routes: held.routes };
  }

  obey(command: StageCommand): void {
    if (command.type === 'frame') return this.#receive(command.stage, command.frame);
    if (command.type === 'loadStage') return this.#load(command);
    const held = this.#held.get(command.model);
    if (command.type === 'unloadStage') return this.#unload(command, held);
    if (held?.stage === undefined) return;
    if (command.type === 'releaseStage') held.isClaimed = false;
    if (!held.spec.isHead) return;
    if (command.type === 'routeStages') {
      held.route = command.route;
      held.isRouted = true;
      held.routes.push(command.stages);
      held.speed.rerouted();
      return held.stage.reroute(command.route, command.stages.length);
    }
    held.stage.hold();
    if (command.type === 'releaseStage') this.#args.cancelAll(held.stage.model);
  }

  unloadModel(model: string, reason: string): void {
    const held = this.#held.get(model);
    if (held !== undefined) this.#fail(held, reason);
  }

  unloadAll(reason: string): void {
    for (const held of this.#held.values()) this.#fail(held, reason);
  }

  /** A new session has started. Generations on a head wait for its next route. */
  abandon(): void {
    this.#session += 1;
    for (const held of this.#held.values()) {
      held.id = null;
      held.isClaimed = false;
      if (!held.isListed) this.#drop(held);
      else if (held.spec.isHead) held.stage?.hold();
    }
  }

  #load(command: LoadCommand): void {
    const { stage: id, spec, slice, readBytes } = command;
    const known = this.#held.get(spec.model);
    if (known?.stage?.model.ready === true && isSameStage(known.spec, spec)) {
      known.id = id;
      known.isClaimed = true;
      known.isRouted = false;
      return this.#tellReady(known, known.stage.model);
    }
    if (known !== undefined) this.#drop(known);
    const held: StageEntry = {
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
    this.#held.set(spec.model, held);
    this.#args.context.pipe(this.#start(held, command), (result) => {
      if (!result.ok) this.#fail(held, messageOf(result.error));
    });
  }

  async #start(held: StageEntry, { spec, slice: delivery, gpus }: LoadCommand): Promise<void> {
    const { host, log, files, stock, transfer, start, threads, isDedicated } = this.#args;
    const { signal } = held.abort;
    const { model: name, contextSize, sequences, kvCache } = spec;
    let reportedAt = Number.NEGATIVE_INFINITY;
    await this.#leaving.get(name);
    const slice = await files.fetchSlice(delivery, transfer(signal), (received, size) => {
      if (host.clock.now() - reportedAt < PROGRESS_EVERY_MS) return;
      reportedAt = host.clock.now();
      this.#tell(held, { state: 'downloading', memoryBytes: 0, progress: Math.min(1, received / size) });
    });
    stock.used({ table: delivery.table.sha256, ...delivery.layers });
    await files.used(held.slice, new Date(host.clock.wall()));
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
        if (state === 'loading') this.#tell(held, { state, memoryBytes });
        else if (state === 'ready') this.#tellReady(held, stage.model);
        else this.#fail(held, reason ?? 'its engine has ended', 'its engine has ended');
      },
      onFrame: (frame) => this.#pass(held, frame),
      onRouteFailure: ({ route, code, reason }) => {
        if (held.id !== null)
          this.#args.send({ type: 'routeFailed', stage: held.id, route, code, reason: reason.slice(0, MAX_REASON_LENGTH) });
      },
    });
    signal.throwIfAborted();
    held.stage = stage;
    await stage.model.load(plan.deviceFor(gpus));
  }

  #receive(id: number, frame: Uint8Array): void {
    const held = [...this.#held.values()].find((one) => one.id === id);
    if (held?.stage === undefined) return;
    const now = this.#args.host.clock.now();
    const wasIdle = now - held.frameAt >= BUSY_MS;
    held.frameAt = now;
    // The coordinator has checked the frame's header.
    if (routeOf(frame) > held.route) {
      held.route = routeOf(frame);
      held.speed.rerouted();
    }
    held.speed.received(frame, now);
    held.stage.receive(frame);
    if (wasIdle) this.#args.woke();
  }

  #pass({ id, isClaimed, speed, stage }: StageEntry, frame: Uint8Array): void {
    const { host, send, stock } = this.#args;
    if (id === null || !isClaimed) return;
    send({ type: 'frame', stage: id, frame });
    const bytesPerSecond = speed.sent(frame, host.clock.now());
    if (bytesPerSecond === undefined) return;
    stock.speeds[stage?.model.gpus.length === 0 ? 'cpu' : 'gpu'] = bytesPerSecond;
    send({ type: 'stageSpeed', stage: id, bytesPerSecond });
  }

  #unload({ stage, model }: Extract<StageCommand, { type: 'unloadStage' }>, held: StageEntry | undefined): void {
    const { context, send } = this.#args;
    const session = this.#session;
    if (held !== undefined) this.#drop(held);
    context.pipe(this.#leaving.get(model) ?? Promise.resolve(), () => {
      if (session === this.#session) send({ type: 'stageState', stage, state: 'unloaded', memoryBytes: 0 });
    });
  }

  /** @param logged the reason without what an engine wrote, which may quote a request */
  #fail(held: StageEntry, reason: string, logged = reason): void {
    const { model, from, to } = held.spec;
    if (this.#held.get(model) !== held) return;
    this.#args.log.warn({ model, from, to, reason: logged }, 'stage failed');
    this.#tell(held, { state: 'failed', memoryBytes: 0, reason: reason.slice(0, MAX_REASON_LENGTH) });
    this.#drop(held);
  }

  #drop(held: StageEntry): void {
    const { spec, stage, abort } = held;
    this.#held.delete(spec.model);
    held.id = null;
    abort.abort(UNLOADED);
    if (stage === undefined || stage.model.absent) return;
    // Without a route the generations could not finish, so they move at once.
    this.#args.cancelAll(stage.model);
    const leaving = stage.model.unload().finally(() => {
      if (this.#leaving.get(spec.model) === leaving) this.#leaving.delete(spec.model);
    });
    this.#leaving.set(spec.model, leaving);
  }

  #tellReady(held: StageEntry, { memoryBytes, gpus }: InferenceHost): void {
    this.#tell(held, { state: 'ready', memoryBytes, gpus: [...gpus] });
  }

  #tell({ id }: StageEntry, state: State): void {
    if (id !== null) this.#args.send({ type: 'stageState', stage: id, ...state });
  }
}

import type { StartEngine } from '#agent/inference/engine.ts';
import type { GpuPlan } from '#agent/inference/gpu-plan.ts';
import type { ModelState } from '#agent/inference/host-options.ts';
import { createInferenceHost, type InferenceHost } from '#agent/inference/inference-host.ts';
import type { ModelFile } from '#agent/inference/model-file.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { ModelUse } from '#contract/gguf/memory-estimate.ts';
import { MAX_NOTE_LENGTH, type ReplicaPlacement } from '#contract/inference/replica-placement.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';

import { LoadSteps, type StepsArgs } from './load-steps.ts';
import type { LoadOrder } from './models.protocol.ts';
import { identityOf, type Offer } from './offered-model.ts';

export interface ServingArgs extends Pick<StepsArgs, 'plansFile'> {
  readonly host: Host;
  readonly gpus: GpuPlan;
  /** Absent: the engines are installed. */
  readonly engines?: StepsArgs['engines'];
  /** The engine for a model file; undefined for the built-in engine. */
  readonly engineFor?: ((file: ModelFile) => StartEngine | undefined) | undefined;
  /** The number of concurrent completions per model. */
  readonly sequences: number;
  /** Whether models run at normal instead of low priority. */
  readonly isDedicated?: boolean | undefined;
  readonly log: Log;
  /** `taken` is called when the link has accepted the message; until then it stays in memory. */
  readonly send: (message: FromAgent, taken?: () => void) => void;
}

/** The model that one name refers to on this machine. */
export interface Served {
  readonly offer: Offer;
  readonly use: ModelUse;
  readonly inference: InferenceHost;
}

const PROGRESS_EVERY_MS = 500;

/** The inference host behind each model name, and the reports of its state to the grid. */
export class ServedModels {
  readonly #args: ServingArgs;
  readonly #threads: (isServer: boolean) => number;
  readonly #steps: LoadSteps;
  readonly #served = new Map<string, Served>();
  /** Models whose last order in this session had a plan. An older coordinator refuses the fields that report one. */
  readonly #planned = new Map<string, LoadOrder['plan']>();

  /** @param threads the CPU threads with which an engine starts now */
  constructor(args: ServingArgs, threads: (isServer: boolean) => number, freeBytes: StepsArgs['freeBytes']) {
    const metalBytes = (): number =>
      [...this.#served.values()].reduce(
        (sum, { inference }) => sum + (inference.device?.engine === 'metal' ? inference.memoryBytes : 0),
        0,
      );
    this.#steps = new LoadSteps({ ...args, clock: args.host.clock, freeBytes, metalBytes });
    this.#args = args;
    this.#threads = threads;
  }

  get all(): ReadonlyMap<string, Served> {
    return this.#served;
  }

  add(model: string, offer: Offer, order: LoadOrder): Served {
    const { host, engineFor, isDedicated, log, send } = this.#args;
    const threads = this.#threads;
    const use = this.#useOf(offer, order);
    let reported = { at: 0, memoryBytes: 0 };
    const inference: InferenceHost = createInferenceHost({
      host,
      ...('engine' in offer
        ? { modelPath: null, engine: offer.engine }
        : {
            modelPath: offer.file.path,
            file: offer.file,
            adapter: offer.adapter,
            projector: offer.projector,
            engine: engineFor?.(offer.file),
          }),
      name: model,
      ...use,
      get threads() {
        return threads(engineFor !== undefined || inference.device?.server !== undefined);
      },
      isDedicated,
      log,
      // Another model may have taken over the name by now.
      onState: (state, memoryBytes, reason) => {
        reported = { at: host.clock.now(), memoryBytes };
        if (this.#served.get(model)?.inference === inference) this.tellState(model, state, memoryBytes, reason);
      },
      onLoadProgress: (share) => {
        if ('engine' in offer || this.#served.get(model)?.inference !== inference || host.clock.now() - reported.at < PROGRESS_EVERY_MS)
          return;
        reported.at = host.clock.now();
        const receivedBytes = Math.round(share * offer.file.size);
        send({ type: 'modelState', model, state: 'loading', memoryBytes: reported.memoryBytes, receivedBytes });
      },
    });
    const served = { offer, use, inference };
    this.#served.set(model, served);
    return served;
  }

  remove(model: string): void {
    this.#served.delete(model);
  }

  notePlan({ model, plan }: LoadOrder): void {
    if (plan === undefined) this.#planned.delete(model);
    else this.#planned.set(model, plan);
  }

  forgetPlans(): void {
    this.#planned.clear();
  }

  load({ offer, use, inference }: Served, order: LoadOrder): Promise<void> {
    const { gpus, engineFor, send } = this.#args;
    const { model } = order;
    if ('engine' in offer) return inference.load(gpus.deviceFor(order.gpus ?? []));
    let reported = '';
    const onProgress = (note: string): void => {
      if (note === reported || this.#planned.get(model)?.reportsPlacement !== true) return;
      reported = note;
      send({ type: 'modelState', model, state: 'loading', memoryBytes: 0, receivedBytes: 0, placement: { engine: null, note } });
    };
    const hasGivenServer = engineFor?.(offer.file) !== undefined;
    return inference.load((signal) => this.#steps.of({ offer, use, order, hasGivenServer, signal, onProgress }));
  }

  isAsOrdered({ offer, use, inference }: Served, order: LoadOrder): boolean {
    const wanted = this.#useOf({ ...offer, contextSize: use.contextSize }, order);
    // A coordinator that finds the model loaded does not know how many sequences fitted when it was loaded.
    const keepsSequences = !inference.absent && order.plan?.isFixed === false;
    const isSameUse = use.contextSize === wanted.contextSize && use.kvCache === wanted.kvCache;
    return identityOf(offer) === order.sha256 && isSameUse && (keepsSequences || use.sequences === wanted.sequences);
  }

  tellState(model: string, state: ModelState, memoryBytes: number, reason?: string): void {
    const { gpus: plan, send } = this.#args;
    const gpus = state === 'ready' && plan.uses.length > 0 ? { gpus: [...(this.#served.get(model)?.inference.gpus ?? [])] } : {};
    const served = state === 'ready' && this.#planned.has(model) ? this.#served.get(model) : undefined;
    const offload = served?.inference.offload;
    const shape = { ...(served && { sequences: served.use.sequences }), ...(offload && { cpuBytes: offload.cpuBytes }) };
    const placement = served && this.#planned.get(model)?.reportsPlacement && placementOf(served);
    const more = { ...gpus, ...shape, ...(placement && { placement }), ...(reason === undefined ? {} : { reason }) };
    send({ type: 'modelState', model, state, memoryBytes, ...more });
  }

  #useOf(offer: Offer, { file, plan: ordered }: LoadOrder): ModelUse {
    return {
      contextSize: file?.contextSize ?? offer.contextSize,
      sequences: ordered?.sequences ?? offer.sequences ?? this.#args.sequences,
      kvCache: ordered?.kvCache ?? 'f16',
    };
  }
}

function placementOf({ offer, inference: { device } }: Served): ReplicaPlacement | undefined {
  if ('engine' in offer || device === undefined) return undefined;
  const { engine, offload, note } = device;
  const total = (offer.file.header.layout?.layers.length ?? 0) + 1;
  const layers = { total, onGpus: engine === false ? 0 : (offload?.gpuLayers ?? total), withCpuExperts: offload?.cpuExpertLayers ?? 0 };
  return { engine: engine || null, ...(total > 1 && { layers }), ...(note !== undefined && { note: note.slice(0, MAX_NOTE_LENGTH) }) };
}

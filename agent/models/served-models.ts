import { WHEN_IDLE } from '#agent/engines/engine-installs.ts';
import type { StartEngine } from '#agent/inference/engine.ts';
import type { GpuPlan } from '#agent/inference/gpu-plan.ts';
import type { InferenceHostOptions, ModelState } from '#agent/inference/host-options.ts';
import { createInferenceHost, type InferenceHost } from '#agent/inference/inference-host.ts';
import type { ModelFile } from '#agent/inference/model-file.ts';
import { VisionHost } from '#agent/inference/vision-host.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import { estimateModelMemory, type ModelUse } from '#contract/gguf/memory-estimate.ts';
import { MAX_NOTE_LENGTH, type ReplicaPlacement } from '#contract/inference/replica-placement.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/net/resumable.ts';
import type { Log } from '#runtime/observe/log.ts';

import { LoadSteps, type StepsArgs } from './load-steps.ts';
import type { LoadOrder } from './models.protocol.ts';
import { identityOf, type ModelOffer } from './offered-model.ts';
import { tryImages, tryText } from './try-model.ts';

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
  readonly offer: ModelOffer;
  readonly use: ModelUse;
  readonly inference: InferenceHost;
  /** The coordinator's command for its last load. */
  order: LoadOrder;
  /** Aborts the model's test requests (`runTrial`) when it is unloaded or the session ends. */
  trial?: AbortController;
}

const PROGRESS_EVERY_MS = 500;
const IMAGE_RETRY_MS = 10_000;
const MAX_IMAGE_RETRY_MS = 6 * 3_600_000;

/** The inference host behind each model name, and the reports of its state to the grid. */
export class ServedModels {
  readonly #args: ServingArgs;
  readonly #threads: (isServer: boolean) => number;
  readonly #steps: LoadSteps;
  readonly #served = new Map<string, Served>();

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

  /** The estimated main memory of the models that are loading. */
  get loadingBytes(): number {
    const bytesOf = ({ offer, use, order, inference }: Served): number => {
      if (inference.absent || inference.ready || 'engine' in offer) return 0;
      const bytes = estimateModelMemory(offer.file.header, use);
      return order.gpus?.length ? Math.max(0, bytes - (order.plan.gpuBytes ?? bytes)) : bytes;
    };
    return [...this.#served.values()].reduce((sum, served) => sum + bytesOf(served), 0);
  }

  add(model: string, offer: ModelOffer, order: LoadOrder): Served {
    const { host, engineFor, isDedicated, log, send } = this.#args;
    const threads = this.#threads;
    const use = this.#useOf(offer, order);
    let reported = { at: 0, memoryBytes: 0 };
    // Another model may have taken over the name by now.
    const onState: InferenceHostOptions['onState'] = (state, memoryBytes, reason) => {
      reported = { at: host.clock.now(), memoryBytes };
      if (state !== 'ready') served.trial?.abort();
      if (this.#served.get(model) === served) this.reportState(model, state, memoryBytes, reason);
    };
    const onLoadProgress = (share: number): void => {
      if ('engine' in offer || this.#served.get(model) !== served || inference.ready) return;
      if (host.clock.now() - reported.at < PROGRESS_EVERY_MS) return;
      reported.at = host.clock.now();
      const receivedBytes = Math.round(share * offer.file.size);
      send({ type: 'modelState', model, state: 'loading', memoryBytes: reported.memoryBytes, receivedBytes });
    };
    const source =
      'engine' in offer
        ? { modelPath: null, engine: offer.engine }
        : {
            modelPath: offer.file.path,
            file: offer.file,
            adapter: offer.adapter,
            projector: offer.projector,
            engine: engineFor?.(offer.file),
          };
    const createHost = (onOwnState: typeof onState): InferenceHost =>
      createInferenceHost({
        host,
        ...source,
        name: model,
        ...use,
        get threads() {
          return threads(engineFor !== undefined || inference.device?.server !== undefined);
        },
        isDedicated,
        log,
        onState: onOwnState,
        onLoadProgress,
      });
    const inference: InferenceHost =
      offer.projector === undefined || source.engine !== undefined
        ? createHost(onState)
        : new VisionHost({
            host,
            projector: offer.projector,
            onState,
            createHost,
            findServer: (load, signal) =>
              this.#steps.loadImageServer({ offer, use, order: served.order, usesOperatorServer: false, signal }, load),
          });
    const served: Served = { offer, use, inference, order };
    this.#served.set(model, served);
    return served;
  }

  remove(model: string): void {
    this.#served.delete(model);
  }

  abortTrials(): void {
    for (const { trial } of this.#served.values()) trial?.abort();
  }

  load(served: Served, order: LoadOrder): Promise<void> {
    const { offer, use, inference } = served;
    served.order = order;
    const { gpus, engineFor, send } = this.#args;
    const { model } = order;
    if ('engine' in offer) return inference.load(gpus.deviceFor(order.gpus ?? []));
    let reported = '';
    const onProgress = (note: string): void => {
      if (note === reported || inference.ready) return;
      reported = note;
      send({ type: 'modelState', model, state: 'loading', memoryBytes: 0, receivedBytes: 0, placement: { engine: null, note } });
    };
    const usesOperatorServer = engineFor?.(offer.file) !== undefined;
    return inference.load((signal) => this.#steps.of({ offer, use, order, usesOperatorServer, signal, onProgress }));
  }

  async runTrial(model: string, template: string | undefined): Promise<void> {
    const { host, send } = this.#args;
    const served = this.#served.get(model);
    if (served === undefined || 'engine' in served.offer) return;
    const { offer, inference } = served;
    served.trial?.abort();
    served.trial = new AbortController();
    const { signal } = served.trial;
    const isWanted = (): boolean => inference.ready && !signal.aborted;
    const results = await tryText(inference, offer, template);
    if (isWanted()) send({ type: 'modelTried', model, results, isComplete: offer.projector === undefined });
    let reported: string | undefined;
    let retryMs = IMAGE_RETRY_MS;
    while (offer.projector !== undefined && isWanted()) {
      const { result, retryable } = await tryImages(inference, template);
      const shouldReport = result.works || result.detail !== reported;
      if (isWanted() && shouldReport) send({ type: 'modelTried', model, results: [...results, result], isComplete: true });
      if (!retryable) return;
      reported = result.detail;
      // Back off, because each try may interrupt the model's text completions. A try that only waits for an idle machine does not.
      if (reported?.includes(WHEN_IDLE) !== true) retryMs = Math.min(4 * retryMs, MAX_IMAGE_RETRY_MS);
      await pause({ signal, after: (ms, run) => host.scheduler.after(ms, run) }, retryMs).catch(() => {});
    }
  }

  isAsOrdered({ offer, use, inference }: Served, order: LoadOrder): boolean {
    const wanted = this.#useOf({ ...offer, contextSize: use.contextSize }, order);
    // A coordinator that finds the model loaded does not know how many sequences fitted when it was loaded.
    const keepsSequences = !inference.absent && !order.plan.isFixed;
    const isSameUse = use.contextSize === wanted.contextSize && use.kvCache === wanted.kvCache;
    return identityOf(offer) === order.sha256 && isSameUse && (keepsSequences || use.sequences === wanted.sequences);
  }

  reportState(model: string, state: ModelState, memoryBytes: number, reason?: string): void {
    const { gpus: plan, send } = this.#args;
    const gpus = state === 'ready' && plan.uses.length > 0 ? { gpus: [...(this.#served.get(model)?.inference.gpus ?? [])] } : {};
    const served = state === 'ready' ? this.#served.get(model) : undefined;
    const offload = served?.inference.offload;
    const shape = { ...(served && { sequences: served.use.sequences }), ...(offload && { cpuBytes: offload.cpuBytes }) };
    const placement = served && placementOf(served);
    const more = { ...gpus, ...shape, ...(placement && { placement }), ...(reason === undefined ? {} : { reason }) };
    send({ type: 'modelState', model, state, memoryBytes, ...more });
  }

  #useOf(offer: ModelOffer, { file, plan: ordered }: LoadOrder): ModelUse {
    return {
      contextSize: file?.contextSize ?? offer.contextSize,
      sequences: ordered.sequences ?? offer.sequences ?? this.#args.sequences,
      kvCache: ordered.kvCache,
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

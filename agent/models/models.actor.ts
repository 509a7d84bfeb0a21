import { OVER_LIMITS_REASON } from '#agent/attempt/within-limits.ts';
import type { BulkWork } from '#agent/bulk/bulk-work.ts';
import { FULL_SPEED } from '#agent/bulk/speed-rules.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { defaultThreads } from '#agent/inference/host-options.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import { threadShare } from '#agent/inference/thread-share.ts';
import { allocatedCores } from '#agent/telemetry/allocation.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { stagesOf } from '#contract/inference/split-plan.ts';
import { MIB } from '#contract/primitives.ts';
import { defineActor } from '#runtime/actor/actor.ts';

import type { ModelFiles } from './model-files.ts';
import { type GenerationArgs, ModelGenerations, type ServingEngine } from './model-generations.ts';
import { ModelLoads } from './model-loads.ts';
import { ModelStages, type StartStage } from './model-stages.ts';
import { describeModels, type Engine, type LoadedModel, mainMemoryOf, type ModelUsage } from './model-usage.ts';
import { ModelsProtocol } from './models.protocol.ts';
import { type ModelOffer, partsOf, takesImages } from './offered-model.ts';
import { type MachineBytes, savedBudget } from './saved-budget.ts';
import { ServedModels, type ServingArgs } from './served-models.ts';
import type { StageStore } from './stage-store.ts';
import type { UpstreamOffers } from './upstream-offers.ts';

export interface ModelsArgs extends ServingArgs, GenerationArgs {
  readonly offered: readonly ModelOffer[];
  readonly upstreams?: UpstreamOffers | undefined;
  /** Opens the cache of model files from the grid. */
  readonly files: (inUse: () => ReadonlySet<string>) => ModelFiles;
  readonly gridUrl: () => string;
  readonly peers?: Transfer['peers'];
  readonly bulk?: BulkWork | undefined;
  /** CPU threads for a model that runs alone; undefined for the default. */
  readonly threads?: number | undefined;
  /** Whether the machine's user is present. */
  readonly isInUse: () => boolean;
  /** The machine's limit of cores, and what its attempts leave of its limits. Default: there are none. */
  readonly room?: (() => { readonly maxCores: number; readonly cores: number; readonly memoryMiB: number }) | undefined;
  /** The main memory as the session knows it, without the models. Absent: no conversations are saved. */
  readonly memory?: {
    readonly read: () => MachineBytes;
    /** Receives the saved conversations, and the models' own main memory, at the time of each reading. */
    readonly report: (saved: NonNullable<Vitals['savedStates']>, modelBytes: number) => void;
  };
  readonly usage?: ModelUsage | undefined;
  /** Absent if this machine runs no stages of split models. */
  readonly stages?: { readonly stageStore: StageStore; readonly start: StartStage } | undefined;
}

/** Loads, serves and unloads the offered models; each loaded one is an inference host process. */
export const modelsActor = defineActor({
  protocol: ModelsProtocol,
  start(context, args: ModelsArgs) {
    const { host, gpus, engineFor, isDedicated, log, send, logs, usage } = args;
    const { threads = defaultThreads(), room = () => ({ maxCores: Infinity, cores: Infinity, memoryMiB: Infinity }) } = args;
    const cores = allocatedCores();
    const files = args.files(() => new Set([...loads.hashesInUse, ...(stages?.slices ?? [])]));
    // A llama-server keeps the threads that it starts with. The built-in engine is given its share with each request.
    const freeBytes = (): number =>
      Math.min(args.memory?.read().free || Infinity, room().memoryMiB * MIB - mainMemoryOf(engines(), gpus.gpus));
    const served = new ServedModels(args, (isServer) => (isServer ? Math.min(threads, maxCores) : threads), freeBytes);
    const shared = { context, host, log, send, files, transfer };
    const loads: ModelLoads = new ModelLoads(args.offered, { ...shared, served, peers: args.peers, upstreams: args.upstreams });
    const generations = new ModelGenerations(args, shareThreads);
    const cancelAll = (engine: InferenceHost): void => generations.cancelWhere((inference) => inference === engine);
    const stages: ModelStages | undefined =
      args.stages &&
      new ModelStages({ ...args.stages, ...shared, gpus, engines: args.engines, threads, isDedicated, cancelAll, onBusy: shareThreads });
    const engines = (): Engine[] => [...loads.engines, ...(stages?.engines ?? [])];
    const loaded = (): LoadedModel[] => describeModels(engines(), generations.running, stages?.busy ?? []);

    const limitSaved = (): void => setSavedBudgets(args, served, engines(), stages?.engines ?? []);

    let { maxCores } = room();
    if (usage !== undefined) usage.loaded = loaded;

    context.onStop(async () => {
      loads.abortDownloads('the agent is stopping');
      await Promise.all([...served.all.values()].map(({ inference }) => inference.unload()));
    });

    function transfer(signal: AbortSignal): Transfer {
      return {
        gridUrl: args.gridUrl(),
        peers: args.peers,
        pace: args.bulk?.pace('a model', FULL_SPEED),
        signal,
        after: (ms, run) => host.scheduler.after(ms, run),
        random: () => host.random(),
      };
    }

    /** The engine that serves a model here. The last stage (head) of a split model is preferred to a whole replica. */
    function engineOf(model: string): ServingEngine | undefined {
      const head = stages?.headOf(model);
      if (head !== undefined) {
        const { inference, sha256, routes } = head;
        const first = routes.length - 1;
        return { inference, takesImages: false, signed: { model: sha256, stages: () => stagesOf(routes.slice(first)) } };
      }
      const { inference, offer } = served.all.get(model) ?? {};
      if (inference === undefined || offer === undefined) return undefined;
      return {
        inference,
        // The coordinator learns only from this replica whether its server reads images.
        takesImages: takesImages(offer) || ('engine' in offer && offer.replica !== undefined),
        signed: { ...partsOf(offer), projector: offer.projector?.sha256 },
      };
    }

    /** Divides the CPU threads among the models that are computing on the CPU now; an idle model needs none. */
    function shareThreads(): void {
      const busy = new Set(
        [...generations.running.map(({ inference }) => inference), ...(stages?.busy ?? [])].filter(
          ({ gpus, offload, pid }) => (gpus.length === 0 || offload !== undefined) && pid !== undefined,
        ),
      );
      const share = threadsForEach(busy.size);
      for (const inference of busy) inference.useThreads(share);
    }

    function threadsForEach(models: number): number {
      return threadShare({ cores, alone: threads, models, isInUse: args.isInUse(), allowed: room().cores });
    }

    function unloadAll(reason: string): void {
      loads.unloadAll(reason);
      stages?.unloadAll(reason);
      // The models unload once their generations have ended.
      generations.cancelWhere(() => true);
    }

    return {
      load(order) {
        loads.load(order);
        limitSaved();
      },
      unload(model) {
        loads.unload(model);
        if (args.isInUse()) loads.abortUnwanted();
      },
      cancelLoads(reason) {
        loads.abortDownloads(reason);
        for (const [model, engine] of loads.engines) if (engine?.ready !== true) loads.unload(model);
        for (const [model, engine] of stages?.engines ?? []) if (engine?.ready !== true) stages?.unloadModel(model, reason);
      },
      tryModel({ model, template }) {
        served.all.get(model)?.inference.useThreads(threadsForEach(1));
        context.pipe(served.runTrial(model, template), (result) => {
          if (!result.ok) log.warn({ model, error: result.error }, 'model not tried');
        });
      },
      unloadAll,
      unloadNow(names) {
        const ending = engines().flatMap(([model, engine]) => (engine !== undefined && names.includes(model) ? [engine] : []));
        for (const model of names) stages?.unloadModel(model, 'its machine was ordered to erase prompts');
        const unloaded = Promise.all(ending.map((engine) => engine.unload()));
        for (const engine of ending) cancelAll(engine);
        return context.answerLater<void>((reply) =>
          context.pipe(unloaded, (result) => (result.ok ? reply.resolve() : reply.reject(result.error))),
        );
      },
      unloadIdle() {
        for (const { model, busy } of loaded()) if (!busy) loads.unload(model);
        if (stages?.busy.length === 0 && generations.running.length === 0)
          stages.unloadAll('the user of its machine has emptied the caches');
      },
      // The machine's limits have changed.
      limited() {
        const hasServer = engineFor !== undefined || engines().some(([, engine]) => engine?.device?.server !== undefined);
        const hasTooManyThreads = hasServer && room().maxCores < Math.min(threads, maxCores);
        ({ maxCores } = room());
        if (hasTooManyThreads || mainMemoryOf(engines(), gpus.gpus) > room().memoryMiB * MIB) unloadAll(OVER_LIMITS_REASON);
        else shareThreads();
      },
      reviewMemory(cause) {
        if (cause === 'reading') args.memory?.report(savedStatesOf(served), mainMemoryOf(engines(), gpus.gpus));
        limitSaved();
      },
      generate(order) {
        // The model may have loaded since the last reading.
        if (served.all.get(order.model)?.inference.saved?.capacity === 0) limitSaved();
        generations.generate(order, engineOf(order.model));
      },
      compute: (order) => generations.compute(order, engineOf(order.model)?.inference),
      cancel: (generation) => generations.cancel(generation),
      stage: (command) => stages?.handleCommand(command),
      // The machine's user has arrived or left.
      inUse() {
        shareThreads();
        if (args.isInUse()) loads.abortUnwanted();
      },
      // The session has changed. Only generations whose tokens are logged can be resumed in the new one.
      abandon() {
        served.abortTrials();
        stages?.resetSession();
        generations.cancelWhere((_, generation) => !logs.has(generation));
        for (const [model, { inference }] of served.all) if (inference.ready) served.reportState(model, 'ready', inference.memoryBytes);
      },
    };
  },
});

function savedStatesOf(served: ServedModels): NonNullable<Vitals['savedStates']> {
  return [...served.all].flatMap(([model, { inference }]) => (inference.saved ? { model, ...inference.saved } : []));
}

/** Divides the machine's spare memory among the models that save conversations. */
function setSavedBudgets(args: ModelsArgs, served: ServedModels, engines: readonly Engine[], stages: readonly Engine[]): void {
  const saving = [...served.all.values()].filter(({ inference }) => inference.saved !== undefined);
  if (saving.length === 0 || args.memory === undefined) return;
  const machine = args.memory.read();
  // The size of a stage is unknown until it has loaded.
  const loading = stages.some(([, engine]) => engine?.ready === false) ? Infinity : served.loadingBytes;
  const unclaimed = machine.unclaimed - loading - mainMemoryOf(engines, args.gpus.gpus);
  const spareDisk = saving.some(({ inference }) => inference.saved?.diskBytes !== undefined) ? args.usage?.spareDiskBytes : undefined;
  const bytes = savedBudget({ ...machine, promised: machine.promised + loading, unclaimed }, saving.length, args.isInUse(), spareDisk);
  for (const { inference } of saving) inference.limitSaved?.(bytes);
}

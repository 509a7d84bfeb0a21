import { existsSync } from 'node:fs';
import { availableParallelism } from 'node:os';

import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Contribute } from '#agent/control/contribution.ts';
import type { StartEngine } from '#agent/inference/engine.ts';
import type { GpuPlan } from '#agent/inference/gpu-plan.ts';
import { defaultThreads } from '#agent/inference/host-options.ts';
import { createInferenceHost, type GenerationHandle, type InferenceHost } from '#agent/inference/inference-host.ts';
import type { ModelFile } from '#agent/inference/model-file.ts';
import { type Offload, planOffload } from '#agent/inference/offload.ts';
import type { GenerationOutcome, GenerationSink } from '#agent/inference/running-generations.ts';
import { LIMITED } from '#agent/session/within-limits.ts';
import type { FromAgent, ModelDelivery } from '#contract/agent/agent-link.ts';
import { projectorMemory } from '#contract/gguf/gguf-projector.ts';
import type { ModelUse } from '#contract/gguf/memory-estimate.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import { stagesOf } from '#contract/inference/split-plan.ts';
import { MIB } from '#contract/primitives.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { Host } from '#runtime/actor/host.ts';
import { messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import { type AnswerSigner, createAnswerSigner, type Signatory, type SignedParts } from './answer-signer.ts';
import type { GenerationLogs } from './generation-logs.ts';
import { deliveredHashes, type ModelFiles } from './model-files.ts';
import { ModelStages, type StartStage } from './model-stages.ts';
import { describeModels, type Engine, mainMemoryOf, type ModelUsage } from './model-usage.ts';
import { type LoadOrder, ModelsProtocol } from './models.protocol.ts';
import { filesOf, identityOf, partsOf, type OfferedModel, type OfferedUpstream, takesImages } from './offered-model.ts';
import type { StageStore } from './stage-store.ts';
import { threadShare } from './thread-share.ts';
import { TokenOutlet } from './token-outlet.ts';

export interface ModelsArgs {
  readonly host: Host;
  readonly offered: readonly (OfferedModel | OfferedUpstream)[];
  readonly gpus: GpuPlan;
  /** The engine for a model file; undefined for the built-in engine. */
  readonly engineFor?: ((file: ModelFile) => StartEngine | undefined) | undefined;
  /** Opens the cache of model files from the grid. */
  readonly files: (inUse: () => ReadonlySet<string>) => ModelFiles;
  readonly gridUrl: () => string;
  /** Signs completions. */
  readonly signatory: Signatory;
  /** The number of concurrent completions per model. */
  readonly sequences: number;
  /** CPU threads for a model that runs alone; undefined for the default. */
  readonly threads?: number | undefined;
  /** Whether models run at normal instead of low priority. */
  readonly isDedicated?: boolean | undefined;
  /** Whether the machine's user is present. */
  readonly isInUse: () => boolean;
  /** The machine's limit of cores, and what its attempts leave of its limits. Default: there are none. */
  readonly room?: (() => { readonly maxCores: number; readonly cores: number; readonly memoryMiB: number }) | undefined;
  readonly usage?: ModelUsage | undefined;
  readonly contribute?: Contribute | undefined;
  readonly log: Log;
  /** `taken` is called when the link has accepted the message; until then it stays in memory. */
  readonly send: (message: FromAgent, taken?: () => void) => void;
  /** The logs of generations that a coordinator may reattach to. */
  readonly logs: GenerationLogs;
  /** Absent if this machine runs no stages of split models. */
  readonly stages?: { readonly stock: StageStore; readonly start: StartStage } | undefined;
}

/** The model that one name refers to on this machine. */
interface Served {
  readonly offer: OfferedModel | OfferedUpstream;
  readonly use: ModelUse;
  readonly inference: InferenceHost;
}

interface PendingLoad {
  /** Undefined if there is no download, and the load only waits for the previous model of this name to unload. */
  readonly download?: AbortController;
  /** The files that must not be evicted meanwhile. */
  readonly hashes: readonly string[];
  /** The grid's latest order for this name, which is carried out when the wait is over. Null after an unload. */
  wanted: LoadOrder | null;
}

const PROGRESS_EVERY_MS = 500;

/** Loads, serves and unloads the offered models; each loaded one is an inference host process. */
export const modelsActor = defineActor({
  protocol: ModelsProtocol,
  start(
    context,
    {
      host,
      offered: given,
      gpus: plan,
      engineFor,
      files: openFiles,
      gridUrl,
      signatory,
      sequences,
      threads = defaultThreads(),
      isDedicated,
      isInUse,
      room = () => ({ maxCores: Infinity, cores: Infinity, memoryMiB: Infinity }),
      usage,
      contribute,
      log,
      send,
      logs,
      stages: staging,
    }: ModelsArgs,
  ) {
    const offered = [...given];
    const cores = availableParallelism();
    const hosts = new Map<string, Served>();
    /** Models whose last order in this session had a plan. An older coordinator refuses the fields that report one. */
    const planned = new Set<string>();
    /** Models that wait for their download, or for another model of the same name to unload. */
    const pendingLoads = new Map<string, PendingLoad>();
    const files = openFiles(() => new Set([...[...pendingLoads.values()].flatMap(({ hashes }) => hashes), ...hashesInUse()]));
    const generations = new Map<string, { inference: InferenceHost; handle: GenerationHandle; tenant: string | undefined }>();
    /** The generations whose end this session's coordinator wants announced. The next one may be too old for that. */
    const toAnnounce = new Set<string>();
    const stages: ModelStages | undefined =
      staging &&
      new ModelStages({
        ...staging,
        context,
        host,
        log,
        gpus: plan,
        files,
        threads,
        isDedicated,
        transfer,
        send,
        cancelAll,
        woke: shareThreads,
      });

    let { maxCores } = room();
    if (usage !== undefined) usage.loaded = () => describeModels(engines(), [...generations.values()], stages?.busy ?? []);

    context.onStop(async () => {
      for (const { download } of pendingLoads.values()) download?.abort(new Error('the agent is stopping'));
      await Promise.all([...hosts.values()].map(({ inference }) => inference.unload()));
    });

    function serve(model: string, offer: OfferedModel | OfferedUpstream, use: ModelUse): Served {
      let reported = { at: 0, memoryBytes: 0 };
      const inference = createInferenceHost({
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
        // A llama-server keeps the threads that it starts with. The built-in engine is given its share with each request.
        get threads() {
          return engineFor === undefined ? threads : Math.min(threads, maxCores);
        },
        isDedicated,
        log,
        // Another model may have taken over the name by now.
        onState(state, memoryBytes, reason) {
          reported = { at: host.clock.now(), memoryBytes };
          if (hosts.get(model)?.inference === inference) tellState(model, state, memoryBytes, reason);
        },
        onLoadProgress(share) {
          if ('engine' in offer || hosts.get(model)?.inference !== inference || host.clock.now() - reported.at < PROGRESS_EVERY_MS) return;
          reported.at = host.clock.now();
          const receivedBytes = Math.round(share * offer.file.size);
          send({ type: 'modelState', model, state: 'loading', memoryBytes: reported.memoryBytes, receivedBytes });
        },
      });
      const served = { offer, use, inference };
      hosts.set(model, served);
      return served;
    }

    function engines(): Engine[] {
      const whole = [...hosts].flatMap(([model, { inference }]): Engine[] => (inference.absent ? [] : [[model, inference]]));
      const fetching = [...pendingLoads].flatMap(([model, { wanted }]): Engine[] => (wanted === null ? [] : [[model, undefined]]));
      return [...whole, ...fetching, ...(stages?.engines ?? [])];
    }

    function hashesInUse(): string[] {
      const whole = [...hosts.values()].flatMap(({ offer, inference }) => (inference.absent ? [] : hashesOf(offer)));
      return [...whole, ...(stages?.slices ?? [])];
    }

    function transfer(signal: AbortSignal): Transfer {
      return { gridUrl: gridUrl(), signal, after: (ms, run) => host.scheduler.after(ms, run), random: () => host.random() };
    }

    function cancelAll(engine: InferenceHost): void {
      for (const { inference, handle } of generations.values()) if (inference === engine) handle.cancel();
    }

    /** The engine that serves a model here, and what its completions are signed as. The head of a split model goes before a whole replica. */
    function engineOf(model: string): { inference: InferenceHost; takesImages: boolean; signed: SignedParts } | undefined {
      const head = stages?.headOf(model);
      if (head !== undefined) {
        const { inference, sha256, routes } = head;
        const first = routes.length - 1;
        return { inference, takesImages: false, signed: { model: sha256, stages: () => stagesOf(routes.slice(first)) } };
      }
      const { inference, offer } = hosts.get(model) ?? {};
      if (inference === undefined || offer === undefined) return undefined;
      return { inference, takesImages: takesImages(offer), signed: { ...partsOf(offer), projector: offer.projector?.sha256 } };
    }

    function load(order: LoadOrder): void {
      const { model, sha256, file } = order;
      if (order.plan === undefined) planned.delete(model);
      else planned.add(model);
      const pending = pendingLoads.get(model);
      if (pending !== undefined) return void (pending.wanted = order);
      const known = hosts.get(model);
      const hasProjector = ({ projector }: Served['offer']): boolean => file === undefined || projector?.sha256 === file.projector?.sha256;
      if (known !== undefined && !(isAsOrdered(known, order) && hasProjector(known.offer))) {
        // The grid has given the name to another model, or the model other settings or another projector.
        hosts.delete(model);
        const next: PendingLoad = { hashes: hashesOf(known.offer), wanted: order };
        pendingLoads.set(model, next);
        return context.pipe(known.inference.unload(), () => {
          pendingLoads.delete(model);
          if (next.wanted !== null) load(next.wanted);
        });
      }
      const same = offered.filter((o) => identityOf(o) === sha256);
      // The grid's copy of a model may lack the projector that this machine has.
      const offer = same
        .map((o) => (file !== undefined && file.projector === undefined ? { ...o, projector: undefined } : o))
        .find(hasProjector);
      if (offer !== undefined && (known?.inference.ready === true || isHere(offer)))
        return start(model, known ?? serve(model, offer, useOf(offer, order)), order);
      if (file !== undefined) return fetchFiles(order, file);
      tellState(model, 'failed', 0, 'this machine does not have the file any more');
    }

    function useOf(offer: OfferedModel | OfferedUpstream, { file, plan: ordered }: LoadOrder): ModelUse {
      return {
        contextSize: file?.contextSize ?? offer.contextSize,
        sequences: ordered?.sequences ?? offer.sequences ?? sequences,
        kvCache: ordered?.kvCache ?? 'f16',
      };
    }

    function isAsOrdered({ offer, use, inference }: Served, order: LoadOrder): boolean {
      const wanted = useOf({ ...offer, contextSize: use.contextSize }, order);
      // A coordinator that finds the model loaded does not know how many sequences fitted when it was loaded.
      const keepsSequences = !inference.absent && order.plan?.isFixed === false;
      const isSameUse = use.contextSize === wanted.contextSize && use.kvCache === wanted.kvCache;
      return identityOf(offer) === order.sha256 && isSameUse && (keepsSequences || use.sequences === wanted.sequences);
    }

    function offloadOf({ offer, use }: Served, { gpus = [], plan: ordered }: LoadOrder): Offload | undefined {
      if ('engine' in offer || ordered?.gpuBytes === undefined) return undefined;
      const gpuBytes = ordered.gpuBytes - (offer.adapter?.file.size ?? 0) - projectorMemory(offer.projector);
      // The built-in engine moves whole layers only.
      return planOffload(offer.file.header, use, { gpuBytes, gpus: gpus.length, movesExperts: engineFor !== undefined });
    }

    function start(model: string, served: Served, order: LoadOrder): void {
      const { offer, inference } = served;
      // The model was loaded in an earlier session, so it only has to be reported again.
      if (inference.ready) return tellState(model, 'ready', inference.memoryBytes);
      void files.used(identityOf(offer), new Date(host.clock.wall()));
      context.pipe(inference.load({ ...plan.deviceFor(order.gpus ?? []), offload: offloadOf(served, order) }), (result) => {
        if (!result.ok) log.warn({ model, error: result.error }, 'model not loaded');
      });
    }

    /** Downloads the files, and then loads the model if it is still wanted. */
    function fetchFiles(order: LoadOrder, file: ModelDelivery): void {
      const { model, sha256 } = order;
      const download = new AbortController();
      const pending: PendingLoad = { download, hashes: deliveredHashes(sha256, file), wanted: order };
      pendingLoads.set(model, pending);
      const report = (receivedBytes: number): void => {
        if (pending.wanted?.sha256 === sha256) send({ type: 'modelState', model, state: 'downloading', memoryBytes: 0, receivedBytes });
      };
      context.pipe(files.fetch(model, sha256, file, transfer(download.signal), report), (result) => {
        const { wanted } = pending;
        pendingLoads.delete(model);
        if (result.ok) {
          log.info({ model, bytes: file.size }, 'model fetched');
          const at = offered.findIndex((o) => identityOf(o) === sha256);
          offered.splice(at < 0 ? offered.length : at, 1, result.value);
        } else log.warn({ model, error: result.error }, 'model not fetched');
        if (wanted === null) return;
        if (result.ok || wanted.sha256 !== sha256) return load(wanted);
        tellState(model, 'failed', 0, `the file could not be fetched: ${messageOf(result.error)}`);
      });
    }

    function tellState(model: string, state: 'loading' | 'ready' | 'unloaded' | 'failed', memoryBytes: number, reason?: string): void {
      const gpus = state === 'ready' && plan.uses.length > 0 ? { gpus: [...(hosts.get(model)?.inference.gpus ?? [])] } : {};
      const served = state === 'ready' && planned.has(model) ? hosts.get(model) : undefined;
      const offload = served?.inference.offload;
      const shape = { ...(served && { sequences: served.use.sequences }), ...(offload && { cpuBytes: offload.cpuBytes }) };
      const more = { ...gpus, ...shape, ...(reason === undefined ? {} : { reason }) };
      send({ type: 'modelState', model, state, memoryBytes, ...more });
    }

    function onStarted(generation: string, inference: InferenceHost, handle: GenerationHandle, tenant: string | undefined): void {
      generations.set(generation, { inference, handle, tenant });
      shareThreads();
    }

    /** Divides the CPU threads among the models that are computing on the CPU now; an idle model needs none. */
    function shareThreads(): void {
      const busy = new Set(
        [...Array.from(generations.values(), ({ inference }) => inference), ...(stages?.busy ?? [])].filter(
          ({ gpus, offload, pid }) => (gpus.length === 0 || offload !== undefined) && pid !== undefined,
        ),
      );
      const share = threadShare({ cores, alone: threads, models: busy.size, isInUse: isInUse(), allowed: room().cores });
      for (const inference of busy) inference.useThreads(share);
    }

    function tellEnd(generation: string, end: GenerationOutcome, signer?: AnswerSigner): void {
      generations.delete(generation);
      toAnnounce.delete(generation);
      shareThreads();
      const { outcome, promptTokens, completionTokens, retryable } = end;
      contribute?.({ modelRequests: outcome === 'failed' || outcome === 'cancelled' ? 0 : 1, tokens: completionTokens });
      const more =
        end.outcome === 'failed'
          ? { code: end.code, reason: end.reason, ...(end.retryAfterMs === undefined ? {} : { retryAfterMs: end.retryAfterMs }) }
          : end.cachedTokens === undefined
            ? {}
            : { cachedTokens: end.cachedTokens };
      const receipt = signer?.sign(end);
      const signed = receipt === undefined || receipt === null ? {} : { receipt };
      logs.ended({ type: 'generationEnded', generation, outcome, promptTokens, completionTokens, ...more, retryable, ...signed });
    }

    function failed(generation: string, reason: string, code: 'NOT_READY' | 'UNSUPPORTED' = 'NOT_READY'): void {
      const counts = { promptTokens: 0, completionTokens: 0 };
      send({ type: 'generationEnded', generation, outcome: 'failed', code, ...counts, reason, retryable: code === 'NOT_READY' });
    }

    function unload(model: string): void {
      const pending = pendingLoads.get(model);
      if (pending !== undefined) {
        pending.wanted = null;
        return tellState(model, 'unloaded', 0);
      }
      const inference = hosts.get(model)?.inference;
      if (inference === undefined) return;
      context.pipe(inference.unload(), (result) => {
        if (!result.ok) log.warn({ model, error: result.error }, 'model not unloaded cleanly');
      });
    }

    function unloadAll(reason: string): void {
      for (const { download } of pendingLoads.values()) download?.abort(new Error(reason));
      for (const model of new Set([...pendingLoads.keys(), ...hosts.keys()])) unload(model);
      stages?.unloadAll(reason);
      // The models unload once their generations have ended.
      for (const { handle } of generations.values()) handle.cancel();
    }

    return {
      load,
      unload,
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
        const loaded = describeModels(engines(), [...generations.values()], stages?.busy ?? []);
        for (const { model, busy } of loaded) if (!busy) unload(model);
        if (stages?.busy.length === 0 && generations.size === 0) stages.unloadAll('the user of its machine has emptied the caches');
      },
      limited() {
        const hasTooManyThreads = engineFor !== undefined && room().maxCores < Math.min(threads, maxCores);
        ({ maxCores } = room());
        if (hasTooManyThreads || mainMemoryOf(engines(), plan.gpus) > room().memoryMiB * MIB) unloadAll(LIMITED);
        else shareThreads();
      },
      generate({ generation, model, request, tenant, note, receipt, announceEnd, reportsPrompt = false }) {
        const served = engineOf(model);
        if (served === undefined) return failed(generation, 'the model is not loaded here');
        // The model's engine would silently ignore the images.
        if (hasImages(request) && !served.takesImages) return failed(generation, 'it does not accept images', 'UNSUPPORTED');
        if (note !== undefined) logs.open({ generation, model, request, note, cancel: () => handle.cancel() });
        const outlet = new TokenOutlet({
          generation,
          first: request.resume?.tokens.length ?? 0,
          host,
          send: (message, taken) => logs.tokens(message, taken),
          credit: (tokens) => handle.credit(tokens),
        });
        if (announceEnd === true) toAnnounce.add(generation);
        const signer = receipt && createAnswerSigner(signatory, { generation, ...served.signed, request });
        const handle = served.inference.generate(
          { generation, request, tenant, likelihoods: receipt === 2 },
          {
            tokens(from, tokens, text, logprobs) {
              signer?.append(tokens, text);
              outlet.add(from, tokens, text, logprobs);
            },
            ...(reportsPrompt && { prompt: (tokens: number) => outlet.prompt(tokens) }),
            alive: () => outlet.alive(),
            ending(ending) {
              outlet.flush();
              if (toAnnounce.delete(generation)) send({ type: 'generationEnding', generation, ...ending });
            },
            ended(end) {
              outlet.flush();
              tellEnd(generation, end, signer);
            },
          },
        );
        onStarted(generation, served.inference, handle, tenant);
      },
      compute({ generation, model, task, tenant }) {
        const inference = engineOf(model)?.inference;
        if (inference === undefined) return failed(generation, 'the model is not loaded here');
        const sink: GenerationSink = {
          tokens() {},
          values: (values) => send({ type: 'values', generation, ...values }),
          alive: () => send({ type: 'values', generation, from: 0 }),
          ended: (end) => tellEnd(generation, end),
        };
        onStarted(generation, inference, inference.compute({ generation, task, tenant }, sink), tenant);
      },
      cancel(generation) {
        generations.get(generation)?.handle.cancel();
      },
      stage: (command) => stages?.obey(command),
      inUse: shareThreads,
      abandon() {
        planned.clear();
        toAnnounce.clear();
        stages?.abandon();
        for (const [generation, { handle }] of generations) if (!logs.has(generation)) handle.cancel();
        for (const [model, { inference }] of hosts) if (inference.ready) tellState(model, 'ready', inference.memoryBytes);
      },
    };
  },
});

function hashesOf(offer: OfferedModel | OfferedUpstream): string[] {
  return 'engine' in offer ? [] : filesOf(offer).map(({ sha256 }) => sha256);
}

/** False if one of its files was evicted. */
function isHere(offer: OfferedModel | OfferedUpstream): boolean {
  return 'engine' in offer || filesOf(offer).every((file) => existsSync(file.path));
}

import { ONNX } from '#contract/gguf/gguf-onnx.ts';
import type { SavedUse } from '#contract/inference/saved-states.ts';
import { GridError } from '#runtime/errors.ts';

import { type ComputeDevice, type DeviceChoices, PROCESSOR } from './compute-device.ts';
import type { StartEngine } from './engine.ts';
import { EngineClient, type GenerationHandle } from './engine-client.ts';
import { guardFiles } from './file-guard.ts';
import { hostEnvironment } from './host-environment.ts';
import { defaultThreads, type HostLimits, type InferenceHostOptions, LIMITS } from './host-options.ts';
import { type ComputeCommand, type GenerateCommand, shortReason, type ToHost } from './host-protocol.ts';
import { forkHost, ONLY_CPU, SERIAL_POOL } from './llama-cpp/forked-host.ts';
import { type CheckedFile, fileIdentity, inspectModelFile, inspectUnchanged } from './model-file.ts';
import type { Offload } from './offload.ts';
import { type GenerationSink, RunningGenerations } from './running-generations.ts';
import { truncatesOtherwise } from './task-context.ts';

/**
 * Manages one model on this machine, which runs in a separate process.
 *
 *   absent ──load()──► loading ──loaded──► ready ──unload()──► draining ──process ended──► absent
 *                         │                  │                    │
 *                         └──────── process ended or was killed ──┘──► absent
 *
 * `loading` checks the file first and only then starts the process. `draining` accepts nothing new, lets generations run for
 * `drainMs`, cancels the rest, and kills the process if it has not exited `killMs` later. However the process ends, its running
 * generations fail, and `load` may be called again. The failure may be retried, except by the generation that made the engine
 * crash (`failCause`). Only `absent` and `ready` are stable states. Nothing is persisted.
 */

export interface GenerateRequest extends Omit<GenerateCommand, 'id' | 'credit'> {
  /** A UUID that no other running generation has. */
  readonly generation: string;
}

export interface ComputeRequest extends Omit<ComputeCommand, 'id'> {
  /** A UUID that no other running generation or task has. */
  readonly generation: string;
}

export interface InferenceHost {
  /** Whether the host accepts generations. */
  readonly ready: boolean;
  /** True if the model is not loaded, loading or unloading, so that its files are not in use. */
  readonly absent: boolean;
  /** The model's memory in bytes, as the engine reports it; 0 if it is not loaded. */
  readonly memoryBytes: number;
  /** The states of conversations that have lost their sequences. Undefined if the engine saves none. */
  readonly saved?: SavedUse | undefined;
  /** The id of the engine's process, if there is one. */
  readonly pid: number | undefined;
  /** The GPUs on which the model was last loaded. */
  readonly gpus: readonly number[];
  /** Set if those GPUs hold only a part of the model. */
  readonly offload: Offload | undefined;
  readonly device?: ComputeDevice | undefined;
  /**
   * Loads the model on the device, or tries each of several and reports only the last failure. @throws GridError MODEL_FAILED,
   * HASH_MISMATCH, or CONFLICT unless `absent` is true
   */
  load(device?: ComputeDevice | ((signal: AbortSignal) => DeviceChoices)): Promise<void>;
  /** Never throws. Failures go to the sink, which is never called before this method returns. */
  generate(request: GenerateRequest, sink: GenerationSink): GenerationHandle;
  /** Like `generate`, for a task with numeric results. The sink receives the values and then the outcome. */
  compute(request: ComputeRequest, sink: GenerationSink): GenerationHandle;
  /** Sets the number of CPU threads, up to the configured number. */
  useThreads(threads: number): void;
  /** Sets the main memory for `saved`, which is 0 after a load. The engine drops the oldest states at once to fit it. */
  limitSaved?(bytes: number): void;
  /** Resolves when the process has exited. Does nothing if the model is absent. */
  unload(): Promise<void>;
}

/** NVIDIA's driver compiles the kernels for some cards inside the model's process, also after the warm-up. */
const PTX_COMPILER_BYTES = 4 * 1024 ** 3;

export function createInferenceHost(options: InferenceHostOptions): InferenceHost {
  const { host, name, adapter, projector } = options;
  const limits: HostLimits = { ...LIMITS, ...options.limits };
  const running = new RunningGenerations();
  let client: EngineClient | undefined;
  let inspection: AbortController | undefined;
  const inspect = fileInspector(options);
  let loadedOn = PROCESSOR;
  let threadsNow = 0;

  const startEngine: StartEngine =
    options.engine ??
    ((events, visible) => {
      const environment = hostEnvironment(options.environment ?? process.env, visible);
      return forkHost(
        loadedOn.engine === false ? { ...environment, ...SERIAL_POOL, ...ONLY_CPU } : environment,
        events,
        options.isDedicated,
        options.file?.header.architecture === ONNX,
      );
    });

  async function load(device: Parameters<InferenceHost['load']>[0] = PROCESSOR): Promise<void> {
    if (client !== undefined || inspection !== undefined)
      throw new GridError('CONFLICT', `The model ${name} is already loaded or loading.`);
    loadedOn = typeof device === 'function' ? PROCESSOR : device;
    options.onState('loading', 0);
    const abort = new AbortController();
    return tryLoad(abort, typeof device === 'function' ? device(abort.signal) : undefined);
  }

  async function tryLoad(abort: AbortController, choices: DeviceChoices | undefined, failure = ''): Promise<void> {
    const { modelPath, contextSize, sequences, kvCache } = options;
    const { signal } = (inspection = abort);
    let retry: Promise<void> | undefined;
    // A failed load is not reported here if there are choices: the next device is tried instead.
    const onState: typeof options.onState = (state, memoryBytes, reason) => {
      if (state === 'failed' && choices !== undefined && thisClient.phase === 'loading')
        (retry = tryLoad(abort, choices, reason)).catch(() => {});
      else options.onState(state, memoryBytes, reason);
    };
    let files: CheckedFile[] = [];
    let thisClient: EngineClient;
    try {
      if (modelPath !== null) files = await inspect(modelPath, signal);
      const choice = choices && (await choices.next(failure));
      if (choice?.done === true) throw new GridError('MODEL_FAILED', failure);
      loadedOn = choice?.value ?? loadedOn;
      // A known, unchanged file is not read, so nothing has checked the signal yet.
      signal.throwIfAborted();
      thisClient = new EngineClient({ options: { ...options, onState }, limits, running, onGone: () => (client = undefined) }, (events) =>
        (loadedOn.server ?? startEngine)(guardFiles(events, files), loadedOn.visible),
      );
    } catch (error) {
      if (signal.aborted) options.onState('unloaded', 0);
      else options.onState('failed', 0, shortReason(error));
      throw signal.aborted ? new GridError('CONFLICT', `The model ${name} was unloaded while it was about to be loaded.`) : error;
    } finally {
      // No other code runs before `client` is set, so a later `unload` finds the client.
      inspection = undefined;
    }
    client = thisClient;
    const adapterOptions = adapter && { path: adapter.file.path, size: adapter.file.size, scale: adapter.scale };
    const threads = (threadsNow = options.threads ?? defaultThreads());
    await thisClient
      .load({
        modelPath: modelPath ?? '',
        contextSize,
        sequences,
        threads,
        gpu: loadedOn.engine,
        adapter: adapterOptions,
        isDedicated: options.isDedicated,
        overheadBytes: limits.overheadBytes + (loadedOn.engine === 'cuda' ? PTX_COMPILER_BYTES : 0),
        projector,
        kvCache,
        offload: loadedOn.offload,
        batchSize: loadedOn.batchSize,
      })
      .catch((error: unknown) => retry ?? Promise.reject(error));
    // The file might have been replaced between the check and the moment when the engine opened it.
    const now = await Promise.all(files.map(({ path }) => fileIdentity(path).catch(() => undefined)));
    if (files.some(({ identity }, i) => identity !== now[i]?.identity))
      client?.terminate('NOT_READY', 'the model file was replaced while it was loaded');
    if (thisClient.killReason !== undefined || thisClient.phase !== 'loading') await thisClient.ended;
    if (retry !== undefined) return retry;
    if (client !== thisClient)
      throw new GridError('MODEL_FAILED', `The model ${name} could not be loaded: ${thisClient.killReason ?? 'its host ended'}.`);
    thisClient.open();
  }

  async function unload(): Promise<void> {
    inspection?.abort();
    const thisClient = client;
    if (thisClient === undefined) return;
    thisClient.drain();
    await thisClient.ended;
  }

  function begin(generation: string, sink: GenerationSink, first: number, message: ToHost): GenerationHandle {
    if (message.type === 'compute' && truncatesOtherwise(message.task, options.contextSize))
      return notReady(host, sink, 'its context has changed during the request');
    if (client?.phase === 'ready' && !running.has(generation)) return client.begin(generation, sink, first, message);
    const reason = running.has(generation) ? `generation ${generation} is already running` : `the model ${name} is not loaded here`;
    return notReady(host, sink, reason);
  }

  return {
    get ready() {
      return client?.phase === 'ready';
    },
    get absent() {
      return client === undefined && inspection === undefined;
    },
    get memoryBytes() {
      return client?.memoryBytes ?? 0;
    },
    get saved() {
      return client?.saved;
    },
    get pid() {
      return client?.pid;
    },
    get gpus() {
      return loadedOn.gpus;
    },
    get offload() {
      return loadedOn.offload;
    },
    get device() {
      return loadedOn;
    },
    load,
    generate({ generation, request, ...terms }, sink) {
      const message = { type: 'generate', id: generation, request, ...terms, credit: limits.credit } as const;
      return begin(generation, sink, request.resume?.tokens.length ?? 0, message);
    },
    useThreads(threads) {
      if (client?.phase !== 'ready' || threads === threadsNow) return;
      threadsNow = threads;
      client.useThreads(threads);
    },
    limitSaved: (bytes) => client?.limitSaved(bytes),
    compute: ({ generation, ...terms }, sink) => begin(generation, sink, 0, { type: 'compute', id: generation, ...terms }),
    unload,
  };
}

function notReady(host: InferenceHostOptions['host'], sink: GenerationSink, reason: string): GenerationHandle {
  const outcome = { outcome: 'failed', code: 'NOT_READY', reason, promptTokens: 0, completionTokens: 0, retryable: true } as const;
  host.scheduler.microtask(() => sink.ended(outcome)); // never before the caller has its handle
  return { cancel() {}, credit() {} };
}

/** Returns a function that checks the hashes of the model's files, and returns their current identities. */
function fileInspector(options: InferenceHostOptions): (modelPath: string, signal: AbortSignal) => Promise<CheckedFile[]> {
  const expected = options.sha256 ?? options.file?.sha256;
  let file = options.file;
  /** The adapter and the projector. */
  let otherFiles = [options.adapter?.file, options.projector].filter((other) => other !== undefined);
  return async (modelPath, signal) => {
    otherFiles = await Promise.all(otherFiles.map((other) => inspectUnchanged(other, signal)));
    file = await inspectModelFile(modelPath, file, signal);
    if (expected !== undefined && file.sha256 !== expected) {
      throw new GridError('HASH_MISMATCH', `The model file ${modelPath} has the SHA-256 ${file.sha256}, expected ${expected}.`, {
        fix: 'Restore the file, or register the model again.',
      });
    }
    return [file, ...otherFiles];
  };
}

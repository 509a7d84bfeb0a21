import type { GenerationFailure, GenerationRequest, ModelTask } from '#contract/inference/generation.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import { type ComputeDevice, PROCESSOR } from './compute-device.ts';
import type { EngineProcess, StartEngine } from './engine.ts';
import { hostEnvironment } from './host-environment.ts';
import { defaultThreads, type HostLimits, type InferenceHostOptions, LIMITS } from './host-options.ts';
import { type FromHost, shortReason, type ToHost } from './host-protocol.ts';
import { forkHost, SERIAL_POOL } from './llama-cpp/forked-host.ts';
import { type CheckedFile, fileIdentity, inspectModelFile, inspectUnchanged } from './model-file.ts';
import type { Offload } from './offload.ts';
import { type GenerationSink, RunningGenerations } from './running-generations.ts';
import { createWatchdog } from './watchdog.ts';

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
 * crash or hang (`failCause`). Only `absent` and `ready` are stable states. Nothing is persisted.
 */

export interface GenerateRequest {
  /** A UUID that no other running generation has. */
  readonly generation: string;
  readonly request: GenerationRequest;
  /** The owner of the prompt. Cached prompt prefixes are reused only within a tenant. */
  readonly tenant?: string | undefined;
  /** Whether the proof includes the likelihoods after the last token, which costs one more token of computation. */
  readonly likelihoods?: boolean | undefined;
}

export interface ComputeRequest {
  /** A UUID that no other running generation or task has. */
  readonly generation: string;
  readonly task: ModelTask;
  readonly tenant?: string | undefined;
}

export interface GenerationHandle {
  /** Ends the generation within one batch. */
  cancel(): void;
  /**
   * Allows `tokens` more tokens. Grants are forwarded once they total a quarter of the initial credit. Without credit, the generation
   * pauses and keeps its sequence.
   */
  credit(tokens: number): void;
}

export interface InferenceHost {
  /** Whether the host accepts generations. */
  readonly ready: boolean;
  /** True if the model is not loaded, loading or unloading, so that its files are not in use. */
  readonly absent: boolean;
  /** The model's memory in bytes, as the engine reports it; 0 if it is not loaded. */
  readonly memoryBytes: number;
  /** The id of the engine's process, if there is one. */
  readonly pid: number | undefined;
  /** The GPUs on which the model was last loaded. */
  readonly gpus: readonly number[];
  /** Set if those GPUs hold only a part of the model. */
  readonly offload: Offload | undefined;
  /** @throws GridError MODEL_FAILED, HASH_MISMATCH, or CONFLICT unless `absent` is true */
  load(device?: ComputeDevice): Promise<void>;
  /** Never throws. Failures go to the sink, which is never called before this method returns. */
  generate(request: GenerateRequest, sink: GenerationSink): GenerationHandle;
  /** Like `generate`, for a task with numeric results. The sink receives the values and then the outcome. */
  compute(request: ComputeRequest, sink: GenerationSink): GenerationHandle;
  /** Sets the number of CPU threads, up to the configured number. */
  useThreads(threads: number): void;
  /** Resolves when the process has exited. Does nothing if the model is absent. */
  unload(): Promise<void>;
}

/** The state of one engine process, from its start to its exit. */
interface Session {
  readonly process: EngineProcess;
  phase: 'loading' | 'ready' | 'draining';
  /** Why the agent killed the process. If this is undefined, the exit itself gives the reason. */
  verdict: { code: GenerationFailure; reason: string; crashed?: boolean } | undefined;
  readonly ended: PromiseWithResolvers<void>;
  readonly loaded: PromiseWithResolvers<void>;
  readonly timers: Set<Cancellable>;
  /** Generations that the host has not confirmed yet. */
  readonly unconfirmed: Set<string>;
  /** The process was told to unload, or was killed while loading. */
  finishing: boolean;
  /** What the engine writes from now on may quote a request, and is not logged. */
  hasHadRequests: boolean;
}

export function createInferenceHost(options: InferenceHostOptions): InferenceHost {
  const { host, name, log, adapter, projector } = options;
  const limits: HostLimits = { ...LIMITS, ...options.limits };
  const running = new RunningGenerations();
  let session: Session | undefined;
  let inspection: AbortController | undefined;
  const expected = options.sha256 ?? options.file?.sha256;
  let file = options.file;
  /** The adapter and the projector. */
  let otherFiles = [adapter?.file, projector].filter((other) => other !== undefined);
  let memoryBytes = 0;
  let loadedOn = PROCESSOR;
  let threadsNow = options.threads ?? defaultThreads();

  const watchdog = createWatchdog(host, limits.silenceMs, () =>
    // An upstream is silent for reasons of its own too, such as loading a model.
    terminate('HOST_SILENT', `the engine was unresponsive for ${limits.silenceMs} ms`, session?.process.pid !== undefined),
  );
  const pulse = createWatchdog(host, limits.frozenMs, () => terminate('HOST_SILENT', `its process was frozen for ${limits.frozenMs} ms`));
  let computes = false;

  function rest(): void {
    watchdog.disarm();
    pulse.disarm();
  }

  /** Kills the engine and records why. @param crashed the engine failed while computing, so a request may be the cause */
  function terminate(code: GenerationFailure, reason: string, crashed = false): void {
    if (session === undefined) return;
    session.verdict ??= { code, reason: shortReason(reason), crashed };
    session.process.kill();
  }

  function after(own: Session, ms: number, run: () => void): void {
    own.timers.add(host.scheduler.after(ms, run));
  }

  /** Tells the engine to unload, once all generations have ended or the drain timeout has passed. */
  function finish(own: Session): void {
    if (own.finishing) return;
    own.finishing = true;
    own.process.send({ type: 'unload' });
    after(own, limits.killMs, () => own.process.kill());
  }

  function onMessage(own: Session, message: FromHost): void {
    // Ignore a killed engine, so that its generations fail with the reason for the kill and not with a connection error.
    if (own.verdict !== undefined) return;
    if (message.type === 'alive') {
      pulse.feed();
      return running.alive();
    }
    if (isOfEngine(message)) {
      watchdog.feed();
      pulse.feed();
    }
    switch (message.type) {
      case 'estimated':
        return options.onState('loading', message.memoryBytes);
      case 'loadProgress':
        return own.phase === 'loading' ? options.onLoadProgress?.(message.share) : undefined;
      case 'loaded':
        memoryBytes = message.memoryBytes;
        return own.loaded.resolve();
      case 'grown':
        memoryBytes = message.memoryBytes;
        return own.phase === 'ready' ? options.onState('ready', memoryBytes) : undefined;
      case 'loadFailed':
        return terminate('NOT_READY', message.reason);
      case 'tokens':
        if (!running.tokens(message.id, message)) terminate('HOST_LOST', 'the inference host lost tokens');
        return undefined;
      case 'values':
        if (!running.values(message.id, message.values)) terminate('HOST_LOST', 'the inference host lost values');
        return undefined;
      case 'accepted':
        own.unconfirmed.delete(message.id);
        // The command is confirmed, so heartbeats are expected only while the engine computes.
        if (!computes) pulse.disarm();
        return undefined;
      case 'ending':
        return running.ending(message.id, message.ending);
      case 'ended':
        own.unconfirmed.delete(message.id);
        running.end(message.id, message.end, own.phase === 'draining');
        if (running.size > 0) return undefined;
        rest();
        return own.phase === 'draining' ? finish(own) : undefined;
      case 'tick':
        computes = message.evaluating > 0;
        if (computes) {
          watchdog.arm();
          pulse.arm();
        } else if (own.unconfirmed.size === 0) rest();
        return undefined;
      case 'log':
        return own.hasHadRequests ? undefined : log[message.level]({ model: name }, message.text);
      case 'outgrown':
        return terminate(
          'OUT_OF_MEMORY',
          `its process took ${mib(message.usedBytes)} MiB of memory; the limit is ${mib(message.allowedBytes)} MiB`,
        );
      case 'defect':
        return terminate('HOST_LOST', `the inference host failed: ${message.reason}`, true);
      case 'unloaded':
        return undefined;
    }
  }

  function onExit(own: Session, reason: string, crashed: boolean): void {
    rest();
    computes = false;
    for (const timer of own.timers) timer.cancel();
    session = undefined;
    memoryBytes = 0;
    const verdict = own.verdict ?? { code: 'HOST_LOST' as const, reason, crashed };
    if (own.phase === 'draining') {
      running.failAll('UNLOADED', 'the model was unloaded');
      options.onState('unloaded', 0);
    } else {
      log.warn({ model: name }, own.hasHadRequests ? `the engine ended with ${verdict.code}; the grid has the reason` : verdict.reason);
      if (verdict.crashed === true) running.failCause(verdict.code, verdict.reason);
      running.failAll(verdict.code, verdict.reason);
      options.onState('failed', 0, verdict.reason);
    }
    own.loaded.reject(
      new GridError('MODEL_FAILED', `The model ${name} could not be loaded: ${verdict.reason}.`, {
        fix: "See the agent's log for what the engine wrote.",
      }),
    );
    own.ended.resolve();
  }

  const startEngine: StartEngine =
    options.engine ??
    ((events, visible) => {
      const environment = hostEnvironment(options.environment ?? process.env, visible);
      return forkHost(loadedOn.engine === false ? { ...environment, ...SERIAL_POOL } : environment, events, options.isDedicated);
    });

  function start({ visible }: ComputeDevice): Session {
    const own: Session = {
      phase: 'loading',
      verdict: undefined,
      ended: Promise.withResolvers(),
      loaded: Promise.withResolvers(),
      timers: new Set(),
      unconfirmed: new Set(),
      finishing: false,
      hasHadRequests: false,
      process: startEngine(
        {
          onMessage: (message) => onMessage(own, message),
          onNonsense: (reason) => terminate('HOST_LOST', reason),
          onLine: (line) => (own.hasHadRequests ? undefined : log.info({ model: name }, line)),
          onExit: (reason, crashed = false) => onExit(own, reason, crashed),
        },
        visible,
      ),
    };
    own.loaded.promise.catch(() => {}); // `load` awaits it; this only prevents an unhandled rejection
    return own;
  }

  /** Checks the hashes of the model's files, and returns their current identities. */
  async function inspect(modelPath: string, signal: AbortSignal): Promise<CheckedFile[]> {
    otherFiles = await Promise.all(otherFiles.map((other) => inspectUnchanged(other, signal)));
    file = await inspectModelFile(modelPath, file, signal);
    if (expected !== undefined && file.sha256 !== expected) {
      throw new GridError('HASH_MISMATCH', `The model file ${modelPath} has the SHA-256 ${file.sha256}, expected ${expected}.`, {
        fix: 'Restore the file, or register the model again.',
      });
    }
    return [file, ...otherFiles];
  }

  async function load(device: ComputeDevice = PROCESSOR): Promise<void> {
    if (session !== undefined || inspection !== undefined)
      throw new GridError('CONFLICT', `The model ${name} is loaded already, or about to be.`);
    const { modelPath, contextSize, sequences, kvCache, threads = defaultThreads() } = options;
    loadedOn = device;
    threadsNow = threads;
    options.onState('loading', 0);
    inspection = new AbortController();
    const { signal } = inspection;
    let files: CheckedFile[] = [];
    let own: Session;
    try {
      if (modelPath !== null) files = await inspect(modelPath, signal);
      // A known, unchanged file is not read, so nothing has checked the signal yet.
      signal.throwIfAborted();
      own = start(device);
    } catch (error) {
      if (signal.aborted) options.onState('unloaded', 0);
      else options.onState('failed', 0, shortReason(error));
      throw signal.aborted ? new GridError('CONFLICT', `The model ${name} was unloaded while it was about to be loaded.`) : error;
    } finally {
      // No other code runs before `session` is set, so a later `unload` finds the session.
      inspection = undefined;
    }
    session = own;
    after(own, limits.loadMs, () => {
      if (own.phase === 'loading') terminate('NOT_READY', `loading took longer than ${limits.loadMs} ms`);
    });
    const part = adapter && { path: adapter.file.path, size: adapter.file.size, scale: adapter.scale };
    own.process.send({
      type: 'load',
      options: {
        modelPath: modelPath ?? '', contextSize, sequences, threads, gpu: device.engine, adapter: part, overheadBytes: limits.overheadBytes,
        projector, kvCache, offload: device.offload,
      }, // prettier-ignore
    });
    await own.loaded.promise;
    // The file might have been replaced between the check and the moment when the engine opened it.
    const now = await Promise.all(files.map(({ path }) => fileIdentity(path).catch(() => undefined)));
    if (files.some(({ identity }, i) => identity !== now[i]?.identity))
      terminate('NOT_READY', 'the model file was replaced while it was loaded');
    if (own.verdict !== undefined || own.phase !== 'loading') await own.ended.promise;
    if (session !== own)
      throw new GridError('MODEL_FAILED', `The model ${name} could not be loaded: ${own.verdict?.reason ?? 'its host ended'}.`);
    own.phase = 'ready';
    options.onState('ready', memoryBytes);
  }

  async function unload(): Promise<void> {
    inspection?.abort();
    const own = session;
    if (own === undefined) return;
    if (own.phase === 'loading') {
      own.finishing = true;
      own.verdict ??= { code: 'UNLOADED', reason: 'it was unloaded meanwhile' };
      own.process.kill(); // a partly loaded model cannot be unloaded
    } else if (running.size === 0) finish(own);
    else if (own.phase === 'ready') after(own, limits.drainMs, () => finish(own));
    own.phase = 'draining';
    await own.ended.promise;
  }

  function begin(generation: string, sink: GenerationSink, first: number, message: ToHost): GenerationHandle {
    const own = session;
    if (own?.phase !== 'ready' || running.has(generation)) {
      const reason = running.has(generation) ? `generation ${generation} is already running` : `the model ${name} is not loaded here`;
      const outcome = { outcome: 'failed', code: 'NOT_READY', reason, promptTokens: 0, completionTokens: 0, retryable: true } as const;
      host.scheduler.microtask(() => sink.ended(outcome)); // never before the caller has its handle
      return { cancel() {}, credit() {} };
    }
    running.add(generation, sink, first, message.type === 'generate' && message.request.grammar !== undefined);
    own.unconfirmed.add(generation);
    own.hasHadRequests = true;
    own.process.send(message);
    watchdog.arm();
    pulse.arm();
    let granted = 0;
    return {
      cancel() {
        running.cancel(generation);
        own.process.send({ type: 'cancel', id: generation });
      },
      credit(tokens) {
        granted += tokens;
        // Grants are batched, because each message wakes two threads of the host while it computes a token.
        if (granted < limits.credit / 4) return;
        own.process.send({ type: 'credit', id: generation, tokens: granted });
        granted = 0;
      },
    };
  }

  return {
    get ready() {
      return session?.phase === 'ready';
    },
    get absent() {
      return session === undefined && inspection === undefined;
    },
    get memoryBytes() {
      return memoryBytes;
    },
    get pid() {
      return session?.process.pid;
    },
    get gpus() {
      return loadedOn.gpus;
    },
    get offload() {
      return loadedOn.offload;
    },
    load,
    generate({ generation, request, tenant, likelihoods }, sink) {
      const message = { type: 'generate', id: generation, request, tenant, likelihoods, credit: limits.credit } as const;
      return begin(generation, sink, request.resume?.tokens.length ?? 0, message);
    },
    useThreads(threads) {
      if (session?.phase !== 'ready' || threads === threadsNow) return;
      threadsNow = threads;
      session.process.send({ type: 'threads', threads });
    },
    compute: ({ generation, task, tenant }, sink) => begin(generation, sink, 0, { type: 'compute', id: generation, task, tenant }),
    unload,
  };
}

/** Whether a message shows that the engine makes progress. A host with a hung engine still confirms and cancels generations. */
function isOfEngine(message: FromHost): boolean {
  return message.type === 'tick' ? message.computes : message.type !== 'accepted' && message.type !== 'ended';
}

function mib(bytes: number): number {
  return Math.round(bytes / 1024 ** 2);
}

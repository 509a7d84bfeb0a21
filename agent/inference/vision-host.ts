import { projectorMemory } from '#contract/gguf/gguf-projector.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import { type GenerationFailure, isRetryable } from '#contract/inference/generation-end.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import type { ComputeDevice } from './compute-device.ts';
import type { GenerationHandle } from './engine-client.ts';
import { Heartbeats } from './heartbeats.ts';
import type { InferenceHostOptions, ModelState } from './host-options.ts';
import { shortReason } from './host-protocol.ts';
import { ServedError } from './http-engine/http-client.ts';
import type { ComputeRequest, GenerateRequest, InferenceHost } from './inference-host.ts';
import type { Offload } from './offload.ts';
import type { GenerationSink } from './running-generations.ts';

/**
 * A vision model: its text runs on the built-in engine, and its requests with images on a llama-server that starts on demand. Without
 * memory for both, they alternate: one finishes its running requests and exits, and the other starts all that have waited for it.
 *
 *   closed ──the built-in engine is ready──► open ──unload(), or the built-in engine fails──► closing ──both have exited──► closed
 *
 * While it is open, the grid sees one ready replica.
 */

/** A server that runs beside the built-in engine exits after this time without a request. */
const IDLE_MS = 300_000;
const NO_TOKENS = { promptTokens: 0, completionTokens: 0 };

type Device = Parameters<InferenceHost['load']>[0];

/** Loads one build of the server. @param fitsBeside there is memory for both engines */
export type LoadServer = (device: Device, fitsBeside: boolean) => Promise<void>;

interface VisionOptions extends Pick<InferenceHostOptions, 'host' | 'onState' | 'projector'> {
  readonly createHost: (onState: InferenceHostOptions['onState']) => InferenceHost;
  /** Calls `load` for each build until one works. */
  readonly findServer: (load: LoadServer, signal: AbortSignal) => Promise<void>;
}

interface EngineRequest {
  readonly engine: InferenceHost;
  readonly sink: GenerationSink;
  readonly start: (sink: GenerationSink) => GenerationHandle;
  readonly ended: PromiseWithResolvers<void>;
  /** Undefined while the request waits for its engine. */
  handle?: GenerationHandle;
}

export class VisionHost implements InferenceHost {
  readonly #options: VisionOptions;
  readonly #textEngine: InferenceHost;
  readonly #server: InferenceHost;
  /** Keeps requests from timing out while they wait for their engine to start. */
  readonly #heartbeats: Heartbeats;
  readonly #requests = new Set<EngineRequest>();
  readonly #starting = new Map<InferenceHost, Promise<void>>();
  /** Set while the host is open. */
  #open: AbortController | undefined;
  #closing: Promise<void> | undefined;
  /** The engines start and exit one after the other. */
  #engineChanges: Promise<unknown> = Promise.resolve();
  #exiting: InferenceHost | undefined;
  #idleTimer: Cancellable | undefined;
  #textDevice: Device;
  #textBytes = 0;
  #threads: number | undefined;

  constructor(options: VisionOptions) {
    this.#options = options;
    this.#textEngine = options.createHost((state, memoryBytes, reason) => this.#onTextState(state, memoryBytes, reason));
    this.#server = options.createHost((state) => this.#reportMemory(state));
    this.#heartbeats = new Heartbeats(options.host, () => this.#waiting.forEach(({ sink }) => sink.alive?.()));
  }

  get ready(): boolean {
    return this.#open !== undefined;
  }

  get absent(): boolean {
    return !this.ready && this.#closing === undefined && this.#textEngine.absent;
  }

  /** The projector's memory stays reserved, so that the server can always replace the built-in engine. */
  get memoryBytes(): number {
    if (!this.ready || this.#textEngine.device?.server !== undefined) return this.#textEngine.memoryBytes;
    // The result covers one kind of memory, so a server that runs elsewhere (on the CPU beside a model on GPUs) is not added.
    const areBothInSameMemory = this.#textEngine.ready && this.#server.ready && this.#server.gpus.length === this.gpus.length;
    return this.#textBytes + (areBothInSameMemory ? this.#server.memoryBytes : projectorMemory(this.#options.projector));
  }

  get saved(): InferenceHost['saved'] {
    return this.#textEngine.saved;
  }

  get pid(): number | undefined {
    return this.#textEngine.pid ?? this.#server.pid;
  }

  get gpus(): readonly number[] {
    return this.#textEngine.gpus;
  }

  get offload(): Offload | undefined {
    return this.#textEngine.offload;
  }

  get device(): ComputeDevice | undefined {
    const { device } = this.#textEngine;
    return device && { ...device, server: (this.#server.absent ? device : this.#server.device)?.server };
  }

  async load(device: Device): Promise<void> {
    if (!this.absent) throw new GridError('CONFLICT', 'The model is already loaded or loading.');
    this.#textDevice = device;
    await this.#textEngine.load(device);
  }

  generate(request: GenerateRequest, sink: GenerationSink): GenerationHandle {
    // A model with its experts offloaded to main memory already runs on a llama-server, which then takes images too.
    const engine = hasImages(request.request) && this.#textEngine.device?.server === undefined ? this.#server : this.#textEngine;
    return this.#enqueue(engine, sink, (watched) => engine.generate(request, watched));
  }

  compute(request: ComputeRequest, sink: GenerationSink): GenerationHandle {
    // Both engines have the same tokens, so counting them needs no change of engine.
    const engine =
      request.task.kind.includes('tokenize') && this.#isAccepting(this.#server) && this.#textEngine.absent
        ? this.#server
        : this.#textEngine;
    return this.#enqueue(engine, sink, (watched) => engine.compute(request, watched));
  }

  useThreads(threads: number): void {
    this.#threads = threads;
    this.#textEngine.useThreads(threads);
  }

  limitSaved(bytes: number): void {
    this.#textEngine.limitSaved?.(bytes);
  }

  unload(): Promise<void> {
    return this.#closing ?? (this.ready ? this.#close('unloaded') : this.#textEngine.unload());
  }

  get #waiting(): EngineRequest[] {
    return [...this.#requests].filter(({ handle }) => handle === undefined);
  }

  #isAccepting(engine: InferenceHost): boolean {
    return engine.ready && engine !== this.#exiting;
  }

  #enqueue(engine: InferenceHost, sink: GenerationSink, start: EngineRequest['start']): GenerationHandle {
    if (!this.ready) return start(sink);
    const request: EngineRequest = { engine, sink, start, ended: Promise.withResolvers() };
    this.#requests.add(request);
    // The sink is never called before the caller has its handle.
    this.#options.host.scheduler.microtask(() => this.#dispatch());
    return {
      credit: (tokens) => request.handle?.credit(tokens),
      cancel: () => {
        if (request.handle !== undefined) request.handle.cancel();
        else if (this.#requests.delete(request)) sink.ended({ outcome: 'cancelled', ...NO_TOKENS, retryable: false });
      },
    };
  }

  /** Starts the waiting requests, or else their engine. */
  #dispatch(): void {
    for (const request of this.#waiting) {
      const { engine, sink } = request;
      const ended: GenerationSink['ended'] = (outcome) => {
        this.#requests.delete(request);
        request.ended.resolve();
        if (engine === this.#server) this.#stopServerWhenIdle();
        sink.ended(outcome);
      };
      if (this.#isAccepting(engine)) request.handle = request.start({ ...sink, ended });
      else if (this.#open && !this.#starting.has(engine)) this.#starting.set(engine, this.#start(engine, this.#open.signal));
    }
    if (this.#waiting.length > 0) this.#heartbeats.start();
    else this.#heartbeats.stop();
  }

  async #start(engine: InferenceHost, signal: AbortSignal): Promise<void> {
    const isText = engine === this.#textEngine;
    const load: LoadServer = (device, fitsBeside) =>
      this.#queueEngineChange(async () => {
        if (!fitsBeside) await this.#stop(isText ? this.#server : this.#textEngine);
        signal.throwIfAborted();
        await engine.load(device);
        if (!isText) this.#stopServerWhenIdle();
        else if (this.#threads !== undefined) engine.useThreads(this.#threads);
        this.#dispatch();
      });
    await (isText ? load(this.#textDevice, false) : this.#options.findServer(load, signal)).catch((error: unknown) =>
      this.#failWaiting(error instanceof ServedError ? error.code : 'NOT_READY', shortReason(error), engine),
    );
    this.#starting.delete(engine);
    this.#dispatch();
  }

  #queueEngineChange(work: () => Promise<void>): Promise<void> {
    const done = this.#engineChanges.then(work);
    this.#engineChanges = done.catch(() => {});
    return done;
  }

  async #stop(engine: InferenceHost): Promise<void> {
    this.#exiting = engine;
    for (const request of this.#requests) if (request.engine === engine && request.handle !== undefined) await request.ended.promise;
    await engine.unload();
    this.#exiting = undefined;
  }

  #stopServerWhenIdle(): void {
    this.#idleTimer?.cancel();
    this.#idleTimer = this.#options.host.scheduler.after(IDLE_MS, () => {
      const isIdle = [...this.#requests].every(({ engine }) => engine !== this.#server);
      if (isIdle && this.#textEngine.ready) void this.#queueEngineChange(() => this.#stop(this.#server));
    });
  }

  #failWaiting(code: GenerationFailure, reason: string, only?: InferenceHost): void {
    for (const request of this.#waiting.filter(({ engine }) => engine === (only ?? engine))) {
      this.#requests.delete(request);
      request.sink.ended({ outcome: 'failed', code, reason, ...NO_TOKENS, retryable: isRetryable(code) });
    }
  }

  #onTextState(state: ModelState, memoryBytes: number, reason: string | undefined): void {
    if (this.#closing !== undefined) return;
    if (state === 'ready') {
      this.#textBytes = memoryBytes;
      this.#open ??= new AbortController();
    }
    if (!this.ready) this.#options.onState(state, memoryBytes, reason);
    else if (state === 'failed') void this.#close(state, reason);
    else this.#reportMemory(state);
  }

  #reportMemory(changed: ModelState): void {
    if (this.ready && changed !== 'loading') this.#options.onState('ready', this.memoryBytes);
  }

  #close(state: 'unloaded' | 'failed', reason?: string): Promise<void> {
    this.#open?.abort();
    this.#open = undefined;
    this.#heartbeats.stop();
    this.#closing = Promise.all([this.#textEngine.unload(), this.#server.unload(), ...this.#starting.values()]).then(() => {
      this.#idleTimer?.cancel();
      this.#closing = undefined;
      return this.#options.onState(state, 0, reason);
    });
    this.#failWaiting('UNLOADED', reason ?? 'the model was unloaded');
    return this.#closing;
  }
}

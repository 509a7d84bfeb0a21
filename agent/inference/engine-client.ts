import type { GenerationFailure } from '#contract/inference/generation-end.ts';
import type { SavedUse } from '#contract/inference/saved-states.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import type { EngineEvents, EngineProcess } from './engine.ts';
import { EngineLiveness } from './engine-liveness.ts';
import type { HostLimits, InferenceHostOptions } from './host-options.ts';
import { type FromHost, type LoadOptions, shortReason, type ToHost } from './host-protocol.ts';
import { loadFailureIn } from './load-failure.ts';
import { type GenerationSink, type RunningGenerations } from './running-generations.ts';

export interface GenerationHandle {
  /** Ends the generation within one batch. */
  cancel(): void;
  /**
   * Allows `tokens` more tokens. Grants are forwarded once they total a quarter of the initial credit. Without credit, the generation
   * pauses and keeps its sequence.
   */
  credit(tokens: number): void;
}

interface ClientParts {
  readonly options: InferenceHostOptions;
  readonly limits: HostLimits;
  readonly running: RunningGenerations;
  /** The process has exited. It is called before its generations fail. */
  readonly onGone: () => void;
}

type Phase = 'loading' | 'ready' | 'draining';

/** One engine process, from its start to its exit. inference-host.ts describes its phases. */
export class EngineClient {
  readonly #parts: ClientParts;
  readonly #process: EngineProcess;
  readonly #liveness: EngineLiveness;
  readonly #loaded = Promise.withResolvers<void>();
  readonly #ended = Promise.withResolvers<void>();
  readonly #timers = new Set<Cancellable>();
  #phase: Phase = 'loading';
  /** Why the agent killed the process. If this is undefined, the exit itself gives the reason. */
  #killCause: { code: GenerationFailure; reason: string; crashed?: boolean } | undefined;
  /** The process was told to unload, or was killed while loading. */
  #isUnloading = false;
  /** What the engine writes from now on may quote a request, and is not logged. */
  #hasHadRequests = false;
  #hasExited = false;
  #memoryBytes = 0;
  #saved: SavedUse | undefined;
  #savedBudget = 0;
  #loadFailure: string | undefined;

  constructor(parts: ClientParts, start: (events: EngineEvents) => EngineProcess) {
    const { options, limits } = parts;
    this.#parts = parts;
    this.#liveness = new EngineLiveness(options.host, limits, {
      // No request is blamed, because a busy or swapping machine looks the same.
      onHung: (why) => this.terminate('HOST_SILENT', `the engine ${why}`),
      onFrozen: () => this.terminate('HOST_SILENT', `its process was frozen for ${limits.frozenMs} ms`),
    });
    this.#process = start({
      onMessage: (message) => this.#onMessage(message),
      onFault: (reason) => this.terminate('HOST_LOST', reason),
      onLine: (line) => this.#onLog('info', line),
      onExit: (reason, crashed = false) => this.#onExit(reason, crashed),
    });
    this.#loaded.promise.catch(() => {}); // `load` returns it; this only prevents an unhandled rejection
  }

  get phase(): Phase {
    return this.#phase;
  }

  get pid(): number | undefined {
    return this.#process.pid;
  }

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** Undefined if the engine saves no conversations. */
  get saved(): SavedUse | undefined {
    return this.#saved;
  }

  /** Why the agent killed the process, if it did. */
  get killReason(): string | undefined {
    return this.#killCause?.reason;
  }

  /** Resolves when the process has exited. */
  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  /** Resolves when the engine has loaded the model. The phase stays `loading` until `open`. */
  load(options: LoadOptions): Promise<void> {
    const { loadMs } = this.#parts.limits;
    this.#after(loadMs, () => {
      if (this.#phase === 'loading') this.terminate('NOT_READY', `loading took longer than ${loadMs} ms`);
    });
    this.#process.send({ type: 'load', options });
    return this.#loaded.promise;
  }

  open(): void {
    this.#phase = 'ready';
    this.#parts.options.onState('ready', this.#memoryBytes);
  }

  /** @param first the index of the first expected token, which is above 0 for a resumed completion */
  begin(generation: string, sink: GenerationSink, first: number, message: ToHost): GenerationHandle {
    const { running, limits } = this.#parts;
    running.add(generation, sink, first, message.type === 'generate' && message.request.grammar !== undefined);
    this.#liveness.expect(generation);
    this.#hasHadRequests = true;
    this.#process.send(message);
    this.#liveness.arm();
    let granted = 0;
    return {
      cancel: () => {
        running.cancel(generation);
        this.#process.send({ type: 'cancel', id: generation });
      },
      credit: (tokens) => {
        granted += tokens;
        // Grants are batched, because each message wakes two threads of the host while it computes a token.
        if (granted < limits.credit / 4) return;
        this.#process.send({ type: 'credit', id: generation, tokens: granted });
        granted = 0;
      },
    };
  }

  useThreads(threads: number): void {
    this.#process.send({ type: 'threads', threads });
  }

  limitSaved(bytes: number): void {
    if (this.#saved === undefined || bytes === this.#savedBudget) return;
    this.#savedBudget = bytes;
    this.#process.send({ type: 'savedBudget', bytes });
  }

  drain(): void {
    const { running, limits } = this.#parts;
    if (this.#phase === 'loading') {
      this.#isUnloading = true;
      this.#killCause ??= { code: 'UNLOADED', reason: 'it was unloaded meanwhile' };
      this.#process.kill(); // a partly loaded model cannot be unloaded
    } else if (running.size === 0) this.#sendUnload();
    else if (this.#phase === 'ready') this.#after(limits.drainMs, () => this.#sendUnload());
    this.#phase = 'draining';
  }

  /** Kills the engine and records why. @param crashed the engine failed while computing, so a request may be the cause */
  terminate(code: GenerationFailure, reason: string, crashed = false): void {
    if (this.#hasExited) return;
    this.#killCause ??= { code, reason: shortReason(reason), crashed };
    this.#process.kill();
  }

  #after(ms: number, run: () => void): void {
    this.#timers.add(this.#parts.options.host.scheduler.after(ms, run));
  }

  /** Tells the engine to unload, once all generations have ended or the drain timeout has passed. */
  #sendUnload(): void {
    if (this.#isUnloading) return;
    this.#isUnloading = true;
    this.#process.send({ type: 'unload' });
    this.#after(this.#parts.limits.killMs, () => this.#process.kill());
  }

  #onLog(level: 'info' | 'warn', text: string): void {
    if (this.#hasHadRequests) return;
    const { log, name } = this.#parts.options;
    this.#loadFailure = loadFailureIn(text) ?? this.#loadFailure;
    log[level]({ model: name }, text);
  }

  #onMessage(message: FromHost): void {
    // Ignore a killed engine, so that its generations fail with the reason for the kill and not with a connection error.
    if (this.#killCause !== undefined) return;
    const { options, running } = this.#parts;
    this.#liveness.heard(message);
    switch (message.type) {
      case 'alive':
        return running.alive();
      case 'estimated':
        return options.onState('loading', message.memoryBytes);
      case 'loadProgress':
        return this.#phase === 'loading' ? options.onLoadProgress?.(message.share) : undefined;
      case 'loaded':
        this.#loadFailure = undefined;
        this.#memoryBytes = message.memoryBytes;
        if (message.savesStates === true) this.#saved = { bytes: 0, capacity: 0 };
        return this.#loaded.resolve();
      case 'saved':
        return void (this.#saved = message.use);
      case 'grown':
        this.#memoryBytes = message.memoryBytes;
        return this.#phase === 'ready' ? options.onState('ready', this.#memoryBytes) : undefined;
      case 'loadFailed':
        return this.terminate('NOT_READY', this.#loadFailure ?? message.reason);
      case 'tokens':
        if (!running.tokens(message.id, message)) this.terminate('HOST_LOST', 'the inference host lost tokens');
        return undefined;
      case 'values':
        if (!running.values(message.id, message.values)) this.terminate('HOST_LOST', 'the inference host lost values');
        return undefined;
      case 'ending':
        return running.ending(message.id, message.ending);
      case 'ended':
        running.end(message.id, message.end, this.#phase === 'draining');
        if (running.size > 0) return undefined;
        this.#liveness.disarm();
        return this.#phase === 'draining' ? this.#sendUnload() : undefined;
      case 'log':
        return this.#onLog(message.level, message.text);
      case 'outgrown':
        return this.terminate(
          'OUT_OF_MEMORY',
          `its process took ${mib(message.usedBytes)} MiB of memory; the limit is ${mib(message.allowedBytes)} MiB`,
        );
      case 'defect':
        return this.terminate('HOST_LOST', `the inference host failed: ${message.reason}`, true);
      case 'accepted':
      case 'tick':
      case 'unloaded':
        return undefined;
    }
  }

  #onExit(reason: string, crashed: boolean): void {
    const { options, running, onGone } = this.#parts;
    const { name, log } = options;
    this.#liveness.disarm();
    for (const timer of this.#timers) timer.cancel();
    this.#hasExited = true;
    onGone();
    const cause = this.#killCause ?? { code: 'HOST_LOST' as const, reason: this.#loadFailure ?? reason, crashed };
    if (this.#phase === 'draining') {
      running.failAll('UNLOADED', 'the model was unloaded');
      options.onState('unloaded', 0);
    } else {
      if (this.#process.isJob !== true)
        log.warn({ model: name }, this.#hasHadRequests ? `the engine ended with ${cause.code}; the grid has the reason` : cause.reason);
      if (cause.crashed === true) running.failCause(cause.code, cause.reason);
      running.failAll(cause.code, cause.reason);
      options.onState('failed', 0, cause.reason);
    }
    this.#loaded.reject(
      new GridError('MODEL_FAILED', `The model ${name} could not be loaded: ${cause.reason}.`, {
        fix: "See the agent's log for what the engine wrote.",
      }),
    );
    this.#ended.resolve();
  }
}

function mib(bytes: number): number {
  return Math.round(bytes / 1024 ** 2);
}

import { Credit } from '#agent/inference/credit.ts';
import type { EngineEvents, EngineProcess } from '#agent/inference/engine.ts';
import { Heartbeats } from '#agent/inference/heartbeats.ts';
import { type AnswerProof, type GenerationEnd, type LoadOptions, shortReason, type ToHost } from '#agent/inference/host-protocol.ts';
import { createTokenBatcher, type TokenBatcher } from '#agent/inference/token-batcher.ts';
import type { ServerSigns } from '#contract/inference/generation-end.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { Host } from '#runtime/actor/host.ts';

import { ServedError } from './http-client.ts';
import type { ServedTask } from './served-tasks.ts';
import type { WatchedWork } from './stall-watch.ts';

/** The inputs and callbacks of one generation on an HTTP engine. */
export interface Completion extends WatchedWork {
  readonly request: GenerationRequest;
  /** The owner of the prompt. */
  readonly tenant?: string | undefined;
  readonly options: LoadOptions;
  readonly batcher: TokenBatcher;
  /** Waits until the consumer accepts another token. */
  readonly take: () => Promise<void>;
  /** Call this on any activity of the server, to reset the watchdog. */
  readonly onProgress: () => void;
  /** The server has read a part of the prompt. */
  readonly onPromptProgress?: () => void;
  /** Call this before the first token, if the length of the prompt is known by then. */
  readonly onPrompt: (tokens: number) => void;
}

export type CompletionEnd = Pick<GenerationEnd, 'promptTokens' | 'completionTokens'> & {
  readonly outcome: 'stop' | 'length' | 'cancelled';
  readonly cachedTokens?: number;
  readonly proof?: AnswerProof;
};

/** An HTTP inference server, which the agent may or may not have started. */
export interface ServedBackend {
  readonly pid: number | undefined;
  /** Resolves when the server responds and has the model. @throws Error */
  open(options: LoadOptions, signal: AbortSignal): Promise<{ memoryBytes: number; contextSize: number }>;
  /** @throws ServedError, or any other error when the engine failed */
  complete(completion: Completion): Promise<CompletionEnd>;
  /** Returns the number of input tokens. @throws as `complete` does */
  compute(task: ServedTask): Promise<number>;
  /** A liveness check that resolves when the server responds, even while it is busy. Without it, a frozen server looks like a busy one. */
  checkHealth?(signal: AbortSignal): Promise<unknown>;
  /** Shuts the backend down, gracefully or immediately. `onExit` follows exactly once. */
  close(how: 'kindly' | 'at once'): void;
}

/** The requests that a server works on. Each change is reported with the number of those that wait for the server. */
class OpenRequests {
  readonly #open = new Map<string, { readonly cancel: AbortController; readonly credit: Credit; signs?: ServerSigns }>();
  readonly #emit: EngineEvents['onMessage'];
  readonly #onTick: (evaluating: number) => void;
  /** The number of generations that are waiting for their consumer, and not for the server. */
  #waiting = 0;

  constructor(emit: EngineEvents['onMessage'], onTick: (evaluating: number) => void) {
    this.#emit = emit;
    this.#onTick = onTick;
  }

  begin(id: string, credit = new Credit(0)): AbortSignal {
    const cancel = new AbortController();
    this.#open.set(id, { cancel, credit });
    this.#emit({ type: 'accepted', id });
    this.tick();
    return cancel.signal;
  }

  async take(credit: Credit, batcher: TokenBatcher): Promise<void> {
    if (!credit.exhausted) return credit.take();
    batcher.flush(); // the consumer may be waiting for them before it grants more
    this.#waiting += 1;
    this.tick();
    await credit.take();
    this.#waiting -= 1;
    this.tick();
  }

  grant(id: string, tokens: number): void {
    this.#open.get(id)?.credit.grant(tokens);
  }

  cancel(id: string): void {
    const request = this.#open.get(id);
    request?.cancel.abort();
    request?.credit.close();
  }

  cancelAll(): void {
    for (const id of this.#open.keys()) this.cancel(id);
  }

  keepSigns(id: string, signs: ServerSigns): void {
    const request = this.#open.get(id);
    if (request !== undefined) request.signs = signs;
  }

  end(id: string, end: GenerationEnd): void {
    const signs = end.outcome === 'failed' ? undefined : this.#open.get(id)?.signs;
    this.#open.delete(id);
    this.#emit({ type: 'ended', id, end: { ...end, ...(signs && { signs }) } });
    this.tick();
  }

  tick(computes = false): void {
    const evaluating = this.#open.size - this.#waiting;
    this.#emit({ type: 'tick', evaluating, computes });
    this.#onTick(evaluating);
  }
}

/** Adapts an HTTP server to `EngineProcess`, with the same cancellation and flow control as the built-in engine. */
export function serveEngine(
  host: Host,
  events: EngineEvents,
  makeBackend: (onExit: EngineEvents['onExit']) => ServedBackend,
): EngineProcess {
  const lifetime = new AbortController();
  let hasExited = false;
  let loaded: LoadOptions | undefined;
  /**
   * A server sends nothing while it reads a prompt, and no other replica may be able to resume its completion. Heartbeats therefore give it
   * the watchdog's full timeout.
   */
  const heartbeatTimer = new Heartbeats(host, () => {
    const alive = (): void => emit({ type: 'alive' });
    if (backend.checkHealth === undefined) alive();
    else backend.checkHealth(lifetime.signal).then(alive, () => {});
  });
  /** Messages after the engine's exit are dropped. */
  const emit: EngineEvents['onMessage'] = (message) => {
    if (!hasExited) events.onMessage(message);
  };
  const requests = new OpenRequests(emit, (evaluating) => (evaluating > 0 && !hasExited ? heartbeatTimer.start() : heartbeatTimer.stop()));
  const onProgress = (): void => requests.tick(true);
  const backend = makeBackend((reason, crashed) => {
    if (hasExited) return;
    hasExited = true;
    heartbeatTimer.stop();
    lifetime.abort();
    requests.cancelAll();
    events.onExit(reason, crashed);
  });

  async function load(options: LoadOptions): Promise<void> {
    try {
      const { memoryBytes, contextSize } = await backend.open(options, lifetime.signal);
      loaded = { ...options, contextSize: Math.min(options.contextSize, contextSize) };
      emit({ type: 'loaded', memoryBytes, contextSize: loaded.contextSize });
    } catch (error) {
      emit({ type: 'loadFailed', reason: shortReason(error) });
    }
  }

  async function generate({ id, request, tenant, followsHang, credit: initial }: Extract<ToHost, { type: 'generate' }>): Promise<void> {
    const credit = new Credit(initial);
    const signal = requests.begin(id, credit);
    let completionTokens = request.resume?.tokens.length ?? 0;
    let prompt: { promptTokens?: number } = {};
    const onPrompt = (promptTokens: number): void => void (prompt = { promptTokens });
    const batcher = createTokenBatcher(
      host,
      (batch) => {
        completionTokens = batch.from + batch.ids.length;
        emit({ type: 'tokens', id, ...batch, ...(batch.from === 0 && prompt) });
      },
      completionTokens,
    );
    const take = (): Promise<void> => requests.take(credit, batcher);
    const onSigns = (signs: ServerSigns): void => requests.keepSigns(id, signs);
    let end: GenerationEnd;
    try {
      if (loaded === undefined) throw new ServedError('NOT_READY', 'the model is not loaded');
      end = await backend.complete({ request, tenant, followsHang, options: loaded, batcher, take, onProgress, onPrompt, onSigns, signal });
      batcher.flush();
    } catch (error) {
      batcher.flush();
      end = { ...endOf(error, signal), ...prompt, completionTokens };
    }
    requests.end(id, end);
  }

  async function compute({ id, task, followsHang }: Extract<ToHost, { type: 'compute' }>): Promise<void> {
    const signal = requests.begin(id);
    const values: ServedTask['values'] = (computed) => emit({ type: 'values', id, values: computed });
    const end = await (
      loaded === undefined
        ? Promise.reject(new ServedError('NOT_READY', 'the model is not loaded'))
        : backend.compute({ task, followsHang, values, onProgress, onSigns: (signs) => requests.keepSigns(id, signs), signal })
    ).then(
      (promptTokens): GenerationEnd => ({ outcome: 'stop', promptTokens, completionTokens: 0 }),
      (error: unknown) => endOf(error, signal),
    );
    requests.end(id, end);
  }

  return {
    get pid() {
      return backend.pid;
    },
    send(message) {
      switch (message.type) {
        case 'load':
          return void load(message.options);
        case 'generate':
          return void generate(message);
        case 'compute':
          return void compute(message);
        case 'cancel':
          return requests.cancel(message.id);
        case 'credit':
          return requests.grant(message.id, message.tokens);
        case 'threads':
        case 'savedBudget':
          return; // a server keeps the thread count and the cache that it was started with
        case 'unload':
          return backend.close('kindly');
      }
    },
    kill: () => backend.close('at once'),
  };
}

function endOf(error: unknown, { aborted }: AbortSignal): GenerationEnd {
  const counts = { promptTokens: 0, completionTokens: 0 };
  if (aborted) return { outcome: 'cancelled', ...counts };
  const reason = shortReason(error);
  if (!(error instanceof ServedError)) return { outcome: 'failed', code: 'ENGINE', reason, ...counts };
  const { code, retryAfterMs } = error;
  return { outcome: 'failed', code, reason, ...(retryAfterMs === undefined ? {} : { retryAfterMs }), ...counts };
}

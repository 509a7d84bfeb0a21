import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';

/**
 * Logs of generations, which let them outlive the coordinator that started them.
 *
 *   attached ──its session is over──▶ detached ──reattached──▶ attached
 *      │                                 │
 *      ├─ended─┐       ┌──────────ended──┤
 *      │       ▼       ▼                 └─ not reattached in UNCLAIMED_MS ──▶ cancelled
 *      │         ended ──KEEP_MS──▶ forgotten
 *      └─ cancelled, or too long ──▶ forgotten
 *
 * Messages are logged as they were sent, so that they can be replayed in the same pieces. A detached generation continues into its log.
 * A log that grows too long is dropped, and its generation is cancelled if it is detached.
 */

type Tokens = Extract<FromAgent, { type: 'tokens' }>;
type Ended = Extract<FromAgent, { type: 'generationEnded' }>;

/** The memory limits of all logs and of each one. One log holds about 100,000 tokens, and fewer with log-probabilities. */
const MAX_BYTES = 64 * 1024 * 1024;
const MAX_BYTES_PER_LOG = 4 * 1024 * 1024;
/** How long the log of a finished generation is kept: the longest time that a resumable stream waits for a reader. */
export const KEEP_MS = 300_000;
/** A detached generation is cancelled after this time. A coordinator that wants it reattaches at once. */
export const UNCLAIMED_MS = 60_000;
/** The most generations that the agent's `hello` message to a coordinator may list. */
const MAX_LOGS = 10_000;

export interface GenerationLogsOptions {
  readonly after: (ms: number, run: () => void) => { cancel(): void };
  /** `taken` is called when the link has the message. */
  readonly send: (message: FromAgent, taken?: () => void) => void;
}

export interface LoggedGeneration {
  readonly generation: string;
  readonly model: string;
  readonly request: GenerationRequest;
  readonly note: string;
  /** Cancels the generation. */
  readonly cancel: () => void;
}

interface Log extends LoggedGeneration {
  readonly messages: Tokens[];
  bytes: number;
  end: Ended | null;
  attached: boolean;
  /** Set while the generation waits for the link to accept a message. */
  waiting: (() => void) | null;
  timer: { cancel(): void } | null;
}

export class GenerationLogs {
  readonly #options: GenerationLogsOptions;
  /** In the order in which they began. */
  readonly #logs = new Map<string, Log>();
  #bytes = 0;

  constructor(options: GenerationLogsOptions) {
    this.#options = options;
  }

  /** The generations that can be replayed. */
  ids(): string[] {
    return [...this.#logs.keys()];
  }

  has(generation: string): boolean {
    return this.#logs.has(generation);
  }

  open(logged: LoggedGeneration): void {
    if (this.#logs.size >= MAX_LOGS) this.#makeRoom();
    if (this.#logs.size >= MAX_LOGS) return;
    this.#logs.set(logged.generation, { ...logged, messages: [], bytes: 0, end: null, attached: true, waiting: null, timer: null });
  }

  /** Logs and forwards the tokens of a generation. Tokens of a generation without a log are only sent. */
  tokens(message: Tokens, taken: () => void): void {
    const log = this.#logs.get(message.generation);
    if (log === undefined) return this.#options.send(message, taken);
    // A keep-alive is not logged.
    if (message.tokens.length === 0 && message.text === '' && message.logprobs === undefined)
      return log.attached ? this.#options.send(message, taken) : taken();
    const bytes = sizeOf(message);
    log.messages.push(message);
    log.bytes += bytes;
    this.#bytes += bytes;
    const { attached } = log;
    if (log.bytes > MAX_BYTES_PER_LOG) this.#abandon(log);
    while (this.#bytes > MAX_BYTES) this.#makeRoom();
    if (!attached) return taken();
    const once = (): void => {
      if (log.waiting !== once) return;
      log.waiting = null;
      taken();
    };
    log.waiting = once;
    this.#options.send(message, once);
  }

  /** Logs and forwards the last message of a generation. That of a generation without a log is only sent. */
  ended(message: Ended): void {
    const log = this.#logs.get(message.generation);
    if (log === undefined) return this.#options.send(message);
    log.end = message;
    log.timer?.cancel();
    log.timer = this.#options.after(KEEP_MS, () => this.forget(message.generation));
    if (!log.attached) return;
    this.#options.send(message);
    // The generation continues elsewhere, or is no longer needed.
    if (message.outcome === 'failed' || message.outcome === 'cancelled') this.forget(message.generation);
  }

  /** The session has ended: nothing is sent until a coordinator reattaches. */
  detach(): void {
    for (const log of this.#logs.values()) {
      log.attached = false;
      log.waiting?.();
      if (log.end === null) log.timer ??= this.#options.after(UNCLAIMED_MS, () => this.#abandon(log));
    }
  }

  /** Replays the log to a coordinator and continues the generation. Without a log, it reports a failure. */
  reattach(generation: string): void {
    const log = this.#logs.get(generation);
    const { send } = this.#options;
    if (log === undefined) {
      const reason = 'this agent keeps no log of it';
      const counts = { promptTokens: 0, completionTokens: 0 };
      return send({ type: 'generationEnded', generation, outcome: 'failed', code: 'NOT_READY', reason, ...counts, retryable: true });
    }
    log.attached = true;
    const { model, request, note, messages, end } = log;
    send({ type: 'reattached', generation, model, request, note });
    for (const message of messages) send(message);
    if (end !== null) return send(end);
    log.timer?.cancel();
    log.timer = null;
  }

  forget(generation: string): void {
    const log = this.#logs.get(generation);
    if (log === undefined) return;
    log.timer?.cancel();
    this.#bytes -= log.bytes;
    this.#logs.delete(generation);
  }

  forgetModels(models: readonly string[]): void {
    for (const log of this.#logs.values()) if (models.includes(log.model)) this.#abandon(log);
  }

  /** Drops the log, and cancels a detached generation, which can no longer be reattached. */
  #abandon(log: Log): void {
    this.forget(log.generation);
    if (!log.attached && log.end === null) log.cancel();
  }

  /** Drops the oldest finished log, or else the oldest of all. */
  #makeRoom(): void {
    const all = [...this.#logs.values()];
    const oldest = all.find(({ end }) => end !== null) ?? all[0];
    if (oldest !== undefined) this.#abandon(oldest);
  }
}

/** The approximate memory of a message. */
function sizeOf({ tokens, text, logprobs = [] }: Tokens): number {
  return 200 + tokens.length * 8 + text.length * 2 + logprobs.reduce((sum, { top }) => sum + 200 * (1 + top.length), 0);
}

import type { Cancellable, Host } from '#runtime/actor/host.ts';

/** The heartbeat interval. One batch may take longer than a consumer's timeout for the next token. */
const INTERVAL_MS = 5_000;

/**
 * Sends heartbeats while an engine computes, even in the middle of a batch. It should run in the engine's own process, on another thread,
 * so that the heartbeats stop when that process does.
 */
export class Heartbeats {
  readonly #host: Pick<Host, 'clock' | 'scheduler'>;
  readonly #sendHeartbeat: () => void;
  #reportedAt = -Infinity;
  #timer: Cancellable | undefined;

  constructor(host: Pick<Host, 'clock' | 'scheduler'>, sendHeartbeat: () => void) {
    this.#host = host;
    this.#sendHeartbeat = sendHeartbeat;
  }

  /** Starts the heartbeats. Further calls have no effect until `stop` is called. */
  start(): void {
    if (this.#timer !== undefined) return;
    const { clock, scheduler } = this.#host;
    const now = clock.now();
    if (now - this.#reportedAt >= INTERVAL_MS) {
      this.#reportedAt = now;
      this.#sendHeartbeat();
    }
    this.#timer = scheduler.after(this.#reportedAt + INTERVAL_MS - now, () => {
      this.#timer = undefined;
      this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}

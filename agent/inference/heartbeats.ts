import type { Cancellable, Host } from '#runtime/actor/host.ts';

/** The heartbeat interval. One batch may take longer than a consumer's timeout for the next token. */
const EVERY_MS = 5_000;

/**
 * Sends heartbeats while an engine computes, even in the middle of a batch. It should run in the engine's own process, on another thread,
 * so that the heartbeats stop when that process does.
 */
export class Heartbeats {
  readonly #host: Pick<Host, 'clock' | 'scheduler'>;
  readonly #tell: () => void;
  #reportedAt = -Infinity;
  #next: Cancellable | undefined;

  constructor(host: Pick<Host, 'clock' | 'scheduler'>, tell: () => void) {
    this.#host = host;
    this.#tell = tell;
  }

  /** Starts the heartbeats. Further calls have no effect until `rests` is called. */
  computes(): void {
    if (this.#next !== undefined) return;
    const { clock, scheduler } = this.#host;
    const now = clock.now();
    if (now - this.#reportedAt >= EVERY_MS) {
      this.#reportedAt = now;
      this.#tell();
    }
    this.#next = scheduler.after(this.#reportedAt + EVERY_MS - now, () => {
      this.#next = undefined;
      this.computes();
    });
  }

  rests(): void {
    this.#next?.cancel();
    this.#next = undefined;
  }
}

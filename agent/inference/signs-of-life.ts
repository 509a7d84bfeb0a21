import type { Cancellable, Host } from '#runtime/actor/host.ts';

/** How often those who wait for an answer hear that the engine computes: one batch may take longer than they wait for a word. */
const EVERY_MS = 5_000;

/**
 * Says now and then that an engine computes, also in the middle of a batch, from when it begins until it rests. It belongs into the engine's own
 * process, beside the thread that computes: one who outlives that process would go on to speak for it.
 */
export class SignsOfLife {
  readonly #host: Pick<Host, 'clock' | 'scheduler'>;
  readonly #tell: () => void;
  #toldAt = -Infinity;
  #next: Cancellable | undefined;

  constructor(host: Pick<Host, 'clock' | 'scheduler'>, tell: () => void) {
    this.#host = host;
    this.#tell = tell;
  }

  /** To be called as often as one likes while it computes. */
  computes(): void {
    if (this.#next !== undefined) return;
    const { clock, scheduler } = this.#host;
    const now = clock.now();
    if (now - this.#toldAt >= EVERY_MS) {
      this.#toldAt = now;
      this.#tell();
    }
    this.#next = scheduler.after(this.#toldAt + EVERY_MS - now, () => {
      this.#next = undefined;
      this.computes();
    });
  }

  rests(): void {
    this.#next?.cancel();
    this.#next = undefined;
  }
}

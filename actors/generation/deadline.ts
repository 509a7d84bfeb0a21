import type { Timer } from '#runtime/actor/actor.ts';

/** The longest timer interval. The usual timeouts are at least this long, so a new timeout rarely has to reset the timer. */
const MAX_TIMER_MS = 15_000;

export interface DeadlineOptions {
  /** Monotonic, ms. */
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Timer;
}

/** One timeout that can be replaced or extended cheaply. */
export class Deadline {
  readonly #options: DeadlineOptions;
  #onTimeout = (): void => {};
  #until = Infinity;
  /** When the wait began. */
  #since = 0;
  #firesAt = Infinity;
  #timer: Timer | null = null;

  constructor(options: DeadlineOptions) {
    this.#options = options;
  }

  /** Replaces the current timeout. It is called for each piece of text, so it keeps a timer that fires early instead of resetting it. */
  within(ms: number, otherwise: () => void): void {
    this.#onTimeout = otherwise;
    this.#since = this.#options.now();
    this.#waitUntil(this.#since + ms);
  }

  /** Extends the timeout to `ms` from now, but to no more than `maxMs` after its start. */
  prolong(ms: number, maxMs: number): void {
    this.#waitUntil(Math.min(this.#options.now() + ms, this.#since + maxMs));
  }

  cancel(): void {
    this.#timer?.cancel();
  }

  #waitUntil(until: number): void {
    this.#until = until;
    if (until < this.#firesAt) this.#arm();
  }

  #arm(): void {
    const { now, after } = this.#options;
    const ms = Math.min(Math.max(0, this.#until - now()), MAX_TIMER_MS);
    this.#timer?.cancel();
    this.#firesAt = now() + ms;
    this.#timer = after(ms, () => this.#check());
  }

  #check(): void {
    this.#firesAt = Infinity;
    if (this.#options.now() < this.#until) this.#arm();
    else this.#onTimeout();
  }
}

import type { Timer } from '#runtime/actor/actor.ts';

/** So often at least the timer looks. No usual wait is shorter, so one timer does for a whole answer. */
const LOOK_MS = 15_000;

export interface DeadlineOptions {
  /** Monotonic, ms. */
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Timer;
}

/** What is waited for, until when, and what happens when it does not come. */
export class Deadline {
  readonly #options: DeadlineOptions;
  #missed = (): void => {};
  #until = Infinity;
  /** When the wait began. */
  #since = 0;
  #looksAt = Infinity;
  #timer: Timer | null = null;

  constructor(options: DeadlineOptions) {
    this.#options = options;
  }

  /** In the place of what was waited for before. Called for each piece of text, so it leaves a timer alone that rings too early. */
  within(ms: number, otherwise: () => void): void {
    this.#missed = otherwise;
    this.#since = this.#options.now();
    this.#waitUntil(this.#since + ms);
  }

  /** There was a sign that it may still come: the wait goes on from now, for `mostMs` at most since it began. */
  prolong(ms: number, mostMs: number): void {
    this.#waitUntil(Math.min(this.#options.now() + ms, this.#since + mostMs));
  }

  cancel(): void {
    this.#timer?.cancel();
  }

  #waitUntil(until: number): void {
    this.#until = until;
    if (until < this.#looksAt) this.#lookLater();
  }

  #lookLater(): void {
    const { now, after } = this.#options;
    const ms = Math.min(Math.max(0, this.#until - now()), LOOK_MS);
    this.#timer?.cancel();
    this.#looksAt = now() + ms;
    this.#timer = after(ms, () => this.#look());
  }

  #look(): void {
    this.#looksAt = Infinity;
    if (this.#options.now() < this.#until) this.#lookLater();
    else this.#missed();
  }
}

import type { Host } from '#runtime/actor/host.ts';

const POLL_MS = 20;
/** A retry may ask in another order or leave out a read, which a worker with other pending work cannot tell from a slow branch. */
const MAX_WAIT_MS = 5_000;

/**
 * Gives a turn the recorded results of its asks and steps in the order in which they were recorded, so that the concurrent branches of a
 * retry interleave as before, and a race has the same winner. Each result gets a task of its own, in which its branch runs until it waits.
 */
export class ResultOrder {
  /** Results are being delivered, so the turn may yet make requests. */
  isDelivering = false;
  readonly #scheduler: Host['scheduler'];
  readonly #isStuck: () => boolean;
  readonly #onPause: () => void;
  readonly #waiting: { readonly rank: number; readonly deliver: () => void }[] = [];
  #next = 0;
  #poll: { cancel(): void } | undefined;

  /** @param isStuck whether nothing but a waiting result can let the turn continue */
  constructor(scheduler: Host['scheduler'], isStuck: () => boolean, onPause: () => void) {
    this.#scheduler = scheduler;
    this.#isStuck = isStuck;
    this.#onPause = onPause;
  }

  get isIdle(): boolean {
    return !this.isDelivering && this.#waiting.length === 0;
  }

  add(rank: number, deliver: () => void): void {
    this.#waiting.splice(this.#waiting.findLastIndex((one) => one.rank <= rank) + 1, 0, { rank, deliver });
    if (!this.isDelivering) this.#resume();
  }

  #resume(): void {
    this.#poll?.cancel();
    this.isDelivering = true;
    this.#scheduler.yieldThen(() => {
      const [first] = this.#waiting;
      if (first === undefined || first.rank > this.#next) {
        this.isDelivering = false;
        if (first !== undefined) this.#waitForEarlier(first.rank, 0);
        return this.#onPause();
      }
      this.#waiting.shift();
      this.#next = Math.max(this.#next, first.rank + 1);
      first.deliver();
      this.#resume();
    });
  }

  #waitForEarlier(rank: number, waitedMs: number): void {
    this.#poll = this.#scheduler.after(POLL_MS, () => {
      if (waitedMs >= MAX_WAIT_MS) this.#next = Infinity;
      else if (this.#isStuck()) this.#next = rank;
      else return this.#waitForEarlier(rank, waitedMs + POLL_MS);
      this.#resume();
    });
  }
}

import type { Cancellable } from '#runtime/actor/host.ts';

/** A timer of a virtual host. */
export interface VirtualTimer extends Cancellable {
  /** True after `cancel`, even if the timer had already fired. */
  readonly cancelled: boolean;
}

class Timer implements VirtualTimer {
  cancelled = false;
  /** Undefined once it has fired or was cancelled. */
  run: (() => void) | undefined;
  /** Orders timers that are due at the same time: the one that was set first fires first. */
  readonly order: number;
  readonly #queue: TimerQueue;

  constructor(queue: TimerQueue, order: number, run: () => void) {
    this.#queue = queue;
    this.order = order;
    this.run = run;
  }

  cancel(): void {
    this.cancelled = true;
    if (this.run === undefined) return;
    this.run = undefined;
    this.#queue.size -= 1;
  }
}

/** A binary heap of timers, ordered by due time. Cancelled timers stay in it until they reach the top. */
export class TimerQueue {
  /** Timers that are neither fired nor cancelled. */
  size = 0;
  readonly #timers: Timer[] = [];
  /** The due times, in their own array so that a walk through the heap stays in the CPU cache. */
  readonly #dues: number[] = [];
  #added = 0;

  add(due: number, run: () => void): VirtualTimer {
    const timer = new Timer(this, this.#added++, run);
    let at = this.#timers.length;
    // The new timer goes after others that are due at the same time.
    for (let above = (at - 1) >> 1; at > 0 && due < this.#dueAt(above); above = (at - 1) >> 1) {
      this.#put(at, this.#dueAt(above), this.#timerAt(above));
      at = above;
    }
    this.#put(at, due, timer);
    this.size += 1;
    return timer;
  }

  /** When the first timer is due; undefined when there is none. */
  nextDue(): number | undefined {
    while (this.#timers[0]?.cancelled === true) this.#dropFirst();
    return this.#dues[0];
  }

  /** Removes and runs the timer that `nextDue` has just reported. */
  fireNext(): void {
    const timer = this.#timerAt(0);
    const { run } = timer;
    this.#dropFirst();
    timer.run = undefined;
    this.size -= 1;
    run?.();
  }

  #dropFirst(): void {
    const last = this.#timers.length - 1;
    let at = 0;
    for (let below = 1; below < last; below = 2 * at + 1) {
      if (below + 1 < last && this.#isBefore(below + 1, below)) below += 1;
      if (this.#isBefore(last, below)) break;
      this.#put(at, this.#dueAt(below), this.#timerAt(below));
      at = below;
    }
    this.#put(at, this.#dueAt(last), this.#timerAt(last));
    this.#timers.pop();
    this.#dues.pop();
  }

  #isBefore(one: number, other: number): boolean {
    const due = this.#dueAt(one);
    return due === this.#dueAt(other) ? this.#timerAt(one).order < this.#timerAt(other).order : due < this.#dueAt(other);
  }

  #put(at: number, due: number, timer: Timer): void {
    this.#dues[at] = due;
    this.#timers[at] = timer;
  }

  /** Here and in `#timerAt`, the index is always inside the heap. */
  #dueAt(at: number): number {
    return this.#dues[at] as number;
  }

  #timerAt(at: number): Timer {
    return this.#timers[at] as Timer;
  }
}

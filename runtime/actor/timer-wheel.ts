import type { Cancellable, Host } from './host.ts';

const SLOTS = 1024;
/** `tick & SLOT_BITS` equals `tick % SLOTS`. V8 treats ticks as floating-point numbers, and would call the C library for `%`. */
const SLOT_BITS = SLOTS - 1;
const NOWHERE = -2;
const FAR = -1;

/** A timer of the wheel. It is its own list node, so arming and cancelling allocate nothing. */
export abstract class WheelTimer {
  /** Only the wheel uses these: the tick at which the timer expires, its list, and its neighbours in that list. */
  due = 0;
  slot = NOWHERE;
  next: WheelTimer | null = null;
  previous: WheelTimer | null = null;

  abstract expire(): void;

  /** Called when the wheel has closed, so that the timer will never expire. */
  abandon(): void {
    // Usually nothing is waiting for it any more.
  }
}

/**
 * Multiplexes all deadlines of one actor system onto one scheduler timer.
 *
 * It is a hashed timing wheel (Varghese and Lauck 1987, scheme 6) with 1,024 slots of one millisecond. A timer that is due within the
 * current revolution is in its slot. Later ones are in one unordered list, and move into the slots when their revolution begins. Arming and
 * cancelling are O(1). A timer never expires early, and timers of the same millisecond expire in the order of arming.
 *
 * The scheduler's timer is set for the earliest deadline. If that deadline is cancelled, the scheduler's timer still fires once, because
 * cancelling it each time would be the largest cost of an ask.
 */
export class TimerWheel {
  readonly #host: Host;
  readonly #near = Array.from({ length: SLOTS }, (): WheelTimer | null => null);
  #far: WheelTimer | null = null;
  #nearCount = 0;
  /** A lower bound of the deadlines in the slots. The slots before it are empty and are skipped. */
  #nearEarliest = Infinity;
  #farCount = 0;
  /** A lower bound of the deadlines in the far list. */
  #farEarliest = Infinity;
  /** The last tick whose slot was emptied. */
  #cursor = 0;
  /** The first tick of the next revolution. */
  #horizon = SLOTS;
  #armed: Cancellable | null = null;
  #armedFor = Infinity;
  #advancing = false;

  constructor(host: Host) {
    this.#host = host;
  }

  /** How many timers are pending. */
  get size(): number {
    return this.#nearCount + this.#farCount;
  }

  /** Schedules the timer to expire in `ms` milliseconds. A pending timer is moved. */
  schedule(timer: WheelTimer, ms: number): void {
    this.cancel(timer);
    const now = this.#host.clock.now();
    if (this.size === 0 && !this.#advancing) this.#skipTo(Math.floor(now));
    timer.due = Math.max(Math.ceil(now + ms), Math.floor(now) + 1);
    this.#insert(timer);
    if (timer.due < this.#armedFor && !this.#advancing) this.#arm(timer.due);
  }

  /** Cancels the timer if it is pending. */
  cancel(timer: WheelTimer): void {
    const slot = timer.slot;
    if (slot === NOWHERE) return;
    const { next, previous } = timer;
    const only = next === timer;
    if (next !== null && previous !== null) {
      next.previous = previous;
      previous.next = next;
    }
    if (slot === FAR) {
      this.#farCount--;
      if (this.#far === timer) this.#far = only ? null : next;
      if (this.#farCount === 0) this.#farEarliest = Infinity;
    } else {
      this.#nearCount--;
      if (this.#near[slot] === timer) this.#near[slot] = only ? null : next;
    }
    timer.slot = NOWHERE;
    timer.next = null;
    timer.previous = null;
  }

  /** Expires all that is due at `now`, in order of deadline. */
  advance(now: number): void {
    if (this.#advancing) return;
    this.#advancing = true;
    const target = Math.floor(now);
    while (this.#cursor < target) {
      if (this.#nearCount === 0) {
        const revolution = this.#farEarliest - (this.#farEarliest & SLOT_BITS);
        if (this.#farCount === 0 || revolution > target) {
          this.#skipTo(target);
          break;
        }
        if (revolution > this.#cursor) this.#skipTo(revolution - 1);
      }
      this.#cursor = Math.max(this.#cursor, Math.min(this.#nearEarliest, this.#horizon, target) - 1) + 1;
      if (this.#cursor === this.#horizon) this.#nextRevolution();
      if (this.#cursor < this.#nearEarliest) continue;
      this.#expireSlot(this.#cursor & SLOT_BITS);
      this.#nearEarliest = this.#nearCount === 0 ? Infinity : this.#cursor + 1;
    }
    this.#advancing = false;
    const next = this.#earliest();
    if (next < this.#armedFor) this.#arm(next);
  }

  /** Removes and notifies all timers, and cancels the scheduler's timer. */
  close(): void {
    this.#armed?.cancel();
    this.#armed = null;
    this.#armedFor = Infinity;
    for (let slot = 0; slot < SLOTS; slot++) {
      for (let timer = this.#near[slot]; timer !== null && timer !== undefined; timer = this.#near[slot]) this.#abandon(timer);
    }
    while (this.#far !== null) this.#abandon(this.#far);
  }

  #abandon(timer: WheelTimer): void {
    this.cancel(timer);
    timer.abandon();
  }

  #insert(timer: WheelTimer): void {
    if (timer.due < this.#horizon) {
      const slot = timer.due & SLOT_BITS;
      this.#near[slot] = appended(this.#near[slot] ?? null, timer);
      timer.slot = slot;
      this.#nearCount++;
      if (timer.due < this.#nearEarliest) this.#nearEarliest = timer.due;
    } else {
      this.#far = appended(this.#far, timer);
      timer.slot = FAR;
      this.#farCount++;
      if (timer.due < this.#farEarliest) this.#farEarliest = timer.due;
    }
  }

  #expireSlot(slot: number): void {
    for (let timer = this.#near[slot]; timer !== null && timer !== undefined; timer = this.#near[slot]) {
      this.cancel(timer);
      timer.expire();
    }
  }

  /** Moves the timers of the revolution that begins at the cursor into their slots. */
  #nextRevolution(): void {
    this.#horizon = this.#cursor + SLOTS;
    if (this.#farEarliest >= this.#horizon) return;
    this.#farEarliest = Infinity;
    for (let timer = this.#far, left = this.#farCount; timer !== null && left > 0; left--) {
      const { next } = timer;
      if (timer.due < this.#horizon) {
        this.cancel(timer);
        this.#insert(timer);
      } else if (timer.due < this.#farEarliest) this.#farEarliest = timer.due;
      timer = next;
    }
  }

  /** All slots before `tick` must be empty. */
  #skipTo(tick: number): void {
    if (tick <= this.#cursor) return;
    this.#cursor = tick;
    this.#horizon = tick - (tick & SLOT_BITS) + SLOTS;
  }

  #earliest(): number {
    if (this.#nearCount === 0) return this.#farCount === 0 ? Infinity : this.#farEarliest;
    let tick = Math.max(this.#cursor + 1, this.#nearEarliest);
    while (this.#near[tick & SLOT_BITS] === null) tick++;
    this.#nearEarliest = tick;
    return tick;
  }

  #arm(due: number): void {
    this.#armed?.cancel();
    this.#armedFor = due;
    this.#armed = this.#host.scheduler.after(due - this.#host.clock.now(), this.#fired);
  }

  readonly #fired = (): void => {
    this.#armed = null;
    this.#armedFor = Infinity;
    this.advance(this.#host.clock.now());
  };
}

/** Appends to a circular list and returns its head. */
function appended(head: WheelTimer | null, timer: WheelTimer): WheelTimer {
  if (head === null || head.previous === null) {
    timer.next = timer;
    timer.previous = timer;
    return timer;
  }
  const last = head.previous;
  timer.previous = last;
  timer.next = head;
  last.next = timer;
  head.previous = timer;
  return head;
}

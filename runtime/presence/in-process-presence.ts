import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { checkedTtl, type Presence, type PresenceEntry } from './presence.ts';

/**
 * Presence (expiry timers for leases) for a single coordinator: a hashed timing wheel (Varghese and Lauck, 1987, scheme 6) that moves
 * entries lazily.
 *
 * Time is divided into ticks, and bucket `tick mod slots` holds the entries to check in that tick. A renewal only stores the new deadline.
 * When the cursor reaches the entry's old bucket and the deadline is in the future, it moves the entry. So a renewal costs one map lookup,
 * and ten thousand heartbeats per second are negligible. The timer sleeps until the next non-empty bucket, but at most `stallMs`, so that
 * stalls are detected.
 */

export interface InProcessPresenceOptions {
  /** The length of a tick, and so the maximum delay of a notification. */
  readonly tickMs?: number;
  /** The number of buckets. */
  readonly slots?: number;
  /**
   * A timer this late means that the process stalled or the machine slept, and heartbeats are still waiting in its sockets. All deadlines
   * are then extended by the lost time, so that the devices do not all expire at once.
   */
  readonly stallMs?: number;
}

interface Entry extends PresenceEntry {
  token: string;
  deadline: number;
  bucket: Set<Entry> | null;
}

/** The entries by their deadlines. */
class TimingWheel {
  readonly #buckets: Set<Entry>[];
  readonly #entries = new Map<string, Entry>();
  readonly #tickMs: number;
  readonly #onPlaced: (tick: number) => void;
  #cursor = 0;

  /** @param onPlaced an entry must be checked in this tick */
  constructor(slots: number, tickMs: number, onPlaced: (tick: number) => void) {
    this.#buckets = Array.from({ length: slots }, () => new Set<Entry>());
    this.#tickMs = tickMs;
    this.#onPlaced = onPlaced;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** The entry, if it has this token. */
  held({ id, token }: PresenceEntry): Entry | undefined {
    const entry = this.#entries.get(id);
    return entry?.token === token ? entry : undefined;
  }

  set(id: string, token: string, deadline: number): void {
    const known = this.#entries.get(id);
    if (known === undefined) {
      const entry = { id, token, deadline, bucket: null };
      this.#entries.set(id, entry);
      return this.#assignBucket(entry);
    }
    known.token = token;
    this.setDeadline(known, deadline);
  }

  /** The cursor moves entries whose deadline is later. An entry whose deadline is now earlier must be moved at once. */
  setDeadline(entry: Entry, deadline: number): void {
    const sooner = deadline < entry.deadline;
    entry.deadline = deadline;
    if (sooner) this.#assignBucket(entry);
  }

  remove(entry: Entry): void {
    entry.bucket?.delete(entry);
    this.#entries.delete(entry.id);
  }

  clear(): void {
    for (const entry of this.#entries.values()) this.remove(entry);
  }

  extendAll(ms: number): void {
    for (const entry of this.#entries.values()) entry.deadline += ms;
  }

  /** The next tick with a non-empty bucket, but at most `maxTicks` after the cursor. */
  nextTick(maxTicks: number): number {
    let tick = this.#cursor + 1;
    while (tick < this.#cursor + maxTicks && this.#bucketAt(tick).size === 0) tick++;
    return tick;
  }

  /** Moves the cursor, and moves the entries whose deadline has passed to `due`. */
  advance(now: number, due: PresenceEntry[]): void {
    const target = Math.floor(now / this.#tickMs);
    // After a long pause, one full rotation checks every entry.
    this.#cursor = Math.max(this.#cursor, target - this.#buckets.length);
    while (this.#cursor < target) {
      this.#cursor++;
      const bucket = this.#bucketAt(this.#cursor);
      if (bucket.size === 0) continue;
      for (const entry of bucket) {
        if (entry.deadline > now) {
          this.#assignBucket(entry);
          continue;
        }
        this.remove(entry);
        due.push({ id: entry.id, token: entry.token });
      }
    }
  }

  #assignBucket(entry: Entry): void {
    // Never the cursor's own bucket, which was already checked, nor a full rotation ahead, which is the same bucket.
    const tick = Math.min(Math.max(Math.ceil(entry.deadline / this.#tickMs), this.#cursor + 1), this.#cursor + this.#buckets.length - 1);
    entry.bucket?.delete(entry);
    entry.bucket = this.#bucketAt(tick);
    entry.bucket.add(entry);
    this.#onPlaced(tick);
  }

  /** The remainder is always a valid index. */
  #bucketAt(tick: number): Set<Entry> {
    return this.#buckets[tick % this.#buckets.length] as Set<Entry>;
  }
}

export function createInProcessPresence(
  host: Host,
  { tickMs = 50, slots = 1024, stallMs = 1000 }: InProcessPresenceOptions = {},
): Presence {
  const { clock, scheduler } = host;
  const wheel = new TimingWheel(slots, tickMs, wakeBy);
  let due: PresenceEntry[] = [];
  let listener: ((due: readonly PresenceEntry[]) => void) | null = null;
  let timer: Cancellable | null = null;
  /** The tick that the timer is set for. */
  let wakesAt = Infinity;
  let closed = false;

  const maxSleepTicks = Math.max(1, Math.floor(stallMs / tickMs));

  function wakeBy(tick: number): void {
    const now = Math.floor(clock.now() / tickMs);
    const next = Math.min(Math.max(tick, now + 1), now + maxSleepTicks);
    if (closed || next >= wakesAt) return;
    timer?.cancel();
    wakesAt = next;
    timer = scheduler.after(next * tickMs - clock.now(), () => step(next * tickMs));
  }

  function schedule(): void {
    if (listener !== null && due.length > 0) wakeBy(wheel.nextTick(1));
    else if (wheel.size > 0) wakeBy(wheel.nextTick(maxSleepTicks));
  }

  function step(planned: number): void {
    timer = null;
    wakesAt = Infinity;
    const lateMs = clock.now() - planned;
    if (lateMs >= stallMs) wheel.extendAll(lateMs);
    wheel.advance(clock.now(), due);
    const batch = due;
    const deliver = listener;
    if (deliver !== null) due = [];
    // Schedule before calling the listener, so that the wheel continues even if it throws.
    schedule();
    if (deliver !== null && batch.length > 0) deliver(batch);
  }

  /** Cancels the timer, so that an empty presence does not keep the process alive. */
  function stopTimer(): void {
    timer?.cancel();
    timer = null;
    wakesAt = Infinity;
  }

  return {
    async set(id, token, ttlMs) {
      if (closed) throw new Error('this presence is closed');
      wheel.set(id, token, clock.now() + checkedTtl(ttlMs));
    },

    async remove(id, token) {
      const entry = wheel.held({ id, token });
      if (entry === undefined) return false;
      wheel.remove(entry);
      if (wheel.size === 0 && due.length === 0) stopTimer();
      return true;
    },

    onDue(callback) {
      if (listener !== null) throw new Error('this presence already has a listener');
      listener = callback;
      schedule();
    },

    close() {
      closed = true;
      stopTimer();
      wheel.clear();
      due = [];
    },
  };
}

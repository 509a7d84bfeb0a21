/**
 * Decides how many replicas a model should have, from its queue and its running completions.
 *
 *   steady ──overloaded for `growAfterMs`──▶ grow ──▶ steady (no further growth until the new replicas are ready)
 *   steady ──underused for `shrinkAfterMs`──▶ shrink by one ──▶ steady (the next one after the same time)
 *
 * Overloaded: a request has waited too long, or the queue would fill all slots. Underused: the queue is empty, and half of the slots
 * would be free with one replica less. The band between the two, and the two delays, keep replicas from being loaded and unloaded
 * repeatedly. The first and the last replica are handled elsewhere: the first is loaded on demand, and the last is unloaded after a long
 * idle time.
 */

/** A snapshot of a pool's load. Times are in milliseconds. */
export interface PoolLoad {
  readonly now: number;
  readonly waiting: number;
  /** How long the oldest queued request has waited. */
  readonly oldestMs: number;
  readonly ready: number;
  /** Replicas that are downloading or loading. */
  readonly coming: number;
  /** The slots of all ready replicas, and of the smallest one. */
  readonly slots: number;
  readonly slotsOfOne: number;
  readonly active: number;
}

export type Scaling = { readonly grow: number } | { readonly shrink: true } | null;

export interface AutoscaleTimes {
  /** A request that has waited this long marks the pool as overloaded. */
  readonly waitMs: number;
  readonly growAfterMs: number;
  readonly shrinkAfterMs: number;
}

/**
 * A load takes seconds, and two seconds distinguish a lasting queue from a short peak. Unloading is not urgent: it only frees unused
 * memory.
 */
export const TIMES: AutoscaleTimes = { waitMs: 3_000, growAfterMs: 2_000, shrinkAfterMs: 300_000 };

const MAX_UNDERUSED_SHARE = 0.5;

export class Autoscale {
  readonly #times: AutoscaleTimes;
  #overloadedSince: number | null = null;
  #underusedSince: number | null = null;

  constructor(times: AutoscaleTimes = TIMES) {
    this.#times = times;
  }

  decide(load: PoolLoad): Scaling {
    const { growAfterMs, shrinkAfterMs } = this.#times;
    const { now, waiting, ready } = load;
    this.#overloadedSince = this.#isOverloaded(load) ? (this.#overloadedSince ?? now) : null;
    this.#underusedSince = isUnderused(load) ? (this.#underusedSince ?? now) : null;
    if (this.#overloadedSince !== null && now - this.#overloadedSince >= growAfterMs) {
      this.#overloadedSince = null;
      // Add as many replicas as the queue would fill, but at most double them: the queue may be gone before they are ready.
      return { grow: Math.max(1, Math.min(ready, Math.ceil(waiting / load.slotsOfOne))) };
    }
    if (this.#underusedSince !== null && now - this.#underusedSince >= shrinkAfterMs) {
      this.#underusedSince = now;
      return { shrink: true };
    }
    return null;
  }

  #isOverloaded({ waiting, oldestMs, ready, coming, slots }: PoolLoad): boolean {
    if (waiting === 0 || ready === 0 || coming > 0) return false;
    return oldestMs >= this.#times.waitMs || waiting >= slots;
  }
}

function isUnderused({ waiting, ready, coming, slots, slotsOfOne, active }: PoolLoad): boolean {
  return waiting === 0 && coming === 0 && ready > 1 && active <= (slots - slotsOfOne) * MAX_UNDERUSED_SHARE;
}

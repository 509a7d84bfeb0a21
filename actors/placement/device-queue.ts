import type { Fence } from '#contract/primitives.ts';
import type { AttemptMemory } from '#contract/agent/auto-memory.ts';

import type { ResourceClaim, FleetNode } from './fleet-node.ts';
import type { ShardBars } from './hard-filters.ts';
import type { PlaceableJob } from './job-order.ts';

/** A queue holds about this much work for each slot. */
const QUEUE_MS = 1_000;
/** Nothing is queued behind attempts that take longer. */
const MAX_MEAN_RUN_MS = 2_000;
const MAX_WAITING_PER_SLOT = 256;
const MAX_WAITING = 2_048;
/** A queue holds at most this many attempts for each one that has succeeded, because the first shards may be unusually short. */
const MAX_WAITING_PER_RESULT = 4;
/** The mean run time covers at least this many attempts per slot, and this much time. */
const WINDOW_ATTEMPTS = 8;
const WINDOW_MS = 2_000;

export interface QueueEntry {
  readonly fence: Fence;
  /** Null while the attempt waits for the slot of another. */
  claim: ResourceClaim | null;
  /** Present if the attempts of its job differ in their memory. */
  readonly memory?: AttemptMemory | undefined;
  /** The machines that were barred from the shard when the attempt was queued. */
  readonly bars?: ShardBars | undefined;
}

/**
 * The attempts of one job on one device. `slots` of them hold resources. The others wait, and each inherits the resources of one that ends.
 *
 * The run time is measured here, as the time that slots were held per result. So it includes transfers and the sandbox, and a device cannot
 * misreport it.
 */
export class DeviceQueue {
  readonly node: FleetNode;
  readonly job: PlaceableJob;
  slots = 0;
  /** Oldest first. */
  readonly waiting = new Set<QueueEntry>();
  /** The attempts that the agent may not have started, and has not been asked to give back. */
  readonly reclaimable = new Set<QueueEntry>();
  /** Monotonic, ms. */
  readonly #now: () => number;
  #changedAt: number;
  #resultAt = Number.NEGATIVE_INFINITY;
  #heldMs = 0;
  #results = 0;
  #meanMs = Number.POSITIVE_INFINITY;

  constructor(node: FleetNode, job: PlaceableJob, now: () => number) {
    this.node = node;
    this.job = job;
    this.#now = now;
    this.#changedAt = now();
  }

  /** The running attempts take far longer than those before them. */
  get isStalled(): boolean {
    return this.#now() - this.#resultAt > Math.max(QUEUE_MS, 2 * this.#meanMs);
  }

  /** How many attempts should wait behind this many slots. */
  depth(slots: number): number {
    if (this.#meanMs > MAX_MEAN_RUN_MS || this.isStalled) return 0;
    const perSlot = Math.min(MAX_WAITING_PER_SLOT, Math.max(1, Math.round(QUEUE_MS / this.#meanMs)));
    return Math.min(slots * perSlot, Math.ceil(MAX_WAITING_PER_RESULT * this.#results), MAX_WAITING);
  }

  /** How many attempts to add now. A queue is refilled when it is half empty, so that its attempts arrive in batches. */
  room(slots: number): number {
    const depth = this.depth(slots);
    return 2 * this.waiting.size > depth ? 0 : depth - this.waiting.size;
  }

  add(entry: QueueEntry): void {
    this.#addHeldTime();
    if (entry.claim === null) this.waiting.add(entry);
    else this.slots += 1;
  }

  /** Returns whether the entry's resources are free. If not, the entry had none, or they went to the next attempt. */
  remove(entry: QueueEntry, hasResult: boolean): boolean {
    this.#addHeldTime();
    if (hasResult) this.#countResult();
    this.reclaimable.delete(entry);
    if (this.waiting.delete(entry)) return false;
    const [next] = this.waiting;
    if (next === undefined) {
      this.slots -= 1;
      return true;
    }
    this.waiting.delete(next);
    next.claim = entry.claim;
    return false;
  }

  /** Notes that the agent is asked to give back these attempts. */
  reclaim(entries: readonly QueueEntry[] = [...this.reclaimable]): { readonly device: string; readonly fences: Fence[] } {
    for (const entry of entries) this.reclaimable.delete(entry);
    return { device: this.node.device, fences: entries.map(({ fence }) => fence) };
  }

  #addHeldTime(): void {
    const now = this.#now();
    this.#heldMs += this.slots * (now - this.#changedAt);
    this.#changedAt = now;
  }

  #countResult(): void {
    this.#resultAt = this.#changedAt;
    this.#results += 1;
    this.#meanMs = this.#heldMs / this.#results;
    if (this.#results < 2 * WINDOW_ATTEMPTS * this.slots || this.#heldMs < 2 * WINDOW_MS * this.slots) return;
    this.#results /= 2;
    this.#heldMs /= 2;
  }
}

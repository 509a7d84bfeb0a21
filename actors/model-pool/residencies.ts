import {
  type MemoryClaimant,
  givesWayTo,
  type MemoryObstacle,
  type EvictionTerms,
  residencyMs,
} from '#actors/services/scheduling/memory-rule.ts';

import type { SlotHolder } from './model-pool.state.ts';
import type { PoolParts } from './pool-parts.ts';
import { type ReplicaEntry, type GiveWay, isLoadPending } from './replica-entry.ts';
import type { Slots } from './slots.ts';

/** During its residency, a replica waits this long for the next request of the client that it has just answered. */
const LINGER_MS = 200;

/** Decides when the loaded replicas of one model give their memory to other work, by the rule in memory-rule.ts. */
export class Residencies {
  readonly #parts: PoolParts;
  readonly #slots: Slots;
  /** The eviction terms (for which work the replica may be unloaded) that were last sent to each replica's device, as JSON. */
  readonly #sentTerms = new WeakMap<ReplicaEntry, string>();
  readonly #lingering = new WeakMap<ReplicaEntry, { cancel(): void }>();

  constructor(parts: PoolParts, slots: Slots) {
    this.#parts = parts;
    this.#slots = slots;
  }

  /** Starts the residency of a replica that has become ready. Call it before the device's report is applied to the entry. */
  reported(entry: ReplicaEntry, state: string, hold: MemoryObstacle | undefined): void {
    const now = this.#parts.context.clock.now();
    // Neither the wait for memory nor a download counts as loading.
    if (entry.hold !== undefined || entry.state === 'downloading') entry.loadingAt = now;
    entry.hold = hold;
    this.#sentTerms.delete(entry);
    if (state !== 'ready') return this.mayStay(entry.device);
    entry.residencyEndsAt = now + residencyMs(now - entry.loadingAt);
    if (entry.claimant !== 'batch') entry.requestedAt = now;
  }

  /** Tells the devices which eviction terms have changed. */
  publish(): void {
    const running = Map.groupBy(this.#slots.active.values(), ({ device }) => device);
    for (const entry of this.#parts.replicas.assignable) this.#publish(entry, running.get(entry.device) ?? []);
  }

  makeRoom(device: string, claimant: MemoryClaimant | undefined): void {
    const { context, hosts, replicas } = this.#parts;
    const entry = replicas.wholeAt(device);
    // After a crash, the pool does not know the replicas that it had loaded.
    if (entry === undefined) return void hosts.serving.get(device)?.ref.unloadModel({ model: hosts.model.name, pool: context.self });
    this.giveWay(entry, claimant, () => entry.ref.keepModel(hosts.model.name));
  }

  readonly giveWay: GiveWay = (entry, claimant, refuse) => {
    const { context, replicas, queues } = this.#parts;
    const lingerMs = Math.min(entry.usedAt + LINGER_MS, entry.residencyEndsAt) - context.clock.now();
    if (claimant !== undefined && entry.active === 0 && lingerMs >= 1) {
      const timer = context.after(lingerMs, () => this.giveWay(entry, claimant, refuse));
      return void this.#lingering.set(entry, timer);
    }
    const running = [...this.#slots.active.values()].filter((one) => one.device === entry.device);
    const terms = this.#publish(entry, running);
    const mustUnload =
      claimant === undefined ? entry.active + queues.size === 0 && !replicas.isRequired(entry) : terms.givesWayTo.includes(claimant);
    if (!mustUnload || isLoadPending(entry)) return refuse();
    if (entry.active === 0) return replicas.release(entry);
    entry.isYielding = true;
    for (const { owner, canWait } of running) if (canWait && claimant !== 'batch') owner.preempt();
  };

  mayStay(device: string): void {
    const entry = this.#parts.replicas.wholeAt(device);
    if (entry === undefined) return;
    entry.isYielding = false;
    this.#lingering.get(entry)?.cancel();
  }

  #publish(entry: ReplicaEntry, running: readonly SlotHolder[]): EvictionTerms {
    const terms = this.#termsOf(entry, running);
    const text = JSON.stringify([terms, entry.split?.devices]);
    if (text === this.#sentTerms.get(entry)) return terms;
    this.#sentTerms.set(entry, text);
    if (entry.split === undefined) entry.ref.modelStanding({ model: this.#parts.hosts.model.name, standing: terms, isStage: false });
    else entry.split.tell?.(terms);
    return terms;
  }

  #termsOf(entry: ReplicaEntry, running: readonly SlotHolder[]): EvictionTerms {
    if (this.#parts.replicas.isRequired(entry)) return { givesWayTo: [], fixed: 'kept loaded' };
    const now = this.#parts.context.clock.now();
    const serves = running.length === 0 ? null : running.every(({ canWait }) => canWait) ? 'batch' : 'request';
    return { givesWayTo: givesWayTo({ serves, sinceRequestMs: now - entry.requestedAt, isResidencyOver: now >= entry.residencyEndsAt }) };
  }
}

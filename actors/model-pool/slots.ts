import type { GenerationRef } from '#actors/generation/generation.protocol.ts';

import type { Acquirer, AttemptTiming } from './model-pool.protocol.ts';
import { runningByBatch, type SlotHolder, slotToPreempt } from './model-pool.state.ts';
import type { PoolParts } from './pool-parts.ts';
import type { ReplicaEntry } from './replica-entry.ts';
import { canWait, type QueuedRequest } from './request-queues.ts';

/** A lane's next request usually comes within milliseconds. */
const KEEP_MS = 1_000;
/** An audit reads a whole prompt again, so it lets batches go first for this long. It preempts no slot, so the lanes then give theirs up. */
const AUDIT_WAIT_MS = 60_000;

type SlotsArgs = Pick<PoolParts, 'context' | 'replicas' | 'queues'>;
type SlotTaker = Pick<Acquirer, 'owner' | 'key' | 'priority' | 'usesVocabulary' | 'lane' | 'piece'>;

interface HeldSlots {
  readonly replicas: ReplicaEntry[];
  /** The count of each replica that includes the slot. */
  readonly kind: 'active' | 'vocabularyTasks';
  readonly unwatch: () => void;
}

/** Which generation holds a slot on which replica. It charges each key for what its generations have used. */
export class Slots {
  readonly #args: SlotsArgs;
  /** The newest slot of each generation. */
  readonly active = new Map<GenerationRef, SlotHolder>();
  /** The replicas on which each generation holds a slot (several while it moves), and the function that stops watching it. */
  readonly #held = new Map<GenerationRef, HeldSlots>();
  /** For each generation's newest attempt: its uncached prompt blocks, and the number of completions that were running beside it. */
  readonly #starts = new WeakMap<GenerationRef, { readonly entry: ReplicaEntry; readonly blocks: number; readonly others: number }>();
  /** By lane: the replica on which its last request has ended. */
  readonly #kept = new Map<string, { readonly device: string; readonly until: number }>();
  /** The pool is closed. It stays alive for its generations, which may still ask for another replica and need a reply. */
  isClosed = false;

  constructor(args: SlotsArgs) {
    this.#args = args;
  }

  get hasOwners(): boolean {
    return this.#held.size > 0;
  }

  devicesOf(owner: GenerationRef): string[] {
    return this.#held.get(owner)?.replicas.map(({ device }) => device) ?? [];
  }

  /** Records the slot and watches its `owner`, so that the slot is freed if the generation ends without releasing it. */
  take({ owner, key, priority, usesVocabulary, lane, piece }: SlotTaker, entry: ReplicaEntry, blocks?: number): void {
    const { context } = this.#args;
    const kind = usesVocabulary === true ? 'vocabularyTasks' : 'active';
    if (kind === 'active') {
      if (blocks !== undefined) this.#starts.set(owner, { entry, blocks, others: entry.active });
      const holder = { owner, key, batch: lane?.batch.id, device: entry.device, canWait: canWait({ priority }) };
      this.active.set(owner, { ...holder, isPiece: piece !== undefined, leaving: false, stays: false });
    }
    entry[kind] += 1;
    const held = this.#held.get(owner);
    if (held !== undefined) return void held.replicas.push(entry);
    // A watch notification overtakes the generation's last messages, so `gone` is queued behind them.
    this.#held.set(owner, { replicas: [entry], kind, unwatch: context.watch(owner, () => void context.self.gone(owner)) });
  }

  /** The uncached prompt blocks with which a replica's running requests have started. */
  blocksOn(entry: ReplicaEntry): number {
    const starts = Array.from(this.active.keys(), (owner) => this.#starts.get(owner));
    return starts.reduce((sum, start) => sum + (start?.entry === entry ? start.blocks : 0), 0);
  }

  /** Records the speed of an attempt, before its slot is released. */
  measured(device: string, owner: GenerationRef, timing: AttemptTiming): void {
    const { entry, blocks = 0, others = 0 } = this.#starts.get(owner) ?? {};
    if (entry?.device === device)
      this.#args.replicas.speeds.add(entry, timing, blocks, Math.max(others, entry.active - 1), this.#args.context.clock.now());
  }

  /** False if the generation has no slot there. `tokens` is null when the slot was not used at all. */
  release(device: string, owner: GenerationRef, tokens: number | null): boolean {
    const { context, replicas, queues } = this.#args;
    const held = this.#held.get(owner);
    const entry = held?.replicas.find((replica) => replica.device === device);
    if (held === undefined || entry === undefined) return false;
    held.replicas.splice(held.replicas.indexOf(entry), 1);
    entry[held.kind] -= 1;
    entry.usedAt = context.clock.now();
    // A newer session of the device has slots of its own.
    if (replicas.at(device) === entry) replicas.releaseIfUnneeded(entry);
    const known = this.active.get(owner);
    if (known?.canWait === false) entry.requestedAt = entry.usedAt;
    if (known !== undefined && tokens !== null) queues.of(known.canWait).charge(known.key, tokens);
    if (known?.device === device) {
      // A generation that declined a new replica keeps running on its old one.
      const where = held.replicas.at(-1)?.device;
      if (where === undefined) this.active.delete(owner);
      else this.active.set(owner, { ...known, device: where });
    }
    if (held.replicas.length === 0 && !this.isClosed) {
      this.#held.delete(owner);
      held.unwatch();
    }
    return true;
  }

  /**
   * Keeps a slot for the next request of a lane, which reuses the prompt in its sequence. Until then the replica takes no other low-priority
   * request, because the agent might give that one the lane's sequence. The slot is not kept if other work of the key is owed it.
   */
  keep(device: string, lane: string, owner: GenerationRef): void {
    const { context, replicas, queues } = this.#args;
    const holder = this.active.get(owner);
    if (holder === undefined) return;
    const now = context.clock.now();
    const runs = runningByBatch(this.active.values(), holder.key);
    function isOwed(other: QueuedRequest): boolean {
      if (other.readyOnly === true) return now - other.since >= AUDIT_WAIT_MS;
      return (
        other.key === holder?.key && runs(other.lane?.batch.id) + 1 < runs(holder.batch) && !replicas.excludedFor(other).includes(device)
      );
    }
    if (!queues.of(true).items.some(isOwed)) this.#kept.set(lane, { device, until: now + KEEP_MS });
  }

  /** The devices that this low-priority request must leave to batches for now. */
  reservedAgainst({ readyOnly, since }: QueuedRequest): string[] {
    const now = this.#args.context.clock.now();
    for (const [lane, { until }] of this.#kept) if (until <= now) this.#kept.delete(lane);
    const isEarlyAudit = readyOnly === true && now - since < AUDIT_WAIT_MS;
    const lines = isEarlyAudit ? this.active.values().filter(({ batch }) => batch !== undefined) : [];
    return [...this.#kept.values(), ...lines].map(({ device }) => device);
  }

  /**
   * The devices that must take no further piece of a large task. An engine serves its slots in turn, so pieces that start together also
   * end together, and a query that found no slot would wait for all of them. A request of normal priority does not wait for a batch's pieces.
   */
  reservedForQueries(request: Acquirer): string[] {
    const pieces = Map.groupBy(this.active.values(), (one) => one.isPiece === true && (canWait(request) || !one.canWait) && one.device);
    const isFull = ({ device, capacity }: ReplicaEntry): boolean => (pieces.get(device)?.length ?? 0) >= Math.max(1, capacity - 1);
    return this.#args.replicas.assignable.filter(isFull).map(({ device }) => device);
  }

  /** Ends the wait for a lane, and returns the device that has waited. */
  claimKept(lane: string): string | undefined {
    const kept = this.#kept.get(lane);
    this.#kept.delete(lane);
    return kept?.device;
  }

  forget(owner: GenerationRef): void {
    this.#held.delete(owner);
  }

  /** Asks a generation to give up its slot for the request, if fairness allows that. */
  preemptFor(request: Acquirer): void {
    const { replicas, queues } = this.#args;
    const waits = canWait(request);
    const active = [...this.active.values()];
    const victim = slotToPreempt({
      key: request.key,
      exclude: replicas.excludedFor(request),
      canWait: waits,
      queue: queues.of(waits),
      active,
    });
    this.#preempt(victim);
  }

  preemptBatchOn(device: string): void {
    const running = [...this.active.values()].filter((one) => one.device === device);
    if (!running.some(({ leaving }) => leaving)) this.#preempt(running.findLast((one) => one.canWait && !one.stays));
  }

  #preempt(victim: SlotHolder | undefined): void {
    if (victim === undefined) return;
    victim.leaving = true;
    victim.owner.preempt();
  }

  /** Protects the generation's slot from preemption. Returns false if the generation has no slot. */
  pin(owner: GenerationRef): boolean {
    const known = this.active.get(owner);
    if (known === undefined) return false;
    known.leaving = false;
    known.stays = true;
    return true;
  }
}

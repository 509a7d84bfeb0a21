import { VOCABULARY_SLOTS } from '#contract/inference/model-task.ts';
import { GridError } from '#runtime/errors.ts';

import type { Acquirer, ModelPoolRef } from './model-pool.protocol.ts';
import { bestFor, isLastResort } from './model-pool.state.ts';
import type { PeerPools } from './peer-pools.ts';
import type { PoolParts } from './pool-parts.ts';
import type { ReplicaEntry } from './replica-entry.ts';
import { canWait, claimantOf, kindOf, type QueuedRequest } from './request-queues.ts';
import type { Slots } from './slots.ts';
import type { MachineWaits } from './machine-waits.ts';
import { blocksOf } from './replica-speeds.ts';

/** Pools whose views of the devices differ could otherwise send a request back and forth. */
const MAX_REDIRECTS = 3;
/** A shorter prompt, of about 500 tokens, is not worth an idle slot. */
const MIN_BALANCED_BLOCKS = 16;

/** A replica with a free slot for a task that needs only the vocabulary. */
function forVocabulary(replicas: readonly ReplicaEntry[]): ReplicaEntry | undefined {
  const free = replicas.filter(({ vocabularyTasks }) => vocabularyTasks < VOCABULARY_SLOTS);
  return free.find((one) => !isLastResort(one)) ?? free[0];
}

/**
 * Decides what happens to each request: it gets a slot, waits for a slot or a load, or goes to another pool. Simultaneous requests cause one
 * load, for which all of them wait. When all slots are taken, a waiting request may preempt a running one (`slotToPreempt`).
 */
export class RequestScheduler {
  readonly #parts: PoolParts;
  readonly #slots: Slots;
  readonly #peers: PeerPools;
  readonly #waits: MachineWaits;
  /** The pool that has replaced this one after a reload. */
  #reloadedAs: ModelPoolRef | null = null;

  constructor(parts: PoolParts, slots: Slots, peers: PeerPools, waits: MachineWaits) {
    this.#waits = waits;
    this.#parts = parts;
    this.#slots = slots;
    this.#peers = peers;
  }

  acquire(request: Acquirer): void {
    const { context, hosts, replicas, queues } = this.#parts;
    if (this.#reloadedAs !== null) return this.#peers.forward(request, [this.#reloadedAs, ...(request.elsewhere ?? [])]);
    this.#peers.learn(request);
    const waiting = { ...request, kind: kindOf(request), since: context.clock.now() - (request.waitedMs ?? 0) };
    const kept = this.#claimKept(request);
    if (kept !== undefined) {
      this.#admit(request, kept);
      return this.serve();
    }
    // When no request is waiting, none can be overtaken.
    const free = queues.size > 0 ? undefined : this.#choose(waiting, replicas.excludedFor(request));
    if (typeof free === 'object') {
      queues.queueFor(request).pass(request.key);
      return this.#admit(request, free);
    }
    const dropped = queues.push(waiting);
    dropped?.owner.noReplica(new GridError('BUSY', `too many requests wait for model ${hosts.model.name}`));
    if (dropped !== waiting) this.serve();
  }

  /** Serves the waiting requests that can be served now. */
  serve(): void {
    while (this.#parts.queues.size > 0 && this.#serveOne());
    this.#waits.dropClaims();
  }

  /** Passes the waiting requests to the pool that replaces this one. After a reload, later requests go there too. */
  handOver(successor: ModelPoolRef, isReload: boolean): void {
    if (isReload) this.#reloadedAs = successor;
    for (const next of this.#parts.queues.drain()) this.#peers.forward(next, [successor, ...(next.elsewhere ?? [])]);
  }

  /** The replica that has kept a slot for the request's lane, unless a request of normal priority has taken it. */
  #claimKept(request: Acquirer): ReplicaEntry | undefined {
    const { replicas } = this.#parts;
    const device = request.lane && this.#slots.claimKept(request.lane.id);
    const entry = device === undefined ? undefined : replicas.at(device);
    return entry && bestFor([], [entry], replicas.excludedFor(request));
  }

  /** Serves the first key that can be served. False when none can be served now. */
  #serveOne(): boolean {
    const { replicas, queues } = this.#parts;
    let wantsSlot: Acquirer | undefined;
    const hasFree = bestFor([], replicas.all, replicas.excluded) !== undefined;
    // A request that waits for a machine must not block the requests behind it, which may have others.
    for (const next of queues.inOrder(this.#slots.active, hasFree || replicas.assignable.length === 0 || replicas.coolsDown([]))) {
      const exclude = replicas.excludedFor(next);
      const entry = this.#choose(next, exclude);
      if (entry === 'waits') continue;
      if (entry !== undefined) {
        queues.take(next);
        this.#admit(next, entry);
        return true;
      }
      // An audit never preempts a slot, not even a batch's.
      if (replicas.hasAssignable(exclude))
        wantsSlot ??= next.usesVocabulary === true || (canWait(next) && next.readyOnly === true) ? undefined : next;
      else if (this.#loadOrForward(next, exclude) === 'forwarded') return true;
    }
    if (wantsSlot !== undefined) this.#slots.preemptFor(wantsSlot);
    return false;
  }

  /** The replica on which the request will finish first. That may be one without a free slot, for which it then waits. */
  #choose(request: QueuedRequest, exclude: readonly string[]): ReplicaEntry | 'waits' | undefined {
    const { context, replicas, queues } = this.#parts;
    const assignable = replicas.assignable.filter(({ device }) => !exclude.includes(device));
    if (request.isProbe === true) return assignable[0] ?? replicas.lackingMemory(exclude).find(({ hold }) => hold !== 'other');
    if (request.usesVocabulary === true) return forVocabulary(assignable);
    const expectedMs = assignable.length > 1 ? replicas.speeds.forecast(request, assignable) : undefined;
    const kept = canWait(request) ? this.#slots.reservedAgainst(request) : [];
    if (request.piece !== undefined) kept.push(...this.#slots.reservedForQueries(request));
    const free = bestFor(request.prompt ?? [], assignable, kept, expectedMs);
    // A kept slot must not count as given up, or its key would preempt another.
    if (free === undefined && assignable.some(({ device }) => kept.includes(device))) return 'waits';
    const sooner = free === undefined ? [] : this.#soonerForLane(request, free, assignable);
    if (sooner.length > 0) return bestFor(request.prompt ?? [], sooner, kept, expectedMs) ?? 'waits';
    // A batch uses every slot, and a completion that moves must not pause.
    if (free === undefined || expectedMs === undefined || canWait(request) || request.exclude.length > 0) return free;
    const queued = Math.max(1, queues.of(false).size);
    const waitedMs = context.clock.now() - request.since;
    for (const full of assignable) {
      if (full.active < full.capacity || isLastResort(full) || !replicas.speeds.isFaster(full, free)) continue;
      // A longer queue needs the throughput of all replicas.
      if (queued > Math.ceil(full.capacity / 2)) continue;
      if (waitedMs + expectedMs(full, full.capacity - 1) * (1 + queued / full.capacity) >= expectedMs(free)) continue;
      this.#slots.preemptBatchOn(full.device);
      return 'waits';
    }
    return free;
  }

  /**
   * A CPU reads one prompt at a time, and its lanes end together, so it would take all of a batch's last lanes. While `free` reads a long
   * prompt, such a lane is left to the equally fast replicas that have little to read, even if it must wait for their slots.
   */
  #soonerForLane({ lane, prompt = [] }: QueuedRequest, free: ReplicaEntry, assignable: readonly ReplicaEntry[]): ReplicaEntry[] {
    const { replicas, queues } = this.#parts;
    if (lane === undefined || free.engine !== null || queues.of(true).size > 2 * assignable.length) return [];
    const blocks = free.warm.uncached(prompt);
    const hasLittle = (entry: ReplicaEntry): boolean => this.#slots.blocksOn(entry) < blocks / 2;
    if (blocks < MIN_BALANCED_BLOCKS || hasLittle(free)) return [];
    return assignable.filter((other) => !isLastResort(other) && !replicas.speeds.isFaster(free, other) && hasLittle(other));
  }

  /** Loads a replica for a request that no ready replica may serve, or forwards the request. */
  #loadOrForward(request: QueuedRequest, exclude: readonly string[]): 'waits' | 'forwarded' {
    const { context, queues } = this.#parts;
    const { elsewhere = [], lastWaits = false, redirects = 0, readyOnly = false } = request;
    const load = readyOnly ? 'nowhere' : this.#loadFor(request, exclude);
    if (load === 'loading' || load === 'later') return 'waits';
    const isLocal = typeof load === 'string';
    const mayWait = isLocal && !readyOnly && request.isProbe !== true && request.isTentative !== true;
    const waitReason = mayWait ? this.#waits.waitReasonOf(request, exclude, load === 'held') : null;
    // No other pool is left to ask.
    if (waitReason !== null && elsewhere.length === 0) {
      if (waitReason === 'memory') this.#waits.claimMemory(request, exclude);
      return 'waits';
    }
    queues.take(request);
    if (!isLocal) this.#peers.forward({ ...request, redirects: redirects + 1 }, [load, ...elsewhere.filter((pool) => pool !== load)]);
    else if (waitReason !== null && !lastWaits) this.#peers.forward({ ...request, lastWaits: true }, [...elsewhere, context.self]);
    else this.#peers.forward(request, elsewhere);
    return 'forwarded';
  }

  /** Starts a load. Returns `held` if other work has the memory, and a pool if a split replica is starting on its coordinator. */
  #loadFor(request: QueuedRequest, exclude: readonly string[]): 'loading' | 'later' | 'held' | 'nowhere' | ModelPoolRef {
    const { replicas, splits, servers } = this.#parts;
    if (servers !== undefined) return replicas.comesSoon(exclude) || servers.startFor(request) ? 'loading' : 'nowhere';
    const { images, scope, redirects = 0 } = request;
    const whole = replicas.loadFor(exclude, scope, claimantOf(request));
    if (whole !== 'nowhere' || images === true || replicas.coolsDown(exclude, scope)) return whole;
    if (scope.limits !== undefined || replicas.lackingMemory(exclude).length > 0) return whole;
    const split = splits.loadFor(exclude, scope, request.notAvoided === true ? undefined : claimantOf(request));
    return typeof split !== 'string' && redirects >= MAX_REDIRECTS ? 'nowhere' : split;
  }

  #admit(request: Acquirer, entry: ReplicaEntry): void {
    const { context, hosts, queues } = this.#parts;
    const { owner, prompt } = request;
    // If the generation has stopped because its client left, it takes no slot.
    if (owner.replica({ device: entry.device, ref: entry.ref, pool: context.self, file: hosts.model.sha256 }) !== 'accepted') return;
    if (request.isProbe === true) return;
    const blocks = blocksOf(request, entry.warm.uncached(prompt ?? []));
    if (prompt !== undefined && prompt.length > 0) entry.warm.used(prompt);
    this.#slots.take(request, entry, blocks);
    queues.queueFor(request).charge(request.key, 1);
  }
}

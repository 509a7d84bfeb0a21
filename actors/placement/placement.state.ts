import { RECENT_PEAKS, reservationFor } from '#actors/services/scheduling/memory.ts';
import type { DeviceReason } from '#contract/jobs/why-pending.ts';
import type { Fence } from '#contract/primitives.ts';
import type { Assignment, Candidate, Draw, Lease } from '#store/claims.ts';

import { type Drawn, drawsOf } from './draws.ts';
import type { FleetNode } from './fleet-node.ts';
import { Fleet } from './fleet.ts';
import { roomBlock, shardBlock, type ShardBars } from './hard-filters.ts';
import type { PlaceableJob } from './job-order.ts';
import { LeaseAhead } from './lease-ahead.ts';
import type { PlacedAttempt, PendingAssignment } from './lease.ts';
import type { AttemptOutcome } from './placement.protocol.ts';
import type { Wait } from './sharing/waits.ts';
import { type PlaceOptions, SlotFilling } from './slot-filling.ts';
import { SpareCopies, type WantedCopy } from './spare-copies.ts';

/**
 * The transitions of placement. A round is `draws`, the store's claim with its call of `place`, and `settle` (docs/internals/placement.md).
 * If the transaction is rolled back, `place` may be called again and starts over.
 */
export class PlacementState extends Fleet {
  readonly ahead = new LeaseAhead(this);
  readonly copies = new SpareCopies(this);
  #drawn: Drawn = { room: Infinity, forSlots: [], forQueues: [], withoutSlot: new Set() };
  #slots: SlotFilling | undefined;
  /** The open jobs that take no slot. */
  readonly #slotless = new Set<string>();

  /** The assignments of the claim in flight. */
  get provisional(): PendingAssignment[] {
    return this.#slots?.assigned ?? [];
  }

  /** Starts a device session. The attempts of an earlier session are dropped; `held` are those that this one still has. */
  addNode(node: FleetNode, held: readonly PlacedAttempt[] = []): void {
    this.removeNode(node.device);
    // Negative if `held` includes unrecorded votes; each frees its slot when the agent sends it again.
    node.freeSlots = node.slots - held.length;
    this.nodes.set(node.device, node);
    this.byPools.add(node);
    this.shares.addNode(node);
    for (const attempt of held) this.held.adopt(attempt, node, this.jobs.get(attempt.job));
    this.noteSkippedShards();
    this.#retryStuckOn(node);
  }

  removeNode(device: string): void {
    const node = this.nodes.get(device);
    if (node === undefined) return;
    this.held.forget(node);
    this.nodes.delete(device);
    this.byPools.remove(node);
    this.shares.removeNode(node);
    this.reservations.dropWhere((_, reserved) => reserved === node);
  }

  /** An admin has changed the machine's pools or trust, or the rules of the pools. */
  assign(node: FleetNode, { membership, trusted }: Pick<FleetNode, 'membership' | 'trusted'>): void {
    this.byPools.remove(node);
    this.shares.removeNode(node);
    node.membership = membership;
    node.trusted = trusted;
    this.byPools.add(node);
    this.shares.addNode(node);
    this.held.recount(node);
    this.retrySetAside();
  }

  /** Returns the devices that already held attempts of the job and are charged for them now. */
  openJob(opened: PlaceableJob): string[] {
    // Leases and queues refer to the known object, and must see a new priority.
    const job = Object.assign(this.jobs.get(opened.job) ?? this.held.ofJob(opened.job)[0]?.jobInfo ?? opened, opened);
    this.jobs.set(job.job, job);
    if (job.demand.policy.servesModel) this.#slotless.add(job.job);
    this.waits.open(job);
    this.mayNeedAttempt(job.job);
    return this.held.opened(job);
  }

  /** Charges the attempts of a paused or ended job that devices still held when they connected. */
  chargeClosed(job: PlaceableJob): void {
    this.held.opened(this.held.ofJob(job.job)[0]?.jobInfo ?? job);
  }

  /** The job gets no new attempts; its running ones keep their resources. */
  closeJob(job: string): void {
    this.outlooks.closed(job);
    const known = this.jobs.get(job);
    if (known === undefined) return;
    this.jobs.delete(job);
    this.#slotless.delete(job);
    this.aside.returnToRounds(job);
    this.ahead.forget(job);
    this.failed.closed(job);
    this.waits.close(job);
    if (this.reservations.dropWhere((reservation) => reservation.job === known)) this.aside.retryStuck();
  }

  /** Adapts the memory that the job reserves to these peaks of its attempts. */
  measured(job: string, addedMiB: readonly number[]): void {
    const demand = this.jobs.get(job)?.demand;
    if (demand?.measured === undefined) return;
    const peaksMiB = [...demand.measured.peaksMiB, ...addedMiB].slice(-Math.max(RECENT_PEAKS, addedMiB.length));
    demand.measured = { peaksMiB, reservedMiB: reservationFor(peaksMiB) };
  }

  /** One of the job's shards may need an attempt. */
  mayNeedAttempt(job: string): void {
    this.aside.returnToRounds(job);
    this.waits.changed(job);
    this.#quotasFreed(job);
  }

  #quotasFreed(job: string): void {
    const jobInfo = this.jobs.get(job);
    if (jobInfo !== undefined) this.quotas.freed(jobInfo);
  }

  /** Notes that past claims, and the one in flight, may have skipped shards for a reason unknown here. */
  noteSkippedShards(): void {
    this.aside.noteSkippedShards();
  }

  /** Puts set-aside jobs and over-quota tenants back into the rounds. */
  retrySetAside(): void {
    this.aside.rescan();
    this.quotas.rescan();
  }

  /** Like `retrySetAside`, and forgets expired outlooks and exclusions, empty queues, and which jobs had shards left over. */
  rescan(): void {
    this.retrySetAside();
    this.outlooks.expire();
    this.reputations.exclusions.expire(this.now());
    this.copies.rescan();
    this.ahead.forget();
    this.held.dropEmptyQueues();
  }

  /** There is capacity, but more jobs fit nowhere than one round examines: the next round continues after them. */
  hasUnexaminedJobs(): boolean {
    return this.#drawn.room > 0 && !this.aside.isThrough;
  }

  /** The attempt of this fence has ended: its slot and reserved resources are free. Returns its job, if known. `at`: wall clock, ms. */
  release(fence: Fence, { outcome, at }: { outcome: AttemptOutcome; at: number } = NO_OUTCOME): PlaceableJob | null {
    const lease = this.held.end(fence);
    if (lease === undefined) return null;
    const { node, job, index } = lease;
    if (outcome === 'accepted') this.failed.done(job, index);
    if (outcome === 'accepted' && !lease.vacated) this.#noteWorkerNode(lease.jobInfo, node);
    if (outcome !== 'accepted' && outcome !== 'none' && this.jobs.has(job)) this.failed.add(job, index, node.device, at);
    if (outcome === 'accepted' && lease.vacated && lease.jobInfo?.demand.hasParallelLimit !== true) this.aside.voted(job);
    else this.mayNeedAttempt(job);
    this.#quotasFreed(job);
    this.#retryStuckOn(node);
    return lease.jobInfo;
  }

  /**
   * Frees the resources of attempts that have voted, so that no machine idles while its votes are recorded, and slots that voted together
   * are refilled together. `release` reports the outcome later.
   */
  vacate(fences: readonly Fence[]): void {
    for (const fence of fences) {
      const lease = this.held.vacate(fence);
      if (lease === undefined) continue;
      this.#noteWorkerNode(lease.jobInfo, lease.node);
      this.aside.vacated();
      this.#retryStuckOn(lease.node);
    }
  }

  /**
   * Notes where the job's worker runs. Only a vote shows that, because the worker of a spare attempt is killed if the slow machine votes
   * first.
   */
  #noteWorkerNode(job: PlaceableJob | null, node: FleetNode): void {
    if (job?.demand.followsWorker === true) this.workers.set(job, new WeakSet([node]));
  }

  /** Whether the last round had at least as many attempts to place as free slots. */
  isCrowded(): boolean {
    return this.#slots?.isCrowded === true;
  }

  /** Devices that could take an attempt of some job, into a slot or into a queue. */
  openDevices(): string[] {
    const open: string[] = [];
    for (const node of this.nodes.values()) if (this.hasSlot(node) || this.#drawn.withoutSlot.has(node)) open.push(node.device);
    return open;
  }

  /** The jobs to examine in order, and their numbers of shards. Empty if nothing can be placed. */
  draws(limit: number, at: number): Draw[] {
    const room = this.freeSlots(limit);
    const spares = this.copies.spares();
    const sparesFor = (job: PlaceableJob): FleetNode[] => this.copies.yieldingTo(job, spares, at);
    const isFull = room <= 0 && !this.ahead.isActive && spares.length === 0 && [...this.#slotless].every((job) => this.aside.has(job));
    this.#drawn = isFull
      ? { room, forSlots: [], forQueues: [], withoutSlot: new Set() }
      : drawsOf(this, this.ahead, { room, limit, at, sparesFor });
    return [...this.#drawn.forSlots, ...this.#drawn.forQueues];
  }

  /** Assigns capacity provisionally: it fills the free slots, recalls spare copies for the shards that are left, and queues those. */
  place(candidates: readonly Candidate[], options: PlaceOptions): Assignment[] {
    const { at, random, limit = Infinity } = options;
    const slots = this.#beginSlotFilling(candidates, options);
    const isComplete = slots.fill(candidates, this.#drawn);
    for (const { job } of candidates) this.ahead.forget(job);
    this.copies.recallSparesFor(slots.left, at);
    if (isComplete && this.ahead.isActive) this.ahead.enqueue(slots.left, slots.assigned, { at, random, limit });
    return slots.assigned.map(({ shardId, node, claim }) => ({ shardId, device: node.device, ...(claim === null && { queued: true }) }));
  }

  /** Like `place`, for the shards that want copies. */
  placeCopies(candidates: readonly Candidate[], wanted: readonly WantedCopy[], options: PlaceOptions): Assignment[] {
    const { at, random } = options;
    const slots = this.#beginSlotFilling(candidates, options);
    const ofShards = new Map(wanted.map((one) => [one.shardId, one]));
    const taken = new Set<FleetNode>();
    for (const candidate of candidates) {
      const job = this.jobs.get(candidate.job);
      const one = ofShards.get(candidate.shardId);
      if (job === undefined || one === undefined) continue;
      const request = this.requestOf(candidate, job, at);
      const node = this.copies.serve(one, request, { at, random, taken });
      if (node !== undefined) slots.assign(request, node);
    }
    return slots.assigned.map(({ shardId, node }) => ({ shardId, device: node.device }));
  }

  /** Records the shards and quotas that a probe of these waits has found. */
  probed(waits: readonly Wait[], candidates: readonly Candidate[], { at, rooms }: Pick<PlaceOptions, 'at' | 'rooms'>): void {
    const byJob = Map.groupBy(candidates, ({ job }) => job);
    this.#readQuotas(candidates, rooms);
    for (const wait of waits.filter(({ job }) => this.jobs.has(job.job))) {
      // No message says that another coordinator has freed a quota or raised a limit, so these probes stay frequent.
      if (this.quotas.isOverQuota(wait.job)) wait.probes = 0;
      const startingClasses = this.startingClasses(wait.job, at);
      this.waits.probed(wait, byJob.get(wait.job.job)?.map((candidate) => this.requestOf(candidate, wait.job, at, startingClasses)) ?? []);
    }
  }

  /** The last round placed one new shard, which now has this id. */
  identify(shardId: number): void {
    for (const assigned of this.provisional.splice(0)) this.provisional.push({ ...assigned, shardId });
  }

  /** Turns the last round's assignments into the given leases, and releases the resources of the rest. */
  settle(leases: readonly Lease[], drawn: readonly Draw[] = [], candidates: readonly Candidate[] = []): void {
    const made = new Map(leases.map((lease) => [`${lease.shardId} ${lease.device}`, lease]));
    for (const assigned of this.provisional.splice(0)) {
      const { shardId, node } = assigned;
      const lease = made.get(`${shardId} ${node.device}`);
      if (lease === undefined || this.nodes.get(node.device) !== node) this.held.unassign(assigned);
      else this.held.confirm(lease, assigned);
    }
    this.aside.settle(leases, drawn, candidates, this.#slots?.unplaced ?? new Set());
    const byJob = Map.groupBy(leases, ({ job }) => job);
    for (const job of drawn.flatMap(({ jobs }) => jobs)) {
      const isExhausted = this.aside.isExhausted(job);
      if (isExhausted) this.ahead.forget(job);
      if (byJob.has(job)) this.waits.leased(job, isExhausted);
      else if (isExhausted) this.waits.markStale(job);
    }
    // A job that found no slot may outrank the worker that has just got one, or may use the machine that is no longer reserved.
    if (this.reservations.settle(byJob) || [...byJob.keys()].some((job) => this.jobs.get(job)?.demand.takesCalls)) this.aside.retryStuck();
  }

  /** For each connected device, why it cannot take an attempt of this job (or shard) now; null if it can. */
  blocks(job: PlaceableJob, at: number, asked: ShardBars = NO_BARS): (DeviceReason | null)[] {
    const alike = asked.alike ?? this.startingClasses(job, at);
    const bars = alike === undefined ? asked : { ...asked, alike };
    return [...this.nodes.values()].map(
      (node) =>
        this.reputations.block(node, job, at) ??
        shardBlock(node, bars) ??
        this.reservations.block(node, job) ??
        roomBlock(node, job.demand) ??
        this.outlooks.block(node, job, at),
    );
  }

  #beginSlotFilling(candidates: readonly Candidate[], options: PlaceOptions): SlotFilling {
    for (const assigned of this.provisional) this.held.unassign(assigned);
    this.#readQuotas(candidates, options.rooms);
    this.#slots = new SlotFilling(this, options);
    return this.#slots;
  }

  #readQuotas(candidates: readonly Candidate[], rooms: PlaceOptions['rooms']): void {
    for (const job of new Set(candidates.flatMap((candidate) => this.jobs.get(candidate.job) ?? []))) this.quotas.setLevels(job, rooms);
  }

  /** Jobs that fitted nowhere may fit on this node now, or into their queue there. */
  #retryStuckOn(node: FleetNode): void {
    this.aside.retryStuckWhere((id) => {
      const job = this.jobs.get(id);
      const queue = this.held.queues.get(id)?.get(node.device);
      if (job === undefined || (queue?.room(queue.slots) ?? 0) > 0) return true;
      return roomBlock(node, job.demand) === null && !this.reservations.keeps(node, job);
    });
  }
}

const NO_OUTCOME = { outcome: 'none', at: 0 } as const;
const NO_BARS: ShardBars = { devices: new Set(), sites: new Set() };

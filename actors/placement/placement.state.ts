import type { DeviceReason } from '#contract/jobs/why-pending.ts';
import type { Fence } from '#contract/primitives.ts';
import { cacheKeyOf } from '#runtime/environments/cache-key.ts';
import type { Assignment, Candidate, Draw, Lease } from '#store/claims.ts';
import type { RemainingQuota } from '#store/rules/quota.ts';

import { anyMachine, bestMachine } from './choose-machine.ts';
import { drawsOf } from './draws.ts';
import { addCapacity, least } from './fair-share.ts';
import { charge, refund, type FleetNode } from './fleet-node.ts';
import { Fleet } from './fleet.ts';
import { hasRoomAlone, memoryOffers, roomBlock, shardBlock, type ShardBars } from './hard-filters.ts';
import { type Attempt, memoryOn, type Provisional } from './held-room.ts';
import { byUrgency, type OpenJob } from './job-order.ts';
import { LeaseAhead } from './lease-ahead.ts';
import type { AttemptOutcome } from './placement.protocol.ts';
import type { Preferences } from './score.ts';
import { addAttempt, barsOf, fillingOf, type ShardRequest } from './shard-request.ts';
import { SpareCopies, type Wanted } from './spare-copies.ts';

/**
 * The transitions of placement.
 *
 * A round has three steps. `draws` decides, by fair share, how many shards of which jobs to examine. The store locks those and calls
 * `place`, which assigns one attempt at a time: to the tenant with the smallest dominant share, to its most urgent job, on the unblocked
 * machine with the best score. Shards that find no slot may be queued (lease-ahead.ts). The assignments are provisional until `settle`
 * reports which became leases. If the transaction is rolled back, `place` may be called again and starts over.
 *
 * A job with nothing to place is left out of the rounds for a while (set-aside.ts).
 */
export class PlacementState extends Fleet {
  readonly ahead = new LeaseAhead(this);
  readonly copies = new SpareCopies(this);
  readonly #provisional: Provisional[] = [];
  /** Jobs that the last placement found no capacity for. */
  readonly #unplaced = new Set<string>();
  /** For jobs with persistent workers: the machines that got an attempt, or with `followsWorker` the one that voted last. */
  readonly #workers = new WeakMap<OpenJob, WeakSet<FleetNode>>();
  #coresPerGpu = 8;
  /** While demand exceeds capacity: the machines that are being filled, by `fillingOf`. */
  #filling: Map<string, FleetNode> | null = null;
  /** The free capacity when the draws were made. There may be more at placement time, but work was requested only for this much. */
  #drawnFor = Number.POSITIVE_INFINITY;
  #queueing: ReadonlySet<FleetNode> = new Set();

  /** Starts a device session. The attempts of an earlier session are dropped; `held` are those that this one still has. */
  addNode(node: FleetNode, held: readonly Attempt[] = []): void {
    this.removeNode(node.device);
    // Negative if `held` includes unrecorded votes; each frees its slot when the agent sends it again.
    node.freeSlots = node.slots - held.length;
    this.nodes.set(node.device, node);
    this.byPools.add(node);
    addCapacity(this.total, node, 1);
    for (const attempt of held) this.held.add(attempt, node, this.jobs.get(attempt.job));
    this.noteSkippedShards();
    this.#retryStuckOn(node);
  }

  removeNode(device: string): void {
    const node = this.nodes.get(device);
    if (node === undefined) return;
    this.held.forgetDevice(device);
    this.nodes.delete(device);
    this.byPools.remove(node);
    addCapacity(this.total, node, -1);
  }

  /** An admin has changed the machine's pools or trust, or the rules of the pools. */
  assign(node: FleetNode, { membership, trusted }: Pick<FleetNode, 'membership' | 'trusted'>): void {
    this.byPools.remove(node);
    node.membership = membership;
    node.trusted = trusted;
    this.byPools.add(node);
    this.retrySetAside();
  }

  /** Returns the devices that already held attempts of the job and are charged for them now. */
  openJob(opened: OpenJob): string[] {
    // Leases and queues refer to the known object, and must see a new priority.
    const job = Object.assign(this.jobs.get(opened.job) ?? opened, opened);
    this.jobs.set(job.job, job);
    this.wanting(job.job);
    return this.held.opened(job);
  }

  /** The job gets no new attempts; its running ones keep their resources. */
  closeJob(job: string): void {
    this.outlooks.closed(job);
    const known = this.jobs.get(job);
    if (known === undefined) return;
    this.jobs.delete(job);
    this.aside.takeUp(job);
    this.ahead.forget(job);
    this.failed.closed(job);
    this.reservation.drop(job);
  }

  /** One of the job's shards may need an attempt. */
  wanting(job: string): void {
    this.aside.takeUp(job);
    this.#tenantFreed(job);
  }

  #tenantFreed(job: string): void {
    const tenant = this.jobs.get(job)?.tenant;
    if (tenant !== undefined) this.quotas.freed(tenant);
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

  /** Like `retrySetAside`, and forgets what the queues know of other jobs. */
  rescan(): void {
    this.retrySetAside();
    this.outlooks.expire();
    this.reputations.exclusions.expire(this.now());
    this.copies.rescan();
    this.ahead.forget();
    this.held.dropEmptyQueues();
  }

  /** There is capacity, but more jobs fit nowhere than one round examines: the next round continues after them. */
  hasMoreToSee(): boolean {
    return this.#drawnFor > 0 && !this.aside.isThrough;
  }

  /** The attempt of this fence has ended: its slot and reserved resources are free. Returns its job, if known. `at`: wall clock, ms. */
  release(fence: Fence, { outcome, at }: { outcome: AttemptOutcome; at: number } = YIELDED_NOTHING): OpenJob | null {
    const held = this.held.end(fence);
    if (held === undefined) return null;
    const { node, job, index } = held;
    if (outcome === 'accepted') this.failed.done(job, index);
    if (outcome === 'accepted' && !held.vacated) this.#voted(held.open, node);
    if (outcome !== 'accepted' && outcome !== 'none' && this.jobs.has(job)) this.failed.add(job, index, node.device, at);
    if (outcome === 'accepted' && held.vacated && held.open?.demand.hasParallelLimit !== true) this.aside.voted(job);
    else this.aside.takeUp(job);
    this.#tenantFreed(job);
    this.#retryStuckOn(node);
    return held.open;
  }

  /**
   * Frees the resources of attempts that have voted, so that no machine idles while its votes are recorded, and slots that voted together
   * are refilled together. `release` reports the outcome later.
   */
  vacate(fences: readonly Fence[]): void {
    for (const fence of fences) {
      const held = this.held.vacate(fence);
      if (held === undefined) continue;
      this.#voted(held.open, held.node);
      this.aside.seesAll = false;
      this.#retryStuckOn(held.node);
    }
  }

  /** A lease is no sign of a worker: that of a spare attempt is killed when a slow machine votes after all. */
  #voted(job: OpenJob | null, node: FleetNode): void {
    if (job?.demand.followsWorker === true) this.#workers.set(job, new WeakSet([node]));
  }

  /** Demand reached capacity in the last placement: work waits for slots, not slots for work. */
  isCrowded(): boolean {
    return this.#filling !== null;
  }

  /** Devices that could take an attempt of some job, into a slot or into a queue. */
  openDevices(): string[] {
    const open: string[] = [];
    for (const node of this.nodes.values()) if (this.hasSlot(node) || this.#queueing.has(node)) open.push(node.device);
    return open;
  }

  /** The jobs to examine in order, and their numbers of shards. Empty if nothing can be placed. */
  draws(limit: number, at: number): Draw[] {
    const isOf = (job: OpenJob, node: FleetNode): boolean =>
      this.nodes.get(node.device) === node && this.quotas.isWorthAsking(job) && this.reputations.block(node, job, at) === null;
    this.reservation.review(at, isOf);
    const room = this.freeSlots(limit);
    this.#drawnFor = room;
    const spares = this.copies.spares();
    if (room <= 0 && !this.ahead.isActive && spares.length === 0) return [];
    const sparesFor = (job: OpenJob): FleetNode[] => this.copies.displacedBy(job, spares, at);
    const { draws, queueing } = drawsOf(this, this.ahead, { room, limit, at, sparesFor });
    this.#queueing = queueing;
    return draws;
  }

  /**
   * Assigns capacity provisionally. Candidates of one tenant are taken in order. The first attempt of a shard goes to the machine with the
   * best score, with ties broken by the latest heartbeat; every further attempt goes to a random eligible machine, so that no device can
   * choose whom it votes with. While demand exceeds capacity, a chosen machine is filled before the next one. A shard that needs a further
   * vote is exempt: its machine is drawn for it alone.
   */
  place(candidates: readonly Candidate[], { at, random, limit = Number.POSITIVE_INFINITY, rooms }: PlaceOptions): Assignment[] {
    for (const assigned of this.#provisional.splice(0)) this.#unassign(assigned);
    this.#unplaced.clear();
    const mayRun = new Map<string, FleetNode[]>();
    const beginnings = new Map<string, ShardBars['alike']>();
    const queues = new Map<string, { next: number; readonly list: { candidate: Candidate; job: OpenJob }[] }>();
    for (const candidate of candidates) {
      const job = this.jobs.get(candidate.job);
      if (job === undefined) continue;
      const queue = queues.get(job.tenant) ?? { next: 0, list: [] };
      queue.list.push({ candidate, job });
      queues.set(job.tenant, queue);
    }
    const { asked: large } = this.reservation;
    // Some jobs were drawn separately from their tenant's other jobs, so restore the order.
    if (large !== null || this.#queueing.size > 0)
      for (const { list } of queues.values()) list.sort((a, b) => (a.job === b.job ? 0 : byUrgency(a.job, b.job)));
    for (const tenant of queues.keys()) this.quotas.setRoom(tenant, rooms?.get(tenant));
    const asked = candidates.reduce((sum, { wanted }) => sum + wanted, 0);
    this.#filling = asked >= this.freeSlots(Math.min(limit, this.#drawnFor)) ? new Map() : null;
    const tenants = [...queues].map(([tenant, queue]) => ({ tenant, usage: this.tenants.usageOf(tenant), queue }));
    tenants.sort((a, b) => this.tenants.servedAt(a.tenant) - this.tenants.servedAt(b.tenant));
    const assigned = this.#provisional;
    const left: ShardRequest[] = [];
    const spares = this.copies.spares();
    while (tenants.length > 0 && assigned.length < limit) {
      const turn = least(tenants, (t) => this.shareOf(t.tenant, t.usage));
      const entry = turn.queue.list[turn.queue.next++];
      if (entry === undefined) {
        tenants.splice(tenants.indexOf(turn), 1);
        continue;
      }
      const { candidate, job } = entry;
      if (candidate.memoryMiB !== undefined && this.#reserveFor(candidate, job, { at, random })) mayRun.clear();
      let nodes = mayRun.get(job.job);
      if (nodes === undefined) {
        nodes = this.withRoom(job, at);
        mayRun.set(job.job, nodes);
        beginnings.set(job.job, this.#beginning(job, at));
      }
      const requestOf = (): ShardRequest => this.#requestOf(candidate, job, at, beginnings.get(job.job));
      if (nodes.length === 0) {
        this.#unplaced.add(job.job);
        if (this.ahead.isActive || spares.length > 0) left.push(requestOf());
        if (job !== large || assigned.length > 0 || this.quotas.isOverQuota(job)) continue;
        const { bars } = requestOf();
        const able = this.able(job, at).filter((node) => shardBlock(node, bars) === null);
        this.reservation.begin(job, able, at, random);
        mayRun.clear();
        continue;
      }
      const request = this.#orUnmet(requestOf(), at);
      if (this.#wouldCut(request, limit - assigned.length)) break;
      this.#placeShard(request, nodes, { at, random });
      if (request.placed < candidate.wanted) left.push(request);
      if (request.placed > 0) continue;
      this.#unplaced.add(job.job);
      // Capacity only shrinks from here on: if a shard without barred devices found none, the other shards of its job find none either.
      if (request.bars.devices.size === 0 && request.bars.large === undefined && job.demand.classBy === null) mayRun.set(job.job, []);
    }
    for (const job of beginnings.keys()) this.ahead.forget(job);
    if (spares.length > 0) this.copies.giveWay(left, spares, at);
    // If the round was cut short, there are still free slots, and the next one starts at once.
    if (tenants.length === 0 && this.ahead.isActive) this.ahead.enqueue(left, assigned, { at, random, limit });
    return assigned.map(({ shardId, node, claim }) => ({ shardId, device: node.device, ...(claim === null && { queued: true }) }));
  }

  /** Like `place`, for the shards that want copies. */
  placeCopies(candidates: readonly Candidate[], wanted: readonly Wanted[], { at, random, rooms }: PlaceOptions): Assignment[] {
    for (const assigned of this.#provisional.splice(0)) this.#unassign(assigned);
    for (const [tenant, room] of rooms ?? []) this.quotas.setRoom(tenant, room);
    const [ofShards, taken] = [new Map(wanted.map((one) => [one.shardId, one])), new Set<FleetNode>()];
    for (const candidate of candidates) {
      const [job, one] = [this.jobs.get(candidate.job), ofShards.get(candidate.shardId)];
      if (job === undefined || one === undefined) continue;
      const request = this.#requestOf(candidate, job, at, undefined);
      const node = this.copies.serve(one, request, { at, random, taken });
      if (node !== undefined) this.#assign(request, node);
    }
    return this.#provisional.map(({ shardId, node }) => ({ shardId, device: node.device }));
  }

  /** The last placement was of one new shard, which now has this id. */
  identify(shardId: number): void {
    for (const assigned of this.#provisional.splice(0)) this.#provisional.push({ ...assigned, shardId });
  }

  /** Turns the last placement's assignments into the given leases, and releases the resources of the rest. */
  settle(leases: readonly Lease[], drawn: readonly Draw[] = [], candidates: readonly Candidate[] = []): void {
    const made = new Map(leases.map((lease) => [`${lease.shardId} ${lease.device}`, lease]));
    for (const assigned of this.#provisional.splice(0)) {
      const { shardId, node, job, claim, memory, unmetMiB } = assigned;
      const lease = made.get(`${shardId} ${node.device}`);
      if (lease === undefined || this.nodes.get(node.device) !== node) this.#unassign(assigned);
      else if (claim === null) this.held.enqueue(lease, assigned);
      else this.held.add({ ...lease, memory, unmetMiB }, node, job, claim);
    }
    this.aside.settle(leases, drawn, candidates, this.#unplaced);
    // A job that found no slot may outrank the worker that has just got one.
    if (leases.some(({ job }) => this.jobs.get(job)?.demand.takesCalls)) this.aside.retryStuck();
    for (const job of drawn.flatMap(({ jobs }) => jobs)) if (this.aside.isExhausted(job)) this.ahead.forget(job);
    this.reservation.settle(leases, (job) => this.aside.isExhausted(job));
  }

  /** The site of a device, even one that is not connected here; null if unknown. */
  siteOf(device: string): string | null {
    return this.nodes.get(device)?.site ?? this.record.siteOf(device);
  }

  /** For each connected device, why it cannot take an attempt of this job (or shard) now; null if it can. */
  blocks(job: OpenJob, at: number, asked: ShardBars = NO_BARS): (DeviceReason | null)[] {
    const alike = asked.alike ?? this.#beginning(job, at);
    const bars = alike === undefined ? asked : { ...asked, alike };
    return [...this.nodes.values()].map(
      (node) =>
        this.reputations.block(node, job, at) ??
        shardBlock(node, bars) ??
        this.reservation.block(node, job) ??
        roomBlock(node, job.demand) ??
        this.outlooks.block(node, job, at),
    );
  }

  #requestOf(candidate: Candidate, job: OpenJob, at: number, beginning: ShardBars['alike']): ShardRequest {
    const owners = this.record.ownerBar(job.demand, candidate.barred);
    let large = this.failed.large(job.job, candidate.index);
    if (candidate.memoryMiB !== undefined && job.demand.measured !== undefined) {
      large = { ...(large ?? job.demand), memoryMiB: candidate.memoryMiB, measured: undefined, hasOwnLimit: true };
      this.failed.addLarge(job.job, candidate.index, large);
    }
    const bars = { owners, large, ...barsOf(candidate, job, (device) => this.siteOf(device), beginning) };
    for (const device of this.reputations.exclusions.barred(job.job, candidate.index, this.nodes)) bars.devices.add(device);
    const failed = this.failed.bar(job.job, candidate.index, at, (than) => this.#othersMayRun(job, bars, than, at));
    for (const device of failed) bars.devices.add(device);
    return { candidate, job, placed: 0, bars };
  }

  /** Reserves a machine for a shard with its own limit that is next in line and fits nowhere, or smaller shards would starve it. */
  #reserveFor(candidate: Candidate, job: OpenJob, { at, random }: PlaceOptions): boolean {
    if (this.reservation.isHeld || this.#provisional.length > 0 || this.quotas.isOverQuota(job)) return false;
    const { large: demand = job.demand, ...bars } = this.#requestOf(candidate, job, at, undefined).bars;
    const able = this.able(job, at).filter((node) => shardBlock(node, bars) === null);
    if (able.every((node) => roomBlock(node, demand) !== null))
      this.reservation.begin({ ...job, demand }, able, at, random, candidate.index);
    return this.reservation.isHeld;
  }

  /** A shard whose limit no machine here may give is leased to any machine now and then, so that its job can decide (memory-growth.ts). */
  #orUnmet(request: ShardRequest, at: number): ShardRequest {
    const [{ job, bars }, { index, barred, memoryMiB = 0 }] = [request, request.candidate];
    if (memoryMiB <= job.demand.memoryMiB || !this.failed.isCheckDue(job.job, index, at)) return request;
    const nodes = [...this.nodes.values()].filter(({ device }) => !barred.includes(device));
    if (memoryOffers(nodes, job.demand).some((offer) => offer >= memoryMiB)) return request;
    return { ...request, unmetMiB: memoryMiB, bars: { ...bars, large: undefined } };
  }

  #othersMayRun(job: OpenJob, bars: ShardBars, than: ReadonlySet<string>, at: number): boolean {
    for (const node of this.nodes.values()) {
      if (than.has(node.device) || shardBlock(node, bars) !== null || !hasRoomAlone(node, job.demand)) continue;
      if (this.reputations.block(node, job, at) === null) return true;
    }
    return false;
  }

  /** The classes in which a new shard may start, if the job's shards must stay in one class. */
  #beginning(job: OpenJob, at: number): ShardBars['alike'] {
    if (job.demand.classBy === null) return undefined;
    return this.record.beginning(job.demand, this.able(job, at), this.nodes);
  }

  #placeShard(request: ShardRequest, nodes: readonly FleetNode[], { at, random }: PlaceOptions): void {
    const { candidate, job, bars } = request;
    const { demand } = job;
    const environments = new Map(demand.environments.map(({ platform, id }) => [platform as string, cacheKeyOf(job.tenant, id)]));
    const speedOf = this.outlooks.speedScores(job, candidate.index, at);
    const preferencesOf = (node: FleetNode): Preferences => ({
      credibility: this.reputations.credibility(node, demand),
      coresPerGpu: this.#coresPerGpu,
      environment: environments.get(node.platform),
      hasWorker: this.#workers.get(job)?.has(node) === true,
      speed: speedOf(node),
    });
    const isNew = candidate.barred.length === 0 && candidate.again !== true;
    for (let n = 0; n < candidate.wanted; n++) {
      if (this.quotas.isOverQuota(job)) return;
      const place = this.#filling === null ? null : fillingOf(candidate, n);
      const chosen = (): FleetNode | undefined =>
        isNew && n === 0 ? bestMachine(nodes, demand, bars, preferencesOf) : anyMachine(nodes, demand, bars, random);
      const node = this.#next(job, place, bars) ?? chosen();
      if (node === undefined) return;
      if (place !== null) this.#filling?.set(place, node);
      this.#assign(request, node);
    }
  }

  #assign(request: ShardRequest, node: FleetNode): void {
    const { candidate, job, bars, unmetMiB } = request;
    const { demand } = job;
    addAttempt(request, node);
    if (demand.hasWorker === true && demand.followsWorker !== true)
      this.#workers.set(job, (this.#workers.get(job) ?? new WeakSet()).add(node));
    const claim = charge(node, bars.large ?? demand);
    node.freeSlots -= 1;
    this.tenants.add(job, 1, claim);
    this.quotas.take(job);
    if (demand.gpus > 0) this.#coresPerGpu += (demand.cores / demand.gpus - this.#coresPerGpu) * 0.01;
    this.#provisional.push({ shardId: candidate.shardId, node, job, claim, memory: memoryOn(node, bars.large ?? demand), unmetMiB });
  }

  /**
   * The machine that received the last such attempt, while it has capacity and demand exceeds capacity. Every slot is then filled
   * eventually, and the attempts that a machine gets together are sent, signed and recorded together.
   */
  #next(job: OpenJob, place: string | null, bars: ShardBars): FleetNode | undefined {
    const node = place === null ? undefined : this.#filling?.get(place);
    return node === undefined || roomBlock(node, job.demand) !== null || shardBlock(node, bars) !== null ? undefined : node;
  }

  /** Whether the previous machine is full and the rest of this round would not fill another. The next round starts at once, and does. */
  #wouldCut({ candidate, job, bars }: ShardRequest, left: number): boolean {
    const place = this.#filling === null ? null : fillingOf(candidate, 0);
    const last = place === null ? undefined : this.#filling?.get(place);
    return last !== undefined && left < candidate.wanted * last.slots && this.#next(job, place, bars) === undefined;
  }

  /** Jobs that fitted nowhere may fit on this node now, or into their queue there. */
  #retryStuckOn(node: FleetNode): void {
    this.aside.retryStuckWhere((id) => {
      const job = this.jobs.get(id);
      const queue = this.held.queues.get(id)?.get(node.device);
      if (job === undefined || (queue?.room(queue.slots) ?? 0) > 0) return true;
      return roomBlock(node, job.demand) === null && !this.reservation.keeps(node, job);
    });
  }

  #unassign({ node, job, claim }: Provisional): void {
    this.quotas.ended(job);
    if (claim === null) return;
    refund(node, claim);
    node.freeSlots += 1;
    this.tenants.add(job, -1, claim);
  }
}

const YIELDED_NOTHING = { outcome: 'none', at: 0 } as const;
const NO_BARS: ShardBars = { devices: new Set(), sites: new Set() };

export interface PlaceOptions {
  readonly at: number;
  readonly random: () => number;
  /** No further shard is placed after this many attempts. */
  readonly limit?: number;
  /** The remaining quota of each tenant that has one. */
  readonly rooms?: ReadonlyMap<string, RemainingQuota>;
}

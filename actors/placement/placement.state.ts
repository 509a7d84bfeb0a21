import type { DeviceReason } from '#contract/jobs/why-pending.ts';
import type { Fence } from '#contract/primitives.ts';
import { cacheKeyOf } from '#runtime/environments/cache-key.ts';
import type { Assignment, Candidate, Draw, Lease } from '#store/claims.ts';
import type { RemainingQuota } from '#store/quota.ts';

import { AppReputations } from './app-reputations.ts';
import { anyMachine, bestMachine } from './choose-machine.ts';
import { DeviceRecord } from './device-record.ts';
import { FailedShards } from './failed-shards.ts';
import { addCapacity, divide, least, noUsage, type Usage } from './fair-share.ts';
import { charge, refund, type Claim, type FleetNode } from './fleet-node.ts';
import { hasRoomAlone, roomBlock, shardBlock, type ShardBars } from './hard-filters.ts';
import { HeldRoom, type Attempt, type Provisional } from './held-room.ts';
import { byUrgency, type OpenJob } from './job-order.ts';
import type { AttemptOutcome } from './placement.protocol.ts';
import { couldServe, Reservation } from './reservation.ts';
import type { Preferences } from './score.ts';
import { SetAside } from './set-aside.ts';
import { barsOf, fillingOf, type ShardRequest } from './shard-request.ts';
import { TenantShares } from './tenant-shares.ts';

/**
 * The state of placement: the nodes with their ledgers, the open jobs, the leases, and each tenant's usage. It is not persisted; sessions
 * and jobs report again after a restart.
 *
 * A round has three steps. `draws` decides, by fair share, how many shards of which jobs to examine. The store locks those and calls
 * `place`, which assigns one attempt at a time: to the tenant with the smallest dominant share, to its most urgent job, on the unblocked
 * machine with the best score. The assignments are provisional until `settle` reports which became leases. If the transaction is rolled
 * back, `place` may be called again and starts over.
 *
 * A job with nothing to place is left out of the rounds for a while (set-aside.ts).
 */
export class PlacementState {
  readonly nodes = new Map<string, FleetNode>();
  readonly jobs = new Map<string, OpenJob>();
  readonly reputations = new AppReputations();
  readonly record = new DeviceRecord();
  readonly tenants = new TenantShares();
  readonly failed = new FailedShards();
  readonly #held = new HeldRoom(this.tenants);
  readonly #aside = new SetAside();
  readonly #reservation = new Reservation();
  readonly #total: Usage = noUsage();
  #provisional: Provisional[] = [];
  /** The node on which the job last found capacity. */
  readonly #lastWithCapacity = new Map<string, FleetNode>();
  /** Jobs that the last placement found no capacity for. */
  readonly #unplaced = new Set<string>();
  #coresPerGpu = 8;
  /** While demand exceeds capacity: the machines that are being filled, by `fillingOf`. */
  #filling: Map<string, FleetNode> | null = null;
  /** The free capacity when the draws were made. There may be more at placement time, but work was requested only for this much. */
  #drawnFor = Number.POSITIVE_INFINITY;

  /** Starts a device session. The attempts of an earlier session are dropped; `held` are those that this one still has. */
  addNode(node: FleetNode, held: readonly Attempt[] = []): void {
    this.removeNode(node.device);
    // Negative if `held` includes unrecorded votes; each frees its slot when the agent sends it again.
    node.freeSlots = node.slots - held.length;
    this.nodes.set(node.device, node);
    addCapacity(this.#total, node, 1);
    for (const attempt of held) this.#held.add(attempt, node, this.jobs.get(attempt.job));
    this.doubt();
    this.#unstick(node);
  }

  removeNode(device: string): void {
    const node = this.nodes.get(device);
    if (node === undefined) return;
    this.#held.forgetDevice(device);
    this.nodes.delete(device);
    addCapacity(this.#total, node, -1);
  }

  /** Returns the devices that already held attempts of the job and are charged for them now. */
  openJob(job: OpenJob): string[] {
    this.jobs.set(job.job, job);
    this.wanting(job.job);
    return this.#held.opened(job);
  }

  /** The job gets no new attempts; its running ones keep their resources. */
  closeJob(job: string): void {
    const known = this.jobs.get(job);
    if (known === undefined) return;
    this.jobs.delete(job);
    this.#aside.takeUp(job);
    this.#lastWithCapacity.delete(job);
    this.failed.closed(job);
    this.#reservation.drop(job);
  }

  /** One of the job's shards may need an attempt. */
  wanting(job: string): void {
    this.#aside.takeUp(job);
    this.#tenantFreed(job);
  }

  #tenantFreed(job: string): void {
    const tenant = this.jobs.get(job)?.tenant;
    if (tenant !== undefined) this.tenants.freed(tenant);
  }

  /** Jobs that fitted nowhere may fit now. */
  unstick(): void {
    this.#aside.unstick();
  }

  /** Notes that past claims, and the one in flight, may have skipped shards for a reason unknown here. */
  doubt(): void {
    this.#aside.doubt();
  }

  /** Puts set-aside jobs and over-quota tenants back into the rounds. */
  sweep(): void {
    this.#aside.sweep();
    this.tenants.sweep();
  }

  /** There is capacity, but more jobs fit nowhere than one round examines: the next round continues after them. */
  hasMoreToSee(): boolean {
    return this.#drawnFor > 0 && !this.#aside.isThrough;
  }

  /** The attempt of this fence has ended: its slot and reserved resources are free. Returns its job, if known. `at`: wall clock, ms. */
  release(fence: Fence, { outcome, at }: { outcome: AttemptOutcome; at: number } = YIELDED_NOTHING): OpenJob | null {
    const held = this.#held.end(fence);
    if (held === undefined) return null;
    const { node, job, index } = held;
    if (outcome === 'accepted') this.failed.done(job, index);
    if (outcome !== 'accepted' && outcome !== 'none' && this.jobs.has(job)) this.failed.add(job, index, node.device, at);
    if (outcome === 'accepted' && held.vacated && held.open?.demand.hasParallelLimit !== true) this.#aside.voted(job);
    else this.#aside.takeUp(job);
    this.#tenantFreed(job);
    this.#unstick(node);
    return held.open;
  }

  /**
   * Frees the resources of attempts that have voted, so that no machine idles while its votes are recorded, and slots that voted together
   * are refilled together. `release` reports the outcome later.
   */
  vacate(fences: readonly Fence[]): void {
    for (const fence of fences) {
      const held = this.#held.vacate(fence);
      if (held === undefined) continue;
      this.#aside.seesAll = false;
      this.#unstick(held.node);
    }
  }

  /** Demand reached capacity in the last placement: work waits for slots, not slots for work. */
  isCrowded(): boolean {
    return this.#filling !== null;
  }

  /** The slots that may be filled now, counted up to `limit`. As backpressure, each unrecorded vote beyond MAX_VACATED blocks one slot. */
  freeSlots(limit = Number.POSITIVE_INFINITY): number {
    let free = -Math.max(0, this.#held.vacated - MAX_VACATED);
    for (const node of this.nodes.values()) {
      if (this.#isOpen(node)) free += Math.max(0, node.freeSlots);
      if (free >= limit) return limit;
    }
    return Math.max(0, free);
  }

  /** Devices that could take an attempt of some job. */
  openDevices(): string[] {
    const open: string[] = [];
    for (const node of this.nodes.values()) if (this.#hasSlot(node)) open.push(node.device);
    return open;
  }

  /** Per tenant, the jobs to examine in order, and their total number of shards. Empty if nothing can be placed. */
  draws(limit: number, at: number): Draw[] {
    const isOf = (job: OpenJob, node: FleetNode): boolean =>
      this.nodes.get(node.device) === node && this.tenants.isWorthAsking(job) && this.reputations.block(node, job, at) === null;
    this.#reservation.review(at, isOf);
    const room = this.freeSlots(limit);
    this.#drawnFor = room;
    if (room <= 0) return [];
    const queues = new Map<string, OpenJob[]>();
    for (const job of this.jobs.values()) {
      if (this.#aside.has(job.job) || !this.tenants.isWorthAsking(job)) continue;
      const queue = queues.get(job.tenant) ?? [];
      queue.push(job);
      queues.set(job.tenant, queue);
    }
    const misses = Math.max(1, Math.floor(MISSES_PER_DRAW / queues.size));
    let isThrough = true;
    const waited: OpenJob[] = [];
    const tenants = [...queues].flatMap(([tenant, queue]) => {
      const jobs: OpenJob[] = [];
      let missed = 0;
      for (const job of queue.sort(byUrgency)) {
        if (jobs.length === JOBS_PER_DRAW || missed === misses) break;
        if (this.#anyRoom(job, at)) {
          jobs.push(job);
          this.#reservation.foundRoom(job);
        } else {
          missed += 1;
          this.#aside.stick(job.job);
          if (this.#reservation.foundNone(job, at, () => this.#able(job, at).some((n) => couldServe(n, job.demand)))) waited.push(job);
        }
      }
      const [first] = jobs;
      if (first === undefined) {
        if (missed < queue.length) isThrough = false;
        return [];
      }
      return [{ tenant, jobs, demand: first.demand, usage: { ...this.tenants.usageOf(tenant) }, limit: 0 }];
    });
    this.#aside.isThrough = isThrough;
    this.#aside.seesAll = tenants.length > 0 && this.#held.vacated === 0 && [...this.nodes.values()].every((node) => this.#hasSlot(node));
    divide(room, tenants, (t) => this.tenants.shareOf(t.tenant, t.usage, this.#total));
    const asked =
      waited.length === 0 ? null : least(waited, (job) => this.tenants.shareOf(job.tenant, this.tenants.usageOf(job.tenant), this.#total));
    this.#reservation.ask(asked);
    // Draw more than the tenant's share: some shards may not fit, and must not leave capacity unused.
    const spare = SPARE + Math.min(this.failed.size, limit);
    const draws = tenants.map(({ jobs, limit: n }) => ({ jobs: jobs.map((j) => j.job), limit: n + spare }));
    return asked === null ? draws : [{ jobs: [asked.job], limit: 1 }, ...draws];
  }

  /**
   * Assigns capacity provisionally. Candidates of one tenant are taken in order. The first attempt of a shard goes to the machine with the
   * best score, with ties broken by the latest heartbeat; every further attempt goes to a random eligible machine, so that no device can
   * choose whom it votes with. While demand exceeds capacity, a chosen machine is filled before the next one. A shard that needs a further
   * vote is exempt: its machine is drawn for it alone.
   */
  place(candidates: readonly Candidate[], { at, random, limit = Number.POSITIVE_INFINITY, rooms }: PlaceOptions): Assignment[] {
    this.#undo();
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
    const { asked: large } = this.#reservation;
    // That job was drawn separately from its tenant's other jobs, so restore the order.
    if (large !== null) queues.get(large.tenant)?.list.sort((a, b) => byUrgency(a.job, b.job));
    for (const tenant of queues.keys()) this.tenants.setRoom(tenant, rooms?.get(tenant));
    const asked = candidates.reduce((sum, { wanted }) => sum + wanted, 0);
    this.#filling = asked >= Math.min(limit, this.#drawnFor, this.freeSlots()) ? new Map() : null;
    const tenants = [...queues].map(([tenant, queue]) => ({ tenant, usage: this.tenants.usageOf(tenant), queue }));
    const assignments: Assignment[] = [];
    while (tenants.length > 0 && assignments.length < limit) {
      const turn = least(tenants, (t) => this.tenants.shareOf(t.tenant, t.usage, this.#total));
      const entry = turn.queue.list[turn.queue.next++];
      if (entry === undefined) {
        tenants.splice(tenants.indexOf(turn), 1);
        continue;
      }
      const { candidate, job } = entry;
      let nodes = mayRun.get(job.job);
      if (nodes === undefined) {
        nodes = this.#open(job, at);
        mayRun.set(job.job, nodes);
        beginnings.set(job.job, this.#beginning(job, at));
      }
      if (nodes.length === 0) {
        this.#unplaced.add(job.job);
        if (job !== large || assignments.length > 0 || this.tenants.isOverQuota(job)) continue;
        const { bars } = this.#requestOf(candidate, job, at, beginnings.get(job.job));
        const able = this.#able(job, at).filter((node) => shardBlock(node, bars) === null);
        this.#reservation.begin(job, able, at, random);
        mayRun.clear();
        continue;
      }
      const request = this.#requestOf(candidate, job, at, beginnings.get(job.job));
      if (this.#wouldCut(request, limit - assignments.length)) break;
      const placed = this.#placeShard(request, nodes, assignments, random);
      if (!placed) this.#unplaced.add(job.job);
      // Capacity only shrinks from here on: if a shard without barred devices found none, the other shards of its job find none either.
      if (!placed && request.bars.devices.size === 0 && job.demand.classBy === null) mayRun.set(job.job, []);
    }
    return assignments;
  }

  /** Turns the last placement's assignments into the given leases, and releases the resources of the rest. */
  settle(leases: readonly Lease[], drawn: readonly Draw[] = [], candidates: readonly Candidate[] = []): void {
    const made = new Map(leases.map((lease) => [`${lease.shardId} ${lease.device}`, lease]));
    for (const { shardId, node, job, claim } of this.#provisional.splice(0)) {
      const lease = made.get(`${shardId} ${node.device}`);
      if (lease !== undefined && this.nodes.get(node.device) === node) this.#held.add(lease, node, this.jobs.get(lease.job), claim);
      else this.#releaseClaim(node, job, claim);
    }
    this.#aside.settle(leases, drawn, candidates, this.#unplaced);
    this.#reservation.settle(leases, (job) => this.#aside.isExhausted(job));
  }

  /** The GPUs that are reserved for these leases of a job. */
  grantsOf(job: string, fences: readonly Fence[]): { readonly fence: Fence; readonly gpus: Claim['gpus'] }[] {
    if (this.jobs.get(job)?.demand.gpus === 0) return [];
    return fences.map((fence) => ({ fence, gpus: this.#held.gpusOf(fence) })).filter(({ gpus }) => gpus.length > 0);
  }

  /** The site of a device, even one that is not connected here; null if unknown. */
  siteOf(device: string): string | null {
    return this.nodes.get(device)?.site ?? this.record.siteOf(device);
  }

  attemptsByJob(devices?: ReadonlySet<string>): Map<string, number> {
    return this.#held.countByJob(devices);
  }

  /** For each connected device, why it cannot take an attempt of this job (or shard) now; null if it can. */
  blocks(job: OpenJob, at: number, asked: ShardBars = NO_BARS): (DeviceReason | null)[] {
    const alike = asked.alike ?? this.#beginning(job, at);
    const bars = alike === undefined ? asked : { ...asked, alike };
    return [...this.nodes.values()].map(
      (node) =>
        this.reputations.block(node, job, at) ??
        shardBlock(node, bars) ??
        this.#reservation.block(node, job) ??
        roomBlock(node, job.demand),
    );
  }

  #requestOf(candidate: Candidate, job: OpenJob, at: number, beginning: ShardBars['alike']): ShardRequest {
    const owners = this.record.ownerBar(job.demand, candidate.barred);
    const bars = { owners, ...barsOf(candidate, job, (device) => this.siteOf(device), beginning) };
    const failed = this.failed.bar(job.job, candidate.index, at, (than) => this.#othersMayRun(job, bars, than, at));
    for (const device of failed) bars.devices.add(device);
    return { candidate, job, bars };
  }

  #othersMayRun(job: OpenJob, bars: ShardBars, than: ReadonlySet<string>, at: number): boolean {
    for (const node of this.nodes.values()) {
      if (than.has(node.device) || shardBlock(node, bars) !== null || !hasRoomAlone(node, job.demand)) continue;
      if (this.reputations.block(node, job, at) === null) return true;
    }
    return false;
  }

  /** Whether the node accepts new attempts. */
  #isOpen(node: FleetNode): boolean {
    return !node.draining && !node.suspended && !this.#reservation.isEmptying(node);
  }

  #hasSlot(node: FleetNode): boolean {
    return node.freeSlots > 0 && this.#isOpen(node);
  }

  /** Machines that may run the job, busy or not. */
  #able(job: OpenJob, at: number): FleetNode[] {
    return [...this.nodes.values()].filter((node) => this.reputations.block(node, job, at) === null);
  }

  /** Machines that may run the job and have capacity now: no other machine gains any within one placement. */
  #open(job: OpenJob, at: number): FleetNode[] {
    const open: FleetNode[] = [];
    for (const node of this.nodes.values()) {
      if (this.#hasRoom(node, job, at)) open.push(node);
    }
    return open;
  }

  /** The classes in which a new shard may start, if the job's shards must stay in one class. */
  #beginning(job: OpenJob, at: number): ShardBars['alike'] {
    if (job.demand.classBy === null) return undefined;
    return this.record.beginning(job.demand, this.#able(job, at), this.nodes);
  }

  /** Returns false if no machine was found for the shard's first attempt. */
  #placeShard({ candidate, job, bars }: ShardRequest, nodes: readonly FleetNode[], out: Assignment[], random: () => number): boolean {
    const { demand } = job;
    const environment = demand.environment && cacheKeyOf(job.tenant, demand.environment.id);
    const preferencesOf = (node: FleetNode): Preferences => ({
      credibility: this.reputations.credibility(node, demand),
      coresPerGpu: this.#coresPerGpu,
      environment,
    });
    const isNew = candidate.barred.length === 0 && candidate.again !== true;
    for (let n = 0; n < candidate.wanted; n++) {
      if (this.tenants.isOverQuota(job)) return n > 0;
      const place = this.#filling === null ? null : fillingOf(candidate, n);
      const chosen = (): FleetNode | undefined =>
        isNew && n === 0 ? bestMachine(nodes, demand, bars, preferencesOf) : anyMachine(nodes, demand, bars, random);
      const node = this.#next(job, place, bars) ?? chosen();
      if (node === undefined) return n > 0;
      if (place !== null) this.#filling?.set(place, node);
      bars.devices.add(node.device);
      bars.owners?.add(node.device);
      if (job.demand.constraints.spread === 'site' && node.site !== null) bars.sites.add(node.site);
      const { classBy: by } = job.demand;
      if (by !== null) bars.alike = { by, classes: new Set([node.classes[by] ?? '']) };
      const claim = charge(node, job.demand);
      node.freeSlots -= 1;
      this.tenants.add(job, 1);
      this.tenants.take(job);
      if (job.demand.gpus > 0) this.#coresPerGpu += (job.demand.cores / job.demand.gpus - this.#coresPerGpu) * 0.01;
      this.#provisional.push({ shardId: candidate.shardId, node, job, claim });
      out.push({ shardId: candidate.shardId, device: node.device });
    }
    return true;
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

  /** Jobs that fitted nowhere may fit on this node now. */
  #unstick(node: FleetNode): void {
    this.#aside.unstickWhere((id) => {
      const job = this.jobs.get(id);
      return job === undefined || (roomBlock(node, job.demand) === null && !this.#reservation.keeps(node, job));
    });
  }

  #anyRoom(job: OpenJob, at: number): boolean {
    // A node that had capacity a moment ago usually still has.
    const hint = this.#lastWithCapacity.get(job.job);
    if (hint !== undefined && this.nodes.get(hint.device) === hint && this.#hasRoom(hint, job, at)) return true;
    for (const node of this.nodes.values()) {
      if (!this.#hasRoom(node, job, at)) continue;
      this.#lastWithCapacity.set(job.job, node);
      return true;
    }
    this.#lastWithCapacity.delete(job.job);
    return false;
  }

  #hasRoom(node: FleetNode, job: OpenJob, at: number): boolean {
    return roomBlock(node, job.demand) === null && this.reputations.block(node, job, at) === null && !this.#reservation.keeps(node, job);
  }

  #releaseClaim(node: FleetNode, job: OpenJob, claim: Claim): void {
    refund(node, claim);
    node.freeSlots += 1;
    this.tenants.add(job, -1);
    this.tenants.ended(job);
  }

  #undo(): void {
    for (const { node, job, claim } of this.#provisional.splice(0)) this.#releaseClaim(node, job, claim);
  }
}

/** How many votes may be unrecorded while their machines take new work: enough for a few commits. */
const MAX_VACATED = 2_000;
/** The most jobs of one tenant that a round examines. */
const JOBS_PER_DRAW = 64;
/**
 * How many jobs one round may fail to place, divided equally among the tenants; each was checked against all nodes. The rest wait for the
 * next round.
 */
const MISSES_PER_DRAW = 512;
/** How many shards beyond its share a round examines for each tenant. */
const SPARE = 8;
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

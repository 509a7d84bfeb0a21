import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';

import { type Demand, slotsOf } from './demand.ts';
import { DeviceQueue } from './device-queue.ts';
import { charge, refund, reservedOn, resize, type ResourceClaim, type FleetNode } from './fleet-node.ts';
import type { PlaceableJob } from './job-order.ts';
import type { KnownQuotas } from './known-quotas.ts';
import {
  type PlacedAttempt,
  type ChargedLease,
  type Displacement,
  isCharged,
  keptMiB,
  type LeaseEntry,
  type PendingAssignment,
  ranMsOf,
} from './lease.ts';
import type { ShardRequest } from './shard-request.ts';
import { sessionClaim } from './sharing/sessions.ts';
import { NO_USAGE, type Shares, usageOf } from './sharing/shares.ts';
import type { WaitTimes } from './sharing/waits.ts';

/** An attempt that has lent its slot to another job then runs for this many times the loan's duration before it lends again. */
const RUN_TO_LOAN_RATIO = { calls: 1, other: 4 };

/** The leases on this coordinator's machines, and what each adds to its machine's ledger and the shares. lease.ts has their states. */
export class LeaseTable {
  /** By job and device. An empty queue stays until `dropEmptyQueues`, because it has measured the job's run time. */
  readonly queues = new Map<string, Map<string, DeviceQueue>>();
  /** The attempts that may be leases of workers, until they are recalled. */
  readonly workerLeases = new Map<PlaceableJob, Set<LeaseEntry>>();
  readonly displaced = new Map<FleetNode, Set<ChargedLease>>();
  /** The attempts of interactive sessions and model servers, by machine. */
  readonly sessions = new Map<FleetNode, Set<LeaseEntry>>();
  readonly #now: () => number;
  readonly #times: WaitTimes;
  readonly #shares: Shares;
  readonly #quotas: KnownQuotas;
  readonly #leases = new Map<string, LeaseEntry>();
  readonly #ofDevices = new Map<string, Set<LeaseEntry>>();
  readonly #ofJobs = new Map<string, Set<LeaseEntry>>();
  /** By shard: the run time of its released attempts. Only short runs are released, so counting this time prevents endless restarts. */
  readonly #lostMs = new WeakMap<PlaceableJob, Map<number, number>>();
  #vacated = 0;

  constructor({ shares, quotas, now, times }: { shares: Shares; quotas: KnownQuotas; now: () => number; times: WaitTimes }) {
    this.#now = now;
    this.#times = times;
    this.#shares = shares;
    this.#quotas = quotas;
  }

  get size(): number {
    return this.#leases.size;
  }

  /** Attempts that left their slot with a vote that is not recorded yet. */
  get vacated(): number {
    return this.#vacated;
  }

  /** Undefined unless the attempt is held here and has not voted. */
  working(fence: Fence): LeaseEntry | undefined {
    const lease = this.#leases.get(fenceText(fence));
    return lease?.vacated === false ? lease : undefined;
  }

  all(): LeaseEntry[] {
    return [...this.#leases.values()];
  }

  on(node: FleetNode): ChargedLease[] {
    return this.#allOn(node).filter(isCharged);
  }

  ofJob(job: string): ChargedLease[] {
    return [...(this.#ofJobs.get(job) ?? [])].filter(isCharged);
  }

  /** Counts the machine's attempts again, after a change of its vitals or its pools. */
  recount(node: FleetNode): void {
    for (const lease of this.#allOn(node)) this.#recount(lease);
  }

  /** The number of attempts per job that are not queued, on these devices or on all. */
  countByJob(devices?: ReadonlySet<string>): Map<string, number> {
    const counts = new Map<string, number>();
    for (const lease of this.#leases.values()) {
      const { job, node, queue } = lease;
      if (queue?.waiting.has(lease) === true) continue;
      if (devices === undefined || devices.has(node.device)) counts.set(job, (counts.get(job) ?? 0) + 1);
    }
    return counts;
  }

  /** Charges an attempt that is not a lease yet. `confirm` or `unassign` must follow. */
  assign({ candidate: { shardId }, job, bars }: ShardRequest, node: FleetNode): PendingAssignment {
    // `bars.large` is the shard's own demand, if it needs more memory or disk than the others of its job.
    const demand = bars.large ?? job.demand;
    const memory = memoryOn(node, demand);
    const claim = charge(node, demand);
    node.freeSlots -= slotsOf(demand);
    this.#quotas.take(job);
    return {
      shardId,
      node,
      job,
      claim,
      memory,
      shareEntry: this.#shares.add(job, node, usageOf(demand, claim.memoryMiB)),
    };
  }

  unassign({ node, job, claim, shareEntry }: PendingAssignment): void {
    this.#quotas.ended(job);
    this.#shares.remove(shareEntry);
    if (claim === null) return;
    refund(node, claim);
    node.freeSlots += slotsOf(job.demand);
  }

  /**
   * Turns an assignment into a lease. `borrowed` names the waiting jobs whose reserved room it uses. `behind` describes the queue to which
   * it was assigned, if any; such an attempt takes a slot that its job has freed on the machine since then.
   */
  confirm(
    attempt: PlacedAttempt,
    { node, job, claim, shareEntry, borrowed, behind, memory = memoryOn(node, job.demand) }: PendingAssignment,
  ): void {
    const ranMs = this.#lostMs.get(job)?.get(attempt.index) ?? 0;
    const lease = this.#addLease({ ...attempt, memory, ranMs }, { node, jobInfo: job, claim, shareEntry, borrowed, bars: behind?.bars });
    const slots = this.queues.get(job.job)?.get(node.device)?.slots ?? 0;
    if (claim === null && slots < (behind?.slots ?? 1) && (slots === 0 || node.freeSlots >= 1)) {
      node.freeSlots -= 1;
      lease.claim = charge(node, job.demand);
      this.#recount(lease);
    }
    this.#joinQueue(lease, job);
  }

  /**
   * Adds an attempt of an earlier session, whose slot is already counted. Its other resources are charged now or when its job is known.
   * Nothing is queued behind it, because a session may bring more attempts than it has slots.
   */
  adopt(attempt: PlacedAttempt, node: FleetNode, jobInfo: PlaceableJob | undefined): void {
    const lease = this.#addLease(attempt, { node, jobInfo: null, claim: null });
    if (node.vitals.displaced?.includes(attempt.fence.seq) === true) this.displace(lease);
    if (jobInfo !== undefined) this.#charge(lease, jobInfo);
  }

  /** Charges the attempts that were waiting for placement to learn of this job, and returns their devices. */
  opened(job: PlaceableJob): string[] {
    const uncharged = [...(this.#ofJobs.get(job.job) ?? [])].filter(({ jobInfo, vacated }) => jobInfo === null && !vacated);
    for (const lease of uncharged) this.#charge(lease, job);
    return uncharged.map(({ node }) => node.device);
  }

  /** Returns the GPUs or slots to send to the agent with a new lease. If the attempt may be queued there, marks it as reclaimable. */
  grant({
    fence,
    job,
  }: Pick<PlacedAttempt, 'fence' | 'job'>): Pick<AttemptSpec, 'fence' | 'job' | 'gpus' | 'slots'> & Pick<PlacedAttempt, 'memory'> {
    const lease = this.#leases.get(fenceText(fence));
    const gpus = lease?.claim?.gpus ?? [];
    const common = { fence, job, ...(lease?.memory && { memory: lease.memory }) };
    if (lease?.queue === undefined || lease.queue.waiting.size === 0) return { ...common, ...(gpus.length > 0 && { gpus: [...gpus] }) };
    lease.queue.reclaimable.add(lease);
    return { ...common, slots: lease.queue.slots };
  }

  /** Frees the slot and the cores of an attempt that has no queue behind it. */
  displace(lease: LeaseEntry, why: Pick<Displacement, 'cause' | 'roomKeptFor'> = {}): void {
    if (lease.displaced !== undefined) return;
    const since = this.#now();
    this.#leaveQueue(lease);
    lease.displaced = { ...why, since, until: since + this.#times.displaced, memoryMiB: lease.claim?.memoryMiB ?? 0 };
    lease.node.freeSlots += slotsOf(lease.jobInfo?.demand);
    this.#shrinkIfDisplaced(lease);
  }

  resume(lease: ChargedLease): void {
    const { node, jobInfo, claim, displaced } = lease;
    if (displaced === undefined) return;
    const now = this.#now();
    const ratio = RUN_TO_LOAN_RATIO[displaced.roomKeptFor?.demand.takesCalls === true ? 'calls' : 'other'];
    if (displaced.cause === 'loan') lease.mayLendAgainAt = now + ratio * (now - displaced.since);
    lease.ranMs = ranMsOf(lease, now);
    lease.startedAt = now;
    lease.displaced = undefined;
    lease.claim = resize(node, claim, { cores: jobInfo.demand.cores, memoryMiB: displaced.memoryMiB });
    node.freeSlots -= slotsOf(jobInfo.demand);
    this.#endDisplacement(lease);
    this.#recount(lease);
    this.#shares.served(jobInfo);
    this.#quotas.resumed(jobInfo);
  }

  /** The attempt keeps its resources until its agent has ended it. */
  release(lease: ChargedLease): void {
    const lost = this.#lostMs.get(lease.jobInfo) ?? new Map<number, number>();
    this.#lostMs.set(lease.jobInfo, lost.set(lease.index, ranMsOf(lease, this.#now())));
    this.#leaveQueue(lease);
    lease.isLeaving = true;
    this.#recount(lease);
  }

  progressed(fence: Fence, usedMiB: number | undefined, hasSaved = false): void {
    const lease = this.working(fence);
    if (lease === undefined) return;
    if (hasSaved) lease.savedAt = this.#now();
    lease.usedMiB = usedMiB ?? lease.usedMiB;
    if (lease.jobInfo?.demand.policy.growsMemory === true) this.#recount(lease);
    this.#shrinkIfDisplaced(lease);
  }

  /** The attempts that the machine's agent must keep suspended, and those that it must end. */
  ordersFor(node: FleetNode): { suspended: Fence[]; released: Fence[] } {
    const working = this.#allOn(node).filter(({ vacated }) => !vacated);
    return {
      suspended: working.flatMap(({ fence, displaced }) => (displaced === undefined ? [] : fence)),
      released: working.flatMap(({ fence, isLeaving }) => (isLeaving === true ? fence : [])),
    };
  }

  dropWorkerLease(lease: LeaseEntry): void {
    if (lease.jobInfo !== null) removeFrom(this.workerLeases, lease.jobInfo, lease);
  }

  dropEmptyQueues(): void {
    for (const [job, ofJob] of this.queues) {
      for (const [device, { slots }] of ofJob) if (slots === 0) ofJob.delete(device);
      if (ofJob.size === 0) this.queues.delete(job);
    }
  }

  /** Releases the slot and resources of an attempt that has voted. Undefined if it is not held or has already voted. */
  vacate(fence: Fence): LeaseEntry | undefined {
    const lease = this.working(fence);
    if (lease === undefined) return undefined;
    this.#refund(lease, true);
    lease.vacated = true;
    this.#vacated += 1;
    return lease;
  }

  /** Ends the attempt and releases what it still held. Undefined if it is not held. */
  end(fence: Fence): LeaseEntry | undefined {
    const key = fenceText(fence);
    const lease = this.#leases.get(key);
    if (lease === undefined) return undefined;
    this.#leases.delete(key);
    removeFrom(this.#ofDevices, lease.node.device, lease);
    removeFrom(this.#ofJobs, lease.job, lease);
    if (lease.jobInfo !== null) this.#quotas.ended(lease.jobInfo);
    if (lease.vacated) this.#vacated -= 1;
    else this.#refund(lease, false);
    return lease;
  }

  /** Drops the attempts of a machine whose session has ended, so that they no longer count towards any share. */
  forget(node: FleetNode): void {
    for (const { fence } of this.#allOn(node)) this.end(fence);
    for (const ofJob of this.queues.values()) ofJob.delete(node.device);
  }

  #allOn({ device }: FleetNode): LeaseEntry[] {
    return [...(this.#ofDevices.get(device) ?? [])];
  }

  /**
   * Updates what the attempt counts towards the shares. An attempt that the machine's user has suspended is no part of a share. A displaced
   * one counts with the GPUs that it keeps.
   */
  #recount(lease: LeaseEntry): void {
    this.#shares.remove(lease.shareEntry);
    lease.shareEntry = undefined;
    if (!isCharged(lease) || lease.isLeaving === true) return;
    if (lease.jobInfo.demand.policy.growsMemory && lease.displaced === undefined) this.#resizeSession(lease);
    const { node, jobInfo, claim, fence } = lease;
    const { suspended, displaced } = node.vitals;
    if (suspended?.includes(fence.seq) === true && displaced?.includes(fence.seq) !== true) return;
    const usage = lease.displaced === undefined ? usageOf(jobInfo.demand, claim.memoryMiB) : { ...NO_USAGE, gpus: jobInfo.demand.gpus };
    lease.shareEntry = this.#shares.add(jobInfo, node, usage);
  }

  #resizeSession(lease: ChargedLease): void {
    const { lends, ...size } = sessionClaim(lease);
    addTo(this.sessions, lease.node, lease);
    setLending(lease, lends);
    lease.claim = resize(lease.node, lease.claim, size);
  }

  /** An unknown run time defaults to `times.young`, from which an attempt has too much progress to be released for other work. */
  #addLease(
    { fence, job, index, gpus, memory, ranMs = this.#times.young }: PlacedAttempt,
    accounting: Pick<LeaseEntry, 'node' | 'jobInfo' | 'claim' | 'bars' | 'shareEntry' | 'borrowed'>,
  ): LeaseEntry {
    // A failover that lost commits may issue a fence again.
    this.end(fence);
    const lease: LeaseEntry = { fence, job, index, gpus, memory, ranMs, startedAt: this.#now(), ...accounting, vacated: false };
    this.#leases.set(fenceText(fence), lease);
    addTo(this.#ofDevices, lease.node.device, lease);
    addTo(this.#ofJobs, job, lease);
    return lease;
  }

  #joinQueue(lease: LeaseEntry, job: PlaceableJob): void {
    const { node } = lease;
    if (job.demand.takesCalls === true) addTo(this.workerLeases, job, lease);
    if (!job.demand.mayQueue) return;
    const ofJob = this.queues.get(job.job) ?? new Map<string, DeviceQueue>();
    lease.queue = ofJob.get(node.device) ?? new DeviceQueue(node, job, this.#now);
    this.queues.set(job.job, ofJob.set(node.device, lease.queue));
    lease.queue.add(lease);
  }

  #leaveQueue(lease: LeaseEntry): void {
    lease.queue?.remove(lease, false);
    lease.queue = undefined;
  }

  #charge(lease: LeaseEntry, job: PlaceableJob): void {
    lease.jobInfo = job;
    if (lease.displaced === undefined) lease.node.freeSlots += slotsOf(undefined) - slotsOf(job.demand);
    lease.claim = charge(lease.node, job.demand, lease.gpus);
    if (job.demand.measured !== undefined) lease.claim = resizeToAgentReservation(lease, lease.claim);
    if (lease.displaced === undefined) return this.#recount(lease);
    lease.displaced.memoryMiB = lease.claim.memoryMiB;
    this.#shrinkIfDisplaced(lease);
  }

  #shrinkIfDisplaced(lease: LeaseEntry): void {
    if (lease.displaced === undefined || !isCharged(lease)) return;
    lease.claim = resize(lease.node, lease.claim, { cores: 0, memoryMiB: keptMiB(lease) });
    addTo(this.displaced, lease.node, lease);
    lease.node.hasDisplaced = true;
    this.#recount(lease);
  }

  #endDisplacement(lease: ChargedLease): void {
    removeFrom(this.displaced, lease.node, lease);
    lease.node.hasDisplaced = this.displaced.has(lease.node);
  }

  #refund(lease: LeaseEntry, hasResult: boolean): void {
    const { node, claim, queue } = lease;
    this.#shares.remove(lease.shareEntry);
    lease.shareEntry = undefined;
    this.dropWorkerLease(lease);
    removeFrom(this.sessions, node, lease);
    if (lease.lends === true) setLending(lease, false);
    const [next] = queue?.waiting ?? [];
    // Nothing becomes free if the attempt was only queued, or if the next attempt in its queue inherits its resources.
    const freesResources = queue?.remove(lease, hasResult) ?? true;
    if (!freesResources) {
      const successor = next && this.working(next.fence);
      if (successor?.claim == null) return;
      successor.claim = resizeToAgentReservation(successor, successor.claim);
      return this.#recount(successor);
    }
    if (lease.displaced === undefined) node.freeSlots += slotsOf(lease.jobInfo?.demand);
    else if (isCharged(lease)) this.#endDisplacement(lease);
    if (claim !== null) refund(node, claim);
    // If this was its job's last running attempt, those that made room for the job stay suspended briefly, in case of another call.
    for (const { displaced } of this.displaced.get(node) ?? [])
      if (displaced?.roomKeptFor === lease.jobInfo && !this.#shares.isRunning(lease.job))
        displaced.until = this.#now() + this.#times.linger;
  }
}

function setLending(lease: LeaseEntry, lends: boolean): void {
  const { node, jobInfo } = lease;
  const change = Number(lends) - Number(lease.lends === true);
  lease.lends = lends;
  node.freeSlots += change;
  node.lent.slots += change;
  node.lent.cores += change * (jobInfo?.demand.cores ?? 0);
}

/** Undefined unless the job adapts its memory. */
function memoryOn(node: FleetNode, demand: Demand): PlacedAttempt['memory'] {
  return (demand.measured ?? demand.hasOwnLimit) && { limitMiB: demand.memoryMiB, reservedMiB: reservedOn(node, demand) };
}

/** Resizes a claim from an earlier session, or from the previous attempt in a queue, to the memory that the agent reserves. */
function resizeToAgentReservation({ node, memory }: LeaseEntry, claim: ResourceClaim): ResourceClaim {
  return memory === undefined
    ? claim
    : resize(node, claim, { cores: claim.cores, memoryMiB: Math.min(memory.reservedMiB, node.memoryMiB) });
}

function addTo<K, V>(sets: Map<K, Set<V>>, key: K, value: V): void {
  sets.set(key, (sets.get(key) ?? new Set<V>()).add(value));
}

function removeFrom<K, V>(sets: Map<K, Set<V>>, key: K, value: V): void {
  const set = sets.get(key);
  if (set?.delete(value) === true && set.size === 0) sets.delete(key);
}

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';

import type { Demand } from './demand.ts';
import { DeviceQueue, type QueueEntry } from './device-queue.ts';
import { charge, refund, reservedOn, resize, type Claim, type FleetNode } from './fleet-node.ts';
import type { ShardBars } from './hard-filters.ts';
import type { OpenJob } from './job-order.ts';
import type { KnownQuotas } from './known-quotas.ts';
import type { TenantShares } from './tenant-shares.ts';

/** An attempt of a shard, identified by the fence of its lease. */
export interface Attempt extends Pick<QueueEntry, 'memory'> {
  readonly fence: Fence;
  readonly job: string;
  readonly index: number;
  /** The GPUs that it runs on, if a session brought it along. */
  readonly gpus?: readonly number[] | undefined;
  /** See `PlacedLease`. */
  readonly unmetMiB?: number | undefined;
}

/** The resources that one lease holds on its machine. */
export interface Held extends QueueEntry, Pick<Attempt, 'unmetMiB'> {
  readonly job: string;
  readonly index: number;
  readonly gpus: Attempt['gpus'];
  /** Null until the job is opened, which is when its demand becomes known. */
  open: OpenJob | null;
  readonly node: FleetNode;
  queue?: DeviceQueue | undefined;
  /** The attempt has voted and holds no more resources. */
  vacated: boolean;
  /** It keeps its resources, but is no part of its tenant's share. */
  isSuspended?: boolean;
}

/** The resources of an assignment that is not a lease yet. */
export interface Provisional extends Pick<Attempt, 'memory' | 'unmetMiB'> {
  readonly shardId: number;
  readonly node: FleetNode;
  readonly job: OpenJob;
  /** Null for an attempt that is queued. */
  readonly claim: Claim | null;
  /** For a queued attempt: the slots that its job had on the machine, and the bars of its shard. */
  readonly behind?: { readonly slots: number; readonly bars: ShardBars };
}

/** Undefined unless the job adapts its memory. */
export function memoryOn(node: FleetNode, demand: Demand): Attempt['memory'] {
  return (demand.measured ?? demand.hasOwnLimit) && { limitMiB: demand.memoryMiB, reservedMiB: reservedOn(node, demand) };
}

/** The leases of the machines that are connected here, and what each is charged to its machine and its tenant: (queued) -> held -> vacated -> ended. */
export class HeldRoom {
  /** By job and device. An empty queue stays until `dropEmptyQueues`, because it has measured the job's run time. */
  readonly queues = new Map<string, Map<string, DeviceQueue>>();
  /** The attempts that may be leases of workers, until they are recalled. */
  readonly workerLeases = new Map<OpenJob, Set<Held>>();
  readonly #now: () => number;
  readonly #tenants: TenantShares;
  readonly #quotas: KnownQuotas;
  readonly #leases = new Map<string, Held>();
  readonly #fencesOf = new Map<string, Set<string>>();
  /** The leases of jobs that are not open yet, by job. */
  readonly #uncharged = new Map<string, Set<string>>();
  #vacated = 0;

  constructor(tenants: TenantShares, quotas: KnownQuotas, now: () => number) {
    this.#quotas = quotas;
    this.#now = now;
    this.#tenants = tenants;
  }

  /** Attempts that left their slot with a vote that is not recorded yet. */
  get vacated(): number {
    return this.#vacated;
  }

  /** Undefined unless the attempt is held here and has not voted. */
  working(fence: Fence): Held | undefined {
    const held = this.#leases.get(fenceText(fence));
    return held?.vacated === false ? held : undefined;
  }

  jobsOn(node: FleetNode): OpenJob[] {
    return this.#on(node).flatMap(({ open }) => open ?? []);
  }

  /** Applies the machine's vitals to the shares of tenants. */
  readSuspended(node: FleetNode): void {
    const suspended = new Set(node.vitals.suspended);
    for (const held of this.#on(node)) this.#setSuspended(held, suspended.has(held.fence.seq));
  }

  /** The number of attempts per job that are not queued, on these devices or on all. */
  countByJob(devices?: ReadonlySet<string>): Map<string, number> {
    const counts = new Map<string, number>();
    for (const held of this.#leases.values()) {
      const { job, node, queue } = held;
      if (queue?.waiting.has(held) === true) continue;
      if (devices === undefined || devices.has(node.device)) counts.set(job, (counts.get(job) ?? 0) + 1);
    }
    return counts;
  }

  /**
   * Adds an attempt whose slot is already counted. One without a `claim` is from an earlier session: its other resources are charged now or
   * when its job opens. Nothing is queued behind it, because a session may bring more attempts than it has slots.
   */
  add(attempt: Attempt, node: FleetNode, open: OpenJob | undefined, claim: Claim | null = null): void {
    const held = this.#hold(attempt, { node, open: open ?? null, claim });
    const { job } = attempt;
    if (open === undefined) this.#uncharged.set(job, (this.#uncharged.get(job) ?? new Set<string>()).add(fenceText(held.fence)));
    else if (claim === null) this.#charge(held, open);
    else this.#join(held, open);
  }

  /** Adds an attempt that was assigned to a queue. It takes a slot that its job has freed on the machine since then. */
  enqueue(lease: Attempt, { node, job, behind }: Provisional): void {
    const attempt = { ...lease, memory: memoryOn(node, job.demand) };
    const slots = this.queues.get(job.job)?.get(node.device)?.slots ?? 0;
    if (slots >= (behind?.slots ?? 1) || (slots > 0 && node.freeSlots < 1))
      return this.#join(this.#hold(attempt, { node, open: job, claim: null, bars: behind?.bars }), job);
    node.freeSlots -= 1;
    const claim = charge(node, job.demand);
    this.#tenants.add(job, 1, claim);
    this.add(attempt, node, job, claim);
  }

  /** Returns the GPUs or slots to send to the agent with a new lease. If the attempt may be queued there, marks it as reclaimable. */
  grant({ fence, job }: Pick<Attempt, 'fence' | 'job'>): Pick<AttemptSpec, 'fence' | 'job' | 'gpus' | 'slots'> & Pick<Attempt, 'memory'> {
    const held = this.#leases.get(fenceText(fence));
    const gpus = held?.claim?.gpus ?? [];
    const common = { fence, job, ...(held?.memory && { memory: held.memory }) };
    if (held?.queue === undefined || held.queue.waiting.size === 0) return { ...common, ...(gpus.length > 0 && { gpus: [...gpus] }) };
    held.queue.reclaimable.add(held);
    return { ...common, slots: held.queue.slots };
  }

  dropWorkerLease(held: Held): void {
    const ofJob = held.open && this.workerLeases.get(held.open);
    if (held.open !== null && ofJob?.delete(held) === true && ofJob.size === 0) this.workerLeases.delete(held.open);
  }

  dropEmptyQueues(): void {
    for (const [job, ofJob] of this.queues) {
      for (const [device, { slots }] of ofJob) if (slots === 0) ofJob.delete(device);
      if (ofJob.size === 0) this.queues.delete(job);
    }
  }

  /** Charges the attempts that were waiting for this job to open, and returns their devices. */
  opened(job: OpenJob): string[] {
    const waited = [...(this.#uncharged.get(job.job) ?? [])].flatMap((key) => this.#leases.get(key) ?? []);
    this.#uncharged.delete(job.job);
    for (const held of waited) this.#charge(held, job);
    return waited.map(({ node }) => node.device);
  }

  /** Releases the slot and resources of an attempt that has voted. Undefined if it is not held or has already voted. */
  vacate(fence: Fence): Held | undefined {
    const key = fenceText(fence);
    const held = this.#leases.get(key);
    if (held === undefined || held.vacated) return undefined;
    this.#refund(key, held, true);
    held.vacated = true;
    this.#vacated += 1;
    return held;
  }

  /** Ends the attempt and releases what it still held. Undefined if it is not held. */
  end(fence: Fence): Held | undefined {
    const key = fenceText(fence);
    const held = this.#leases.get(key);
    if (held === undefined) return undefined;
    this.#fencesOf.get(held.node.device)?.delete(key);
    this.#forget(key);
    return held;
  }

  /** Drops the attempts of a device whose session has ended, so that their tenants are no longer charged. */
  forgetDevice(device: string): void {
    for (const key of this.#fencesOf.get(device) ?? []) this.#forget(key);
    this.#fencesOf.delete(device);
    for (const ofJob of this.queues.values()) ofJob.delete(device);
  }

  #on({ device }: FleetNode): Held[] {
    return [...(this.#fencesOf.get(device) ?? [])].flatMap((key) => this.#leases.get(key) ?? []);
  }

  #setSuspended(held: Held, isSuspended: boolean): void {
    if (held.open === null || held.claim === null || held.vacated || (held.isSuspended ?? false) === isSuspended) return;
    held.isSuspended = isSuspended;
    this.#tenants.add(held.open, isSuspended ? -1 : 1, held.claim);
  }

  #hold({ fence, job, index, gpus, memory, unmetMiB }: Attempt, place: Pick<Held, 'node' | 'open' | 'claim' | 'bars'>): Held {
    const key = fenceText(fence);
    const held: Held = { fence, job, index, gpus, memory, unmetMiB, ...place, vacated: false };
    this.#leases.set(key, held);
    this.#fencesOf.set(held.node.device, (this.#fencesOf.get(held.node.device) ?? new Set<string>()).add(key));
    return held;
  }

  #join(held: Held, job: OpenJob): void {
    const { node } = held;
    if (job.demand.takesCalls === true) this.workerLeases.set(job, (this.workerLeases.get(job) ?? new Set<Held>()).add(held));
    if (!node.hasQueues || !job.demand.mayQueue) return;
    const ofJob = this.queues.get(job.job) ?? new Map<string, DeviceQueue>();
    held.queue = ofJob.get(node.device) ?? new DeviceQueue(node, job, this.#now);
    this.queues.set(job.job, ofJob.set(node.device, held.queue));
    held.queue.add(held);
  }

  #charge(held: Held, job: OpenJob): void {
    held.open = job;
    held.claim = charge(held.node, job.demand, held.gpus);
    this.#tenants.add(job, 1, held.claim);
    if (job.demand.measured !== undefined) this.#resize(held, held);
    this.#setSuspended(held, held.node.vitals.suspended?.includes(held.fence.seq) === true);
  }

  /** An adopted or inherited claim takes the size that the attempt's agent counts. */
  #resize(held: QueueEntry, { node, open }: Pick<Held, 'node' | 'open'>): void {
    const { claim, memory } = held;
    if (claim === null || memory === undefined || open === null) return;
    held.claim = resize(node, claim, { cores: claim.cores, memoryMiB: Math.min(memory.reservedMiB, node.memoryMiB) });
    this.#tenants.usageOf(open.tenant).memoryMiB += held.claim.memoryMiB - claim.memoryMiB;
  }

  #forget(key: string): void {
    const held = this.#leases.get(key);
    if (held === undefined) return;
    this.#leases.delete(key);
    if (held.open !== null) this.#quotas.ended(held.open);
    if (held.vacated) this.#vacated -= 1;
    else this.#refund(key, held, false);
  }

  #refund(key: string, held: Held, hasResult: boolean): void {
    this.#setSuspended(held, false);
    this.#uncharged.get(held.job)?.delete(key);
    this.dropWorkerLease(held);
    const [next] = held.queue?.waiting ?? [];
    if (held.queue?.remove(held, hasResult) === false) return next && this.#resize(next, held);
    held.node.freeSlots += 1;
    if (held.claim === null) return;
    refund(held.node, held.claim);
    if (held.open !== null) this.#tenants.add(held.open, -1, held.claim);
  }
}

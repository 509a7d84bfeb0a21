import type { Fence } from '#contract/primitives.ts';

import type { Demand } from './demand.ts';
import type { DeviceQueue } from './device-queue.ts';
import { type FleetNode, reservedOn, without } from './fleet-node.ts';
import { type Fleet, MAX_VACATED } from './fleet.ts';
import { hasRoomAlone, roomBlock, shardBlock } from './hard-filters.ts';
import type { PendingAssignment } from './lease.ts';
import type { PlaceableJob } from './job-order.ts';
import { addAttempt, fillingKeyOf, type ShardRequest } from './shard-request.ts';
import { precedence } from './sharing/line.ts';
import { leavesRoom, lendsTo } from './sharing/reservations.ts';
import { personOf, usageOf } from './sharing/shares.ts';

/** Attempts that were taken back for an idle machine need this long to reach it. No more are taken meanwhile. */
const MOVE_MS = 250;
/** The last shards of a job fill its queues evenly, in this many steps up to their full depth. */
const FILL_STEPS = 8;

export interface Reclaim {
  readonly device: string;
  readonly fences: readonly Fence[];
}

/** A queue during one round. `slots` includes those that the round has just assigned, and `room` is how many more attempts it takes. */
interface QueueRoom {
  readonly queue: DeviceQueue;
  readonly slots: number;
  room: number;
}

/**
 * Decides which attempts are queued on devices, and which are taken back (decision 0054).
 *
 * A queue keeps its slots from everyone else, so it exists only while its job would win those slots again: while no rival has a shard
 * waiting. A rival is a job that could use the machine, and comes first in the line.
 * The lease of a worker keeps its slot between calls, so the same rule recalls it (decision 0076).
 */
export class LeaseAhead {
  readonly #fleet: Fleet;
  /** For each job that had shards left over in a round since the last rescan: the first of them. */
  readonly #waiting = new Map<string, ShardRequest>();
  readonly #movedAt = new WeakMap<PlaceableJob, number>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  get isActive(): boolean {
    return this.#fleet.held.queues.size > 0 || this.#fleet.held.workerLeases.size > 0;
  }

  /** The job, or every job, may have nothing waiting any more. The next claim checks. */
  forget(job?: string): void {
    if (job === undefined) this.#waiting.clear();
    else this.#waiting.delete(job);
  }

  /** The job's queues that want attempts, and how many. The free slots of their machines count too. */
  wanted(job: PlaceableJob, at: number): QueueRoom[] {
    return this.#queuesWithRoom(job, at, ({ node }) => (roomBlock(node, job.demand) === null ? node.freeSlots : 0));
  }

  /**
   * The machines whose queues or leased workers must yield to the job, if a claim finds that it has a shard waiting. Empty if that is known
   * already.
   */
  yieldingTo(job: PlaceableJob, at: number): FleetNode[] {
    if (this.#waiting.has(job.job)) return [];
    const { queues, workerLeases } = this.#fleet.held;
    const ofQueues = [...queues.values()].flatMap((ofJob) => {
      const [first] = ofJob.values();
      if (first === undefined || !this.#outranks(job, first.job)) return [];
      return [...ofJob.values()].filter((queue) => queue.reclaimable.size > 0 || queue.depth(queue.node.slots) > 0);
    });
    const ofWorkers = [...workerLeases].flatMap(([holder, leases]) => (this.#outranks(job, holder) ? [...leases] : []));
    return [...ofQueues, ...ofWorkers].flatMap(({ node }) => (this.#couldUse(node, job, at) ? node : []));
  }

  /** Queues attempts of the shards that found no slot. `placed` are the assignments so far, of at most `limit`; the new ones are added. */
  enqueue(
    requests: readonly ShardRequest[],
    placed: PendingAssignment[],
    { at, random, limit }: { at: number; random: () => number; limit: number },
  ): void {
    const byJob = Map.groupBy(requests, ({ job }) => job);
    const assigned = Map.groupBy(placed, ({ job, node }) => `${job.job} ${node.device}`);
    for (const [job, [first]] of byJob) if (first !== undefined) this.#waiting.set(job.job, first);
    for (const [job, ofJob] of byJob) {
      const queueRooms = this.#queuesWithRoom(job, at, ({ node }) => assigned.get(`${job.job} ${node.device}`)?.length ?? 0);
      evenOutRooms(queueRooms, ofJob);
      const last = new Map<string | null, QueueRoom>();
      for (const request of queueRooms.length === 0 ? [] : ofJob) {
        // A shard with its own memory limit would inherit a slot with too little memory.
        if (request.candidate.memoryMiB !== undefined) continue;
        const takes = ({ queue, room }: QueueRoom): boolean => room > 0 && shardBlock(queue.node, request.bars) === null;
        while (request.placed < request.candidate.wanted && placed.length < limit && !this.#fleet.quotas.isOverQuota(job)) {
          // Neighbouring shards stay together. The machine of a further vote is chosen at random for that shard alone.
          const fillingKey = fillingKeyOf(request.candidate, request.placed);
          const before = fillingKey === null ? undefined : last.get(fillingKey);
          const eligible = before !== undefined && takes(before) ? [before] : queueRooms.filter(takes);
          const queueRoom = eligible[eligible.length === 1 ? 0 : Math.floor(random() * eligible.length)];
          if (queueRoom === undefined) break;
          const { node } = queueRoom.queue;
          last.set(fillingKey, queueRoom);
          queueRoom.room -= 1;
          addAttempt(request, node);
          this.#fleet.quotas.take(job);
          placed.push({
            shardId: request.candidate.shardId,
            node,
            job,
            claim: null,
            behind: { slots: queueRoom.slots, bars: request.bars },
          });
        }
      }
      const left = ofJob.find((request) => request.placed < request.candidate.wanted);
      if (left === undefined) this.#waiting.delete(job.job);
      else this.#waiting.set(job.job, left);
    }
  }

  /** The queued attempts to take back now. Each is named once. */
  reclaims(at: number): Reclaim[] {
    const fleet = this.#fleet;
    return [...fleet.held.queues].flatMap(([id, ofJob]) => {
      const queues = [...ofJob.values()].filter(({ reclaimable }) => reclaimable.size > 0);
      if (queues.length === 0) return [];
      const job = fleet.jobs.get(id);
      if (job === undefined) return queues.map((queue) => queue.reclaim());
      const mayStay = this.#mayQueue(job, at);
      const leaving = queues.filter((queue) => queue.isStalled || !mayStay(queue.node));
      if (leaving.length > 0) return leaving.map((queue) => queue.reclaim());
      return fleet.aside.isExhausted(id) || fleet.quotas.isOverQuota(job) ? this.#reclaimForIdleSlots(job, queues, at) : [];
    });
  }

  /** The leases of workers that must end after their current call. Each is named once. */
  recalls(at: number): Reclaim[] {
    const { held, jobs } = this.#fleet;
    const leaving = [...held.workerLeases].flatMap(([job, leases]) => {
      const mayStay = this.#mayKeepSlot(job, at);
      return [...leases].filter(({ node }) => !jobs.has(job.job) || !mayStay(node));
    });
    for (const lease of leaving) held.dropWorkerLease(lease);
    return leaving.map(({ node, fence }) => ({ device: node.device, fences: [fence] }));
  }

  /** Takes the newer half of the longest queues, until every idle slot that may run those shards has one. */
  #reclaimForIdleSlots(job: PlaceableJob, queues: readonly DeviceQueue[], at: number): Reclaim[] {
    const now = this.#fleet.now();
    if (now - (this.#movedAt.get(job) ?? Number.NEGATIVE_INFINITY) < MOVE_MS) return [];
    const idle = this.#fleet.withRoom(job, at);
    let slots = idle.reduce((sum, { freeSlots }) => sum + freeSlots, 0);
    const reclaims: Reclaim[] = [];
    for (const queue of queues.toSorted((a, b) => b.waiting.size / b.slots - a.waiting.size / a.slots)) {
      if (slots <= 0) break;
      const newer = [...queue.waiting].slice(Math.floor(queue.waiting.size / 2)).filter((entry) => queue.reclaimable.has(entry));
      const movable = newer.filter(({ bars }) => idle.some((node) => node === queue.node || (bars && shardBlock(node, bars) === null)));
      if (movable.length === 0) continue;
      reclaims.push(queue.reclaim(movable));
      slots -= movable.length;
      this.#movedAt.set(job, now);
    }
    return reclaims;
  }

  #queuesWithRoom(job: PlaceableJob, at: number, moreSlots: (queue: DeviceQueue) => number): QueueRoom[] {
    const { queues, vacated } = this.#fleet.held;
    const ofJob = queues.get(job.job);
    if (ofJob === undefined || vacated > MAX_VACATED) return [];
    const mayQueue = this.#mayQueue(job, at);
    const queueRooms: QueueRoom[] = [];
    for (const queue of ofJob.values()) {
      const slots = queue.slots + moreSlots(queue);
      const room = queue.room(slots);
      if (room > 0 && mayQueue(queue.node)) queueRooms.push({ queue, slots, room });
    }
    return queueRooms;
  }

  #mayQueue(job: PlaceableJob, at: number): (node: FleetNode) => boolean {
    const mayKeepSlot = this.#mayKeepSlot(job, at);
    // Other programs may have taken the memory or the disk since the running attempts were leased.
    return (node) => roomBlock(afterOneAttemptEnds(node, job.demand), job.demand) === null && mayKeepSlot(node);
  }

  #mayKeepSlot(job: PlaceableJob, at: number): (node: FleetNode) => boolean {
    const rivals = [...this.#waiting.values()].filter((request) => this.#outranks(request.job, job));
    return (node) =>
      this.#fleet.mayUse(node, job, at) &&
      !this.#isRoomReserved(node, job) &&
      !rivals.some((rival) => shardBlock(node, rival.bars) === null && this.#couldUse(node, rival.job, at));
  }

  #couldUse(node: FleetNode, job: PlaceableJob, at: number): boolean {
    return this.#fleet.mayUse(node, job, at) && hasRoomAlone(node, job.demand);
  }

  /** Whether work that waits for this machine would get the room that the job frees. */
  #isRoomReserved(node: FleetNode, job: PlaceableJob): boolean {
    const waiters = this.#fleet.reservations.lendersOn(node);
    const ahead = waiters.filter((waiter) => !lendsTo(waiter, job) && (waiter.job === job || this.#outranks(waiter.job, job)));
    return ahead.length > 0 && !leavesRoom(afterOneAttemptEnds(node, job.demand), job.demand, ahead);
  }

  /** Whether `job` would get a slot that `holder` frees. */
  #outranks(job: PlaceableJob, holder: PlaceableJob): boolean {
    const { quotas, shares } = this.#fleet;
    if (job.job === holder.job || (job.tenant !== holder.tenant && quotas.isOverQuota(job))) return false;
    if (personOf(job) !== personOf(holder) && quotas.isOverQuotaDespiteSuspensions(job)) return false;
    const order = precedence(shares, job, holder, usageOf(holder.demand));
    // At equal precedence, the job wins only if its party uses none of the machines for which the two compete.
    return order < 0 || (order === 0 && shares.shareAgainst(job, holder) === 0);
  }
}

/** The machine once one attempt of this kind has ended. */
function afterOneAttemptEnds(node: FleetNode, demand: Demand): FleetNode {
  return without(node, [{ ...demand, memoryMiB: reservedOn(node, demand), gpus: [] }], 1);
}

/** Lowers each queue's `room` to the lowest common fill level that takes all requests, so that the emptiest queues get them. */
function evenOutRooms(queueRooms: readonly QueueRoom[], requests: readonly ShardRequest[]): void {
  const wanted = requests.reduce((sum, { candidate, placed }) => sum + candidate.wanted - placed, 0);
  for (let step = 1; step < FILL_STEPS; step++) {
    const rooms = queueRooms.map(({ queue, slots }) =>
      Math.max(0, Math.floor((queue.depth(slots) * step) / FILL_STEPS) - queue.waiting.size),
    );
    if (rooms.reduce((sum, room) => sum + room, 0) < wanted) continue;
    for (const [n, queueRoom] of queueRooms.entries()) queueRoom.room = rooms[n] ?? 0;
    return;
  }
}

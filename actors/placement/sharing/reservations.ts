import type { DeviceReason } from '#contract/jobs/why-pending.ts';

import { type Demand, slotsOf } from '../demand.ts';
import {
  awaitedLoad,
  CORES_TOLERANCE,
  fitsGpu,
  type FleetNode,
  freeCores,
  freeMemoryMiB,
  reservedOn,
  withoutModels,
} from '../fleet-node.ts';
import { roomBlock } from '../hard-filters.ts';
import type { PlaceableJob } from '../job-order.ts';
import type { LeaseTable } from '../lease-table.ts';
import { type Borrowing, type ChargedLease, ranMsOf, viewWithout } from '../lease.ts';
import { precedence } from './line.ts';
import { type Lender, mayBorrow, mustGiveBack } from './rights.ts';
import { personOf, type Shares } from './shares.ts';
import type { Waits } from './waits.ts';

/** An attempt that has run for this long is likely to block a reservation for hours. */
const LONG_RUN_MS = 3_600_000;

interface ReservationsArgs {
  readonly shares: Shares;
  readonly held: LeaseTable;
  readonly waits: Waits;
  readonly now: () => number;
}

export interface Reservation extends Lender {
  /** Present if the reservation is for one shard with its own memory limit. */
  readonly index?: number | undefined;
  /** The reserving job would still have fewer GPUs than the party of some running attempt. */
  readonly isBelowShare?: boolean;
  /** When the reservation is examined again. Monotonic, ms. */
  until: number;
}

/**
 * The free resources that machines keep for waiting work. Without that, small shards would refill every slot, and a large job or a
 * displaced attempt would starve. Other work gets what is free beyond that, and may borrow the rest while something else blocks the waiting
 * work, which is therefore called a lender.
 */
export class Reservations {
  /** The large job for which each machine collects resources. Work that comes before that job may take them. */
  readonly collecting = new Map<FleetNode, Reservation>();
  /** The job for which room has just been made. No other work may take it. */
  readonly granted = new Map<FleetNode, Reservation>();
  readonly #shares: Shares;
  readonly #leases: LeaseTable;
  readonly #waits: Waits;
  readonly #now: () => number;

  constructor({ shares, held, waits, now }: ReservationsArgs) {
    this.#shares = shares;
    this.#leases = held;
    this.#waits = waits;
    this.#now = now;
  }

  /** Ends the reservations for which `isOver` is true, and returns whether there were any. */
  dropWhere(isOver: (reservation: Reservation, node: FleetNode) => boolean): boolean {
    const before = this.collecting.size + this.granted.size;
    for (const ofNodes of [this.collecting, this.granted])
      for (const [node, reservation] of ofNodes) if (isOver(reservation, node)) ofNodes.delete(node);
    return this.collecting.size + this.granted.size < before;
  }

  /**
   * Ends the reservations that these leases fulfil. A reservation ends with its job's next lease on any machine, unless attempts are still
   * leaving for it.
   */
  settle(leasesByJob: ReadonlyMap<string, readonly { readonly index: number }[]>): boolean {
    return this.dropWhere(({ job, index }, node) => {
      const isLeased = leasesByJob.get(job.job)?.some((lease) => lease.index === (index ?? lease.index)) === true;
      return isLeased && !this.#leases.on(node).some(({ isLeaving }) => isLeaving);
    });
  }

  /**
   * A displaced attempt that lacks only a place in a quota gets that before the new shards of its job, and of its owner's later jobs.
   * Returns a test for those jobs.
   */
  awaitingQuota(): (job: PlaceableJob) => boolean {
    const nodes = [...this.#leases.displaced].filter(([, leases]) => [...leases].some(({ displaced }) => displaced?.cause === 'quota'));
    const jobs = new Set(nodes.flatMap(([node]) => this.displacedOn(node).flatMap((lender) => (fits(node, lender) ? lender.job : []))));
    const resuming = [...jobs].filter((job) => this.#shares.mayResumeLater(job));
    return (job) =>
      !job.demand.isBuild && resuming.some((other) => personOf(other) === personOf(job) && precedence(this.#shares, other, job) <= 0);
  }

  openTo(job: PlaceableJob, nodes: readonly FleetNode[]): readonly FleetNode[] {
    return this.#isEmpty ? nodes : nodes.filter((node) => node.freeSlots >= slotsOf(job.demand) && !this.keeps(node, job));
  }

  /** The machine's displaced attempts that may resume. Those of a paused job may not. */
  displacedOn(node: FleetNode): Lender[] {
    return [...(this.#leases.displaced.get(node) ?? [])].flatMap((lease) => {
      const { jobInfo, claim, displaced } = lease;
      if (displaced === undefined || lease.isLeaving === true || this.#waits.of(jobInfo.job) === undefined) return [];
      const memoryMiB = displaced.memoryMiB - claim.memoryMiB;
      return { job: jobInfo, lease, since: displaced.since, demand: { ...jobInfo.demand, memoryMiB, measured: undefined, gpus: 0 } };
    });
  }

  /** All work that waits for this machine. */
  lendersOn(node: FleetNode): Lender[] {
    if (!this.#hasWaitingWork(node)) return [];
    return [this.granted.get(node) ?? [], this.collecting.get(node) ?? [], this.displacedOn(node)].flat();
  }

  /** Whether one more attempt of the job would take what the machine keeps for other work. */
  keeps(node: FleetNode, job: PlaceableJob): boolean {
    if (!this.#hasWaitingWork(node)) return false;
    const granted = this.granted.get(node);
    const reservation = granted ?? this.collecting.get(node);
    if (reservation !== undefined && !leavesRoom(node, job.demand, [reservation])) {
      if (reservation.job === job ? reservation.index !== undefined && !fits(node, reservation) : granted !== undefined) return true;
    }
    if (granted?.job === job) return false;
    const lenders = [...(reservation === undefined || reservation.job === job ? [] : [reservation]), ...this.displacedOn(node)];
    const ahead = lenders.filter((lender) => this.#keepsRoomFrom(node, lender, job));
    if (ahead.length === 0 || leavesRoom(node, job.demand, ahead)) return false;
    return !ahead.every((lender) => this.#mayLendRoom(node, lender, job));
  }

  /** Why the job cannot start although the machine has a free slot; null if no waiting work is the cause. */
  block(node: FleetNode, job: PlaceableJob): DeviceReason | null {
    if (roomBlock(node, job.demand) === null) return this.keeps(node, job) ? 'reserved' : null;
    return node.freeSlots > 0 && this.collecting.get(node)?.job === job ? 'emptying' : null;
  }

  /** What an attempt of the job would borrow by starting or resuming on the machine now. */
  borrowedBy(node: FleetNode, job: PlaceableJob): Borrowing[] {
    if (this.granted.has(node)) return [];
    return this.lendersOn(node)
      .filter((lender) => mayBorrow(node, job, lender) && !fits(viewWithout(node, this.borrowersOf(node, lender)), lender))
      .map(({ job: other, since }) => ({ job: other, since, wasAhead: precedence(this.#shares, other, job) <= 0 }));
  }

  borrowersOf(node: FleetNode, lender: Lender): ChargedLease[] {
    return this.#runningOn(node).filter((lease) => mustGiveBack(this.#shares, lender, lease));
  }

  get #isEmpty(): boolean {
    return this.collecting.size + this.granted.size + this.#leases.displaced.size === 0;
  }

  #hasWaitingWork(node: FleetNode): boolean {
    return !this.#isEmpty && (this.collecting.has(node) || this.granted.has(node) || this.#leases.displaced.has(node));
  }

  /** Whether the lender keeps its room from the job. It does not while it lacks quota, or memory that no running attempt will free. */
  #keepsRoomFrom(node: FleetNode, lender: Lender, job: PlaceableJob): boolean {
    if (lender.lease !== undefined && !this.#shares.mayResume(lender.job)) return false;
    if (endsLoanTo(lender, job)) return true;
    if (lendsTo(lender, job) || this.#comesBefore(node, lender, job)) return false;
    if (lender.lease?.displaced?.cause === 'quota' && !this.#shares.allows(lender.job)) return false;
    if (!this.#leases.displaced.has(node) || lender.job === job || fits(node, lender)) return true;
    return fits(viewWithout(withoutModels(node), [], this.#runningOn(node)), lender);
  }

  /** Whether the job comes before the lender. GPUs cannot be borrowed, so a reservation of several has its own rules (decision 0091). */
  #comesBefore(node: FleetNode, lender: Lender, job: PlaceableJob): boolean {
    const precedes = precedence(this.#shares, lender.job, job) > 0;
    const differsInPriority = job.tenant === lender.job.tenant && job.priority !== lender.job.priority;
    if (lender.demand.gpus < 2 || job.demand.gpus === 0 || differsInPriority) return precedes;
    if (precedes && (this.collecting.get(node)?.isBelowShare !== true || this.#shares.shareAgainst(job, lender.job) === 0)) return true;
    const wait = this.#waits.of(job.job);
    if (job.demand.gpus > 1 || wait?.followsPause !== true || wait.hasLeased || this.#shares.isRunning(job.job)) return false;
    const recent = this.#runningOn(node).filter((lease) => ranMsOf(lease, this.#now()) < LONG_RUN_MS);
    return !fits(viewWithout(node, [], recent), lender);
  }

  #mayLendRoom(node: FleetNode, lender: Lender, job: PlaceableJob): boolean {
    if (!mayBorrow(node, job, lender)) return false;
    const borrowers = this.borrowersOf(node, lender);
    if (fits(viewWithout(node, borrowers), lender)) return false;
    // A suspended borrower may keep all its memory.
    const others = this.#runningOn(node).filter((lease) => !borrowers.includes(lease));
    return freeMemoryMiB(viewWithout(node, [], others)) >= reservedOn(node, job.demand) + reservedOn(node, lender.demand);
  }

  #runningOn(node: FleetNode): ChargedLease[] {
    return this.#leases.on(node).filter(({ displaced }) => displaced === undefined);
  }
}

/** Whether the waiting work can start or resume on the machine. */
export function fits(node: FleetNode, { demand, lease }: Pick<Lender, 'demand' | 'lease'>): boolean {
  if (lease === undefined) return roomBlock(node, demand) === null;
  if (node.freeSlots < slotsOf(demand) || (demand.memoryMiB > 0 && awaitedLoad(lease.node) !== undefined)) return false;
  // No work of the grid is in the way. The agent decides what happens if other programs have taken the memory.
  if (node.freeSlots >= node.slots && node.ledger.models.length === 0 && node.ledger.coresOf.server === 0) return true;
  return freeCores(node, demand) >= demand.cores && Math.max(0, freeMemoryMiB(node)) >= demand.memoryMiB;
}

/** Whether the lender's room is on loan to the job's calls. */
export function lendsTo({ lease }: Lender, job: PlaceableJob): boolean {
  return lease?.displaced?.cause === 'loan' && lease.displaced.roomKeptFor === job && lease.displaced.isOverdue !== true;
}

/** Whether the job's calls must leave the lender's room. They cannot be suspended, so their workers get no further lease there. */
export function endsLoanTo({ lease }: Lender, job: PlaceableJob): boolean {
  return lease?.displaced?.isOverdue === true && job.demand.takesCalls === true;
}

/** Whether enough of each resource that the demand takes stays free for the lenders. */
export function leavesRoom(node: FleetNode, demand: Demand, lenders: readonly Lender[]): boolean {
  const all = [demand, ...lenders.map((lender) => lender.demand)];
  const sum = (amountOf: (one: Demand) => number): number => all.reduce((total, one) => total + amountOf(one), 0);
  if (slotsOf(demand) > 0 && node.freeSlots < sum(slotsOf)) return false;
  const sharedCores = freeCores(node, demand) - freeCores(node);
  if (sharedCores < demand.cores - CORES_TOLERANCE && freeCores(node, demand) < sum(({ cores }) => cores)) return false;
  if (freeMemoryMiB(node) < sum((one) => reservedOn(node, one))) return false;
  return (
    demand.gpus === 0 ||
    node.gpus.filter((gpu) => all.every((one) => one.gpus === 0 || fitsGpu(one, gpu))).length >= sum(({ gpus }) => gpus)
  );
}

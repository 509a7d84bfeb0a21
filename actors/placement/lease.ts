import type { Fence } from '#contract/primitives.ts';

import { slotsOf } from './demand.ts';
import type { DeviceQueue, QueueEntry } from './device-queue.ts';
import { type ResourceClaim, type FleetNode, without } from './fleet-node.ts';
import type { ShardBars } from './hard-filters.ts';
import type { PlaceableJob } from './job-order.ts';
import type { ShareEntry } from './sharing/shares.ts';

/** An attempt of a shard, identified by the fence of its lease. */
export interface PlacedAttempt extends Pick<QueueEntry, 'memory'> {
  readonly fence: Fence;
  readonly job: string;
  readonly index: number;
  /** Only for an attempt that a new session has reported: its GPUs, and an upper bound of its run time in ms. */
  readonly gpus?: readonly number[] | undefined;
  readonly ranMs?: number | undefined;
}

/** The resources of an assignment that is not a lease yet. */
export interface PendingAssignment extends Pick<PlacedAttempt, 'memory'> {
  readonly shardId: number;
  readonly node: FleetNode;
  readonly job: PlaceableJob;
  /** Null for an attempt that is queued. */
  readonly claim: ResourceClaim | null;
  readonly shareEntry?: ShareEntry;
  readonly borrowed?: readonly Borrowing[];
  /** For a queued attempt: the slots that its job had on the machine, and the machines that may not get its shard. */
  readonly behind?: { readonly slots: number; readonly bars: ShardBars };
}

/**
 * What one lease holds on its machine. Times are monotonic, in ms.
 *
 *   queued ──▶ running ──vote──▶ vacated ──▶ ended
 *              running ◀──▶ displaced             it is suspended, and other work has its slot and cores
 *              running, displaced ──▶ leaving     other work needs its memory or its GPUs
 */
export interface LeaseEntry extends QueueEntry, Pick<PlacedAttempt, 'job' | 'index' | 'gpus'> {
  /** What placement knows of the attempt's job. Null until it has learned of that job and its demand. */
  jobInfo: PlaceableJob | null;
  readonly node: FleetNode;
  queue?: DeviceQueue | undefined;
  shareEntry?: ShareEntry | undefined;
  vacated: boolean;
  displaced?: Displacement | undefined;
  isLeaving?: true;
  /** When the attempt started or last resumed, and how long its shard had run before, including attempts that were released for room. */
  startedAt: number;
  ranMs: number;
  borrowed?: readonly Borrowing[] | undefined;
  /** How often room was made for the attempt to resume. */
  grants?: number;
  /** When the attempt's last checkpoint was stored. */
  savedAt?: number;
  /** The earliest time at which the attempt may again be suspended to lend its slot. */
  mayLendAgainAt?: number;
  usedMiB?: number | undefined;
  /** The attempt is an idle session, whose slot and cores count as free. */
  lends?: boolean;
}

/** Records that an attempt has started in room that was kept for `job`, which had waited from `since` on but could not use it yet. */
export interface Borrowing {
  readonly job: PlaceableJob;
  readonly since: number;
  /** `job` was ahead of the attempt's own job in the line. */
  readonly wasAhead: boolean;
}

export interface Displacement {
  readonly since: number;
  /** The attempt does not resume before this time. */
  until: number;
  /** The memory that the attempt reserves while it runs. */
  memoryMiB: number;
  /** `quota`: other work has the attempt's part of a quota. `loan`: the attempt briefly lends a slot that is its by share. */
  cause?: 'quota' | 'loan' | undefined;
  /** A loan has reached its time limit. */
  isOverdue?: boolean;
  /** The job whose next call may use the room again. */
  readonly roomKeptFor?: PlaceableJob | undefined;
}

/** A lease that holds resources, and whose job is known. */
export type ChargedLease = LeaseEntry & { jobInfo: PlaceableJob; claim: ResourceClaim };

export function isCharged(lease: LeaseEntry): lease is ChargedLease {
  return lease.jobInfo !== null && lease.claim !== null && !lease.vacated;
}

export function ranMsOf({ ranMs, startedAt, displaced }: LeaseEntry, now: number): number {
  return ranMs + (displaced?.since ?? now) - startedAt;
}

/** The measured memory of an attempt is multiplied by this, because the measurement may be out of date. */
const USE_MARGIN = 1.2;

/** The memory that a displaced attempt keeps: its measured use with a margin if that frees at least half, and otherwise all of it. */
export function keptMiB({ claim, displaced, usedMiB = Infinity }: ChargedLease): number {
  const { memoryMiB } = displaced ?? claim;
  return USE_MARGIN * usedMiB <= memoryMiB / 2 ? Math.ceil(USE_MARGIN * usedMiB) : memoryMiB;
}

export function freedBy(suspended: readonly ChargedLease[], released: readonly ChargedLease[]): ResourceClaim[] {
  const partOf = (lease: ChargedLease): ResourceClaim => ({
    cores: lease.claim.cores,
    side: lease.claim.side,
    memoryMiB: lease.claim.memoryMiB - keptMiB(lease),
    diskMiB: 0,
    gpus: [],
  });
  return [...suspended.map(partOf), ...released.map(({ claim }) => claim)];
}

/** The machine as it would be after these suspensions and releases. */
export function viewWithout(node: FleetNode, suspended: readonly ChargedLease[], released: readonly ChargedLease[] = []): FleetNode {
  const running = [...suspended, ...released].filter(({ displaced, lends }) => displaced === undefined && lends !== true);
  const slots = running.reduce((sum, { jobInfo }) => sum + slotsOf(jobInfo.demand), 0);
  const view = without(node, freedBy(suspended, released), slots);
  view.hasDisplaced ||= suspended.length > 0;
  return view;
}

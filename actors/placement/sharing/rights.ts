import type { Obstacle } from '#contract/jobs/why-pending.ts';
import { makesRoom } from '#contract/pools/pool-rules.ts';

import type { Demand } from '../demand.ts';
import type { FleetNode } from '../fleet-node.ts';
import type { PlaceableJob } from '../job-order.ts';
import { type ChargedLease, ranMsOf } from '../lease.ts';
import { isOwedOne, isRequested, precedence } from './line.ts';
import { precedesOwnWork } from './sessions.ts';
import { type Shares, type ShareUsage, usageOf } from './shares.ts';

/** Who may take room from whom (decision 0091). `holder` is the job that has the room, and `lost` is all that its party would lose. */

/** Why the job's attempts on this machine are never interrupted for other work; null if they may be. */
export function interruptionBar(node: FleetNode, demand: Demand, use: RoomUse = 'job'): Obstacle | null {
  const { mayInterrupt, yieldsToModels, policy } = demand;
  if (policy.interruptionBar !== null) return policy.interruptionBar;
  if (!makesRoom(node.membership)) return 'pool';
  return mayInterrupt || (use !== 'job' && yieldsToModels === true) ? null : 'effects';
}

/** What room is made for. `model` is a model's load, which has no `waiter`, or the build of its server. */
export type RoomUse = 'job' | 'model' | 'server';

export function roomUseOf(waiter: Lender | undefined): RoomUse {
  if (waiter?.job.demand.policy.preemptsCallers === true) return 'server';
  return waiter === undefined || waiter.job.demand.policy.servesModel ? 'model' : 'job';
}

/** Whether the attempt may be released: it has run for less than `youngMs`, has a recent checkpoint, or has a negative priority. */
export function mayRelease(lease: ChargedLease, now: number, youngMs: number, use: RoomUse): boolean {
  const { jobInfo, savedAt, displaced } = lease;
  // A caller without retries is repeated only for a server, for which no memory or GPU was kept free.
  if (!jobInfo.demand.mayInterrupt && use !== 'server') return false;
  if (jobInfo.priority < 0 || ranMsOf(lease, now) < youngMs) return true;
  return savedAt !== undefined && (displaced?.since ?? now) - savedAt < youngMs + jobInfo.demand.checkpointMs;
}

export function mayTake(shares: Shares, job: PlaceableJob, holder: PlaceableJob, lost: ShareUsage): boolean {
  if (job.job === holder.job) return false;
  if (isRequested(job) || precedesOwnWork(shares, job, holder)) return true;
  const own = shares.shareAgainst(job, holder);
  const left = shares.shareAgainst(holder, job, lost, -1);
  if (own === 0 && left > 0 && isOwedOne(job, holder)) return true;
  if (job.tenant === holder.tenant) {
    if (job.priority > holder.priority) return own === 0 || left > 0 || !isOwedOne(holder, job);
    if (job.priority < holder.priority || job.person === holder.person) return false;
  }
  return left > 0 && shares.shareAgainst(job, holder, usageOf(job.demand)) <= left;
}

/** Whether a job whose party runs nothing may briefly take even the holder's last slot: it needs fewer cores, or a caller waits for it. */
export function mayTakeOnLoan(shares: Shares, job: PlaceableJob, holder: PlaceableJob): boolean {
  if (job.job === holder.job || shares.shareAgainst(job, holder) > 0 || !isOwedOne(job, holder)) return false;
  const { takesCalls, isBuild, isAwaited, mayInterrupt, cores } = job.demand;
  return takesCalls === true || isBuild || (mayInterrupt && (isAwaited || cores < holder.demand.cores));
}

/** A job that has reserved a machine, or an attempt that was displaced there. It lends the room kept for it until it can start. */
export interface Lender {
  readonly job: PlaceableJob;
  /** The resources that the waiting work needs. */
  readonly demand: Demand;
  /** Monotonic, ms. */
  readonly since: number;
  readonly lease?: ChargedLease | undefined;
}

/**
 * Whether the job may use room that is kept for the lender. Only a smaller attempt borrows, so two jobs never borrow from each other. A
 * suspension would not give a GPU back.
 */
export function mayBorrow(node: FleetNode, { demand }: PlaceableJob, { job: { demand: large } }: Lender): boolean {
  if (demand.gpus > 0 || interruptionBar(node, demand) !== null) return false;
  return demand.cores < large.cores || (demand.cores <= Math.min(1, large.cores) && (large.gpus > 0 || demand.memoryMiB < large.memoryMiB));
}

/** Whether the attempt started in the lender's room, and must give it back even if that leaves its party below its share. */
export function mustGiveBack(
  shares: Shares,
  { job, since, lease }: Lender,
  { jobInfo, startedAt, borrowed }: ChargedLease,
  lost?: ShareUsage,
): boolean {
  if (lease?.displaced?.cause === 'loan') return startedAt >= since && jobInfo !== job;
  const borrowing = borrowed?.find((one) => one.job === job && one.since === since);
  if (borrowing === undefined) return false;
  if (lease === undefined) return borrowing.wasAhead || precedence(shares, job, jobInfo) <= 0;
  // The borrower could displace the resumed attempt again, unless that attempt's party stays ahead.
  return jobInfo.demand.cores < job.demand.cores && precedence(shares, job, jobInfo, lost) <= 0;
}

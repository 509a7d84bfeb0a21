import { awaitedLoad, type FleetNode } from '../fleet-node.ts';
import type { Fleet } from '../fleet.ts';
import { isBlockedByModels, roomBlock, shardBlock } from '../hard-filters.ts';
import { byUrgency, type PlaceableJob } from '../job-order.ts';
import { type Displacement, freedBy, type PendingAssignment } from '../lease.ts';
import type { ShardRequest } from '../shard-request.ts';
import { type Means, RoomFinder, type RoomPlan } from './find-room.ts';
import { Line } from './line.ts';
import { fits, type Reservation } from './reservations.ts';
import { couldServe, reserve } from './reserve.ts';
import { type Lender, mayTake } from './rights.ts';
import { isFirstSession, isOverbooked } from './sessions.ts';
import { usageOf } from './shares.ts';
import type { Wait } from './waits.ts';

/** The most jobs of one shape (the same person, priority and demand) that a review serves. The others follow in the next review. */
const JOBS_PER_SHAPE = 16;
/** A job must start this soon after its room is free. */
const GRANT_MS = 10_000;

export interface ReviewOptions {
  /** Wall clock, ms. */
  readonly at: number;
  /** The waits that a probe has just confirmed. Room is made only for those. */
  readonly confirmed: ReadonlySet<Wait>;
  /** False while another coordinator may make room for the job. */
  readonly mayTake: (job: PlaceableJob) => boolean;
}

interface WaitingJob {
  readonly job: PlaceableJob;
  readonly wait: Wait;
  /** The number of the job's shards that have found room in this review. */
  served: number;
  /** The machines that may run the job's further shards. */
  able?: readonly FleetNode[];
}

/**
 * One pass over the work that has no room (docs/internals/placement.md). It suspends, releases, resumes and reserves, but leases nothing.
 */
export class SharingReview {
  /** The machines whose displaced or released attempts have changed. */
  readonly changed = new Set<FleetNode>();
  /** When time alone may change the outcome. Monotonic, ms. */
  nextAt = Infinity;
  readonly #fleet: Fleet;
  readonly #options: ReviewOptions;
  readonly #finder: RoomFinder;
  /** The attempts that the next round is expected to lease. They count during the review, so that no room is made twice. */
  readonly #expected: PendingAssignment[] = [];
  readonly #failedShapes = new Set<string>();

  constructor(fleet: Fleet, options: ReviewOptions) {
    this.#fleet = fleet;
    this.#options = options;
    this.#finder = new RoomFinder(fleet);
  }

  run(): this {
    const { shares, held, reservations } = this.#fleet;
    this.#endReservations();
    this.#serveSessions();
    this.#serveModels();
    const displaced = [...held.displaced.keys()].flatMap((node) => reservations.displacedOn(node));
    new Line(shares, [...displaced, ...this.#waitingJobs()]).serve((item) => {
      if ('wait' in item) return this.#serveShard(item) ? 'again' : 'done';
      this.#resume(item);
      return 'done';
    });
    for (const expected of this.#expected) held.unassign(expected);
    return this;
  }

  #endReservations(): void {
    const { reservations, waits, quotas, reputations, held, now } = this.#fleet;
    reservations.dropWhere((reservation, node) => {
      const { job, demand } = reservation;
      if (waits.of(job.job)?.since == null || reputations.block(node, job, this.#options.at) !== null) return true;
      if (reservations.granted.get(node) !== reservation) return quotas.isOverQuota(job) || !couldServe(node, demand);
      if (held.on(node).some(({ isLeaving }) => isLeaving)) reservation.until = now() + GRANT_MS;
      if (!this.#isPast(reservation.until)) return false;
      waits.roomWentUnused(job.job);
      return true;
    });
  }

  #serveSessions(): void {
    for (const node of [...this.#fleet.held.sessions.keys()].filter(isOverbooked)) {
      const plan = this.#finder.recallForSessions(node);
      if (plan.suspended.length > 0) this.#apply(plan);
    }
  }

  /**
   * Makes room for the models that wait for memory. A model serves everyone and needs no slot, so no share limits the memory that its
   * requests get.
   */
  #serveModels(): void {
    for (const node of this.#fleet.nodes.values()) {
      const load = awaitedLoad(node);
      if (load === undefined) continue;
      const planBy = (by: Means, afterMs: number): RoomPlan | undefined =>
        this.#isPast(load.since + afterMs) ? this.#finder.planOn(node, by, (...gone) => load.fitsWithout(freedBy(...gone))) : undefined;
      const plan = planBy('suspend', this.#fleet.times.awaited) ?? planBy('release', this.#fleet.times.room);
      if (plan !== undefined) this.#apply(plan);
    }
  }

  #waitingJobs(): WaitingJob[] {
    const waiting = [...this.#fleet.waits.all()].filter(({ found }) => found !== undefined);
    const kindOf = ({ job, shape, found }: Wait): string => (found !== undefined && hasOwnRestrictions(found.first) ? job.job : shape);
    const chosen = [...Map.groupBy(waiting, kindOf).values()].flatMap((alike) =>
      alike.sort((a, b) => byUrgency(a.job, b.job)).slice(0, JOBS_PER_SHAPE),
    );
    return chosen.map((wait) => ({ job: wait.job, wait, served: 0 }));
  }

  /** Finds or makes room for the job's next shard, or reserves a machine. Returns whether the shard after it should be tried. */
  #serveShard(item: WaitingJob): boolean {
    const fleet = this.#fleet;
    const { job, wait } = item;
    const { at, confirmed } = this.#options;
    if (wait.found === undefined || item.served >= wait.found.count) return false;
    const isFirst = isFirstSession(fleet.shares, job);
    if (this.#failedShapes.has(wait.shape) || fleet.quotas.isOverQuotaDespiteSuspensions(job, isFirst)) return false;
    const request = item.served === 0 ? wait.found.first : wait.found.last;
    const { large: demand = job.demand, ...bars } = request.bars;
    const waiter = { job, demand, since: wait.since ?? fleet.now(), index: demand.hasOwnLimit && request.candidate.index };
    const able =
      item.able ?? fleet.able(job, at).filter((node) => shardBlock(node, bars) === null && fleet.outlooks.block(node, job, at) === null);
    if (request === wait.found.last) item.able = able;
    item.served += 1;

    const hasQuota = fleet.shares.allows(job, 1, demand.gpus) && (!isFirst || fleet.shares.allowsCores(job));
    const free = hasQuota ? able.find((node) => this.#hasOrAwaitsRoom(node, waiter)) : undefined;
    const plan = free !== undefined || able.some((node) => isBlockedByModels(node, demand)) ? undefined : this.#findRoom(waiter, able);
    if (plan !== undefined && !(confirmed.has(wait) && this.#mayApply(plan, job))) {
      fleet.waits.probeNow(wait);
      return false;
    }
    if (plan !== undefined) this.#grant(plan, waiter);
    const node = free ?? plan?.node;
    if (node !== undefined) {
      this.#expected.push(fleet.held.assign(request, node));
      this.#finder.changed(node);
      return true;
    }
    if (item.served === 1 && !fleet.quotas.isOverQuota(job)) reserve(fleet, waiter, able);
    if (!hasOwnRestrictions(request) && able.length > 0) this.#failedShapes.add(wait.shape);
    return hasOwnRestrictions(request) && item.served === 1;
  }

  /** Whether the machine has room for the shard, or is still freeing the room that was granted to it. */
  #hasOrAwaitsRoom(node: FleetNode, { job, demand }: Lender): boolean {
    const { reservations } = this.#fleet;
    if (roomBlock(node, demand) === null) return !reservations.keeps(node, job);
    return reservations.granted.get(node)?.job === job && !this.#expected.some((one) => one.node === node && one.job === job);
  }

  #resume(waiter: Lender): void {
    const { held, reservations, shares, times } = this.#fleet;
    const { job, lease, since } = waiter;
    if (lease?.displaced === undefined || lease.isLeaving === true || reservations.granted.has(lease.node)) return;
    const { node, displaced } = lease;
    const isLoanOver = displaced.cause === 'loan' && this.#isPast(since + times.loan);
    if (!isLoanOver && !this.#isPast(displaced.until)) return;
    displaced.isOverdue = isLoanOver;
    // Other attempts may have taken its part of a quota meanwhile.
    if (!shares.allows(job) || !shares.mayResume(job)) displaced.cause ??= 'quota';
    // Two coordinators must not use the same free cores of a person.
    if (shares.maxCores(job) < Infinity && !(shares.mayResume(job) && this.#options.mayTake(job))) return;
    const hasQuota = displaced.cause !== 'quota' || shares.allows(job);
    const needsRoom = !hasQuota || !fits(node, waiter);
    if (needsRoom) {
      // Three parties that compete for different machines could take room in a circle, so the wait grows with each resumption.
      const isDue = displaced.cause === 'loan' ? isLoanOver : this.#isPast(since + times.room * (4 ** (lease.grants ?? 0) - 1));
      const plan = isDue ? this.#findRoom(waiter, [node]) : undefined;
      if (plan === undefined ? !(isDue && this.#mayExceedQuota(node, waiter)) : !this.#mayApply(plan, job)) return;
      if (plan !== undefined) this.#apply(plan, job);
      lease.grants = (lease.grants ?? 0) + 1;
    }
    lease.borrowed = needsRoom ? [] : reservations.borrowedBy(node, job);
    held.resume(lease);
    this.#markChanged(node);
  }

  /** Whether the attempt may resume above its tenant's quota, because it outranks a job that uses that quota on other machines. */
  #mayExceedQuota(node: FleetNode, waiter: Lender): boolean {
    const { jobs, shares, times } = this.#fleet;
    const { job, since } = waiter;
    if (!fits(node, waiter) || !this.#isPast(since + times.room)) return false;
    const tenantJobs = [...jobs.values()].filter((other) => other.tenant === job.tenant && shares.isRunning(other.job));
    return tenantJobs.some((other) => mayTake(shares, job, other, usageOf(other.demand)));
  }

  #findRoom(waiter: Lender, able: readonly FleetNode[]): RoomPlan | undefined {
    const { times } = this.#fleet;
    const { job, since, lease } = waiter;
    const means: Means[] = [];
    const isNew = lease === undefined;
    const isAwaited = job.demand.isAwaited || isFirstSession(this.#fleet.shares, job);
    if (this.#isPast(since + (isNew && isAwaited ? times.awaited : times.room))) means.push('suspend');
    if (isNew && this.#isPast(since + times.room)) means.push('release', 'loan');
    return this.#finder.find(waiter, able, means);
  }

  #mayApply({ by }: RoomPlan, job: PlaceableJob): boolean {
    return by === 'recall' || this.#options.mayTake(job);
  }

  #grant(plan: RoomPlan, waiter: Omit<Reservation, 'until'>): void {
    this.#apply(plan, waiter.job);
    this.#fleet.reservations.granted.set(plan.node, { ...waiter, until: this.#fleet.now() + GRANT_MS });
  }

  /** `job` is absent for a model, and for a session that ends its loan. */
  #apply({ node, suspended, released, by }: RoomPlan, job?: PlaceableJob): void {
    const { held, shares, yieldedToServer } = this.#fleet;
    let cause: Displacement['cause'];
    if (job !== undefined && !shares.allows(job)) cause = 'quota';
    if (by === 'loan') cause = 'loan';
    for (const lease of suspended) held.displace(lease, { cause, roomKeptFor: job?.demand.isAwaited === true ? job : undefined });
    for (const lease of released) held.release(lease);
    for (const { jobInfo, index } of job?.demand.policy.preemptsCallers === true ? [...suspended, ...released] : [])
      yieldedToServer.set(jobInfo, (yieldedToServer.get(jobInfo) ?? new Set<number>()).add(index));
    this.#markChanged(node);
  }

  #markChanged(node: FleetNode): void {
    this.changed.add(node);
    this.#finder.changed(node);
  }

  /** Whether the time has passed. If not, it lowers `nextAt` to that time, so that another review follows. */
  #isPast(time: number): boolean {
    if (time <= this.#fleet.now()) return true;
    this.nextAt = Math.min(this.nextAt, time);
    return false;
  }
}

/** Whether the shard can use fewer machines than the others of its shape. */
function hasOwnRestrictions({ bars }: ShardRequest): boolean {
  return bars.large !== undefined || bars.devices.size > 0;
}

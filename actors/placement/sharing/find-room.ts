import { mustLeave } from '#actors/services/scheduling/must-leave.ts';
import type { Obstacle } from '#contract/jobs/why-pending.ts';

import { type FleetNode, withoutModels } from '../fleet-node.ts';
import type { Fleet } from '../fleet.ts';
import type { PlaceableJob } from '../job-order.ts';
import { type ChargedLease, viewWithout } from '../lease.ts';
import { precedence } from './line.ts';
import { callersInTheWay, isProtectedCaller } from './model-callers.ts';
import { fits } from './reservations.ts';
import { interruptionBar, type Lender, mayRelease, mayTake, mayTakeOnLoan, mustGiveBack, type RoomUse, roomUseOf } from './rights.ts';
import { borrowersToSuspend } from './sessions.ts';
import { addUsage, NO_USAGE, partyOf, personOf, type ShareUsage } from './shares.ts';

/** The attempts that make room on one machine. */
export interface RoomPlan {
  readonly node: FleetNode;
  readonly suspended: readonly ChargedLease[];
  readonly released: readonly ChargedLease[];
  readonly by: Means;
}

/**
 * How room is made. `recall` suspends only borrowers: attempts that started in room that was kept for the waiting work. The other means may
 * do that too. `loan` briefly suspends one attempt although its party is within its share.
 */
export type Means = 'recall' | 'suspend' | 'release' | 'loan';

/** Attempts that occupy room, grouped by their job. */
type Holders = readonly (readonly [PlaceableJob, readonly ChargedLease[]])[];

/** The attempts of a machine that may be interrupted, the newest first, and the machine as it would be without them. */
interface Interruptible {
  readonly leases: readonly ChargedLease[];
  readonly releasable: readonly ChargedLease[];
  readonly allSuspended: FleetNode;
  readonly emptiest: FleetNode;
}

/** Finds the attempts that should make room. A `Lender` is the work that waits for it. Changes nothing, and serves one review. */
export class RoomFinder {
  readonly #fleet: Fleet;
  readonly #machines = new Map<FleetNode, Partial<Record<RoomUse, Interruptible>>>();
  /** Kept for the further shards of a job, which ask with the same list of machines. */
  readonly #holders = new WeakMap<readonly FleetNode[], Partial<Record<Means, Holders>>>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  changed(node: FleetNode): void {
    this.#machines.delete(node);
  }

  /** A plan that recalls borrowers, or else uses the first of `means` that works. The job that is last in line gives up room first. */
  find(waiter: Lender, nodes: readonly FleetNode[], means: readonly Means[]): RoomPlan | undefined {
    const { collecting } = this.#fleet.reservations;
    const own = waiter.lease?.node ?? nodes.find((node) => collecting.get(node)?.job === waiter.job);
    const isLent =
      own !== undefined &&
      (waiter.lease?.displaced?.cause === 'loan' || this.#interruptibleOn(own).leases.some(({ borrowed }) => borrowed?.length));
    const recall = isLent ? this.#planFor(waiter, own, 'recall') : undefined;
    if (recall !== undefined) return recall;
    for (const by of means) {
      const tried = new Set<FleetNode>();
      const giving = this.#holdersOn(nodes, waiter, by).filter(([holder]) => this.#mayTakeFrom(waiter.job, by, holder, NO_USAGE));
      for (const [, ofHolder] of giving.sort(([a], [b]) => this.#interruptionOrder(a, b, waiter.job))) {
        for (const lease of ofHolder) {
          if (tried.has(lease.node) || (lease.displaced && by !== 'release') || !this.#mayInterrupt(waiter, by, lease, [])) continue;
          tried.add(lease.node);
          const plan = this.#planFor(waiter, lease.node, by);
          if (plan !== undefined) return plan;
        }
      }
    }
    return undefined;
  }

  /** Why none of `nodes` makes room for the work, however long it waits; empty if one does, and undefined if they run nothing. */
  obstacles(waiter: Lender, nodes: readonly FleetNode[]): Obstacle[] | undefined {
    const { job } = waiter;
    const { held, reservations } = this.#fleet;
    if (nodes.some((node) => reservations.granted.get(node)?.job === job)) return [];
    if (this.find(waiter, nodes, ['suspend', 'release', 'loan']) !== undefined) return [];
    const obstacleOf = (lease: ChargedLease): Obstacle => {
      const { node, jobInfo } = lease;
      if (!this.#mayInterrupt(waiter, 'release', lease, []))
        return jobInfo.tenant === job.tenant && jobInfo.priority > job.priority ? 'priority' : 'share';
      const keepsProgress =
        !this.#mayRelease(lease, roomUseOf(waiter)) && !fits(this.#interruptibleOn(node, roomUseOf(waiter)).emptiest, waiter);
      return interruptionBar(node, jobInfo.demand, roomUseOf(waiter)) ?? (keepsProgress ? 'progress' : 'share');
    };
    const obstaclesOn = (node: FleetNode): Obstacle[] =>
      callersInTheWay(this.#fleet, waiter.demand, node).length > 0 ? ['callers'] : held.on(node).map(obstacleOf);
    const obstacles = new Set(nodes.flatMap(obstaclesOn));
    return obstacles.size === 0 ? undefined : [...obstacles];
  }

  /** Releases only those attempts whose suspension would not be enough. `waiter` is absent for a model. */
  planOn(
    node: FleetNode,
    by: Means,
    isEnough: (suspended: readonly ChargedLease[], released: readonly ChargedLease[]) => boolean,
    waiter?: Lender,
  ): RoomPlan | undefined {
    const isReleasable = (lease: ChargedLease): boolean => by === 'release' && this.#mayRelease(lease, roomUseOf(waiter));
    const isEnoughWith = (interrupted: readonly ChargedLease[], released: readonly ChargedLease[]): boolean =>
      isEnough(except(interrupted, released), released);
    const { leases } = this.#interruptibleOn(node, roomUseOf(waiter));
    const candidates = leases.filter((lease) => lease.displaced === undefined || isReleasable(lease));
    candidates.sort(
      (a, b) => Number(isReleasable(b)) - Number(isReleasable(a)) || this.#interruptionOrder(a.jobInfo, b.jobInfo, waiter?.job),
    );
    const interrupted = mustLeave(
      candidates,
      (some) => isEnoughWith(some, some.filter(isReleasable)),
      (lease, chosen) => waiter === undefined || this.#mayInterrupt(waiter, by, lease, chosen),
    );
    if (interrupted === null || interrupted.length === 0) return undefined;
    const released = mustLeave(interrupted.filter(isReleasable), (some) => isEnoughWith(interrupted, some)) ?? [];
    return { node, suspended: except(interrupted, released), released, by };
  }

  /** Gives the sessions of an overbooked machine their cores back. */
  recallForSessions(node: FleetNode): RoomPlan {
    const running = this.#interruptibleOn(node).leases.filter(({ displaced }) => displaced === undefined);
    return { node, suspended: borrowersToSuspend(node, running), released: [], by: 'recall' };
  }

  /** The attempts with which a plan may begin, on the machines where these means could be enough. */
  #holdersOn(nodes: readonly FleetNode[], waiter: Lender, by: Means): Holders {
    const leasesOn = (node: FleetNode): readonly ChargedLease[] => {
      const { leases, releasable, allSuspended, emptiest } = this.#interruptibleOn(node, roomUseOf(waiter));
      if (by === 'release') return releasable.length > 0 && fits(emptiest, waiter) ? releasable : [];
      return fits(allSuspended, waiter) ? leases : [];
    };
    const holders = (): Holders => [...Map.groupBy(nodes.flatMap(leasesOn).sort(newestFirst), ({ jobInfo }) => jobInfo)];
    if (nodes.length === 1) return holders();
    const known = this.#holders.get(nodes) ?? {};
    this.#holders.set(nodes, known);
    return (known[by] ??= holders());
  }

  /** False if the room would go to another job, or to a displaced attempt of the same tenant. */
  #wouldGetRoom(node: FleetNode, { job, lease }: Lender): boolean {
    const { reservations, shares } = this.#fleet;
    const resumesFirst = ({ job: other }: Lender): boolean =>
      other === job
        ? lease === undefined
        : other.tenant === job.tenant && other.priority > job.priority && precedence(shares, other, job) < 0;
    return (reservations.granted.get(node)?.job ?? job) === job && !reservations.displacedOn(node).some(resumesFirst);
  }

  #planFor(waiter: Lender, node: FleetNode, by: Means): RoomPlan | undefined {
    const { job } = waiter;
    const { tenant } = job;
    if (!this.#wouldGetRoom(node, waiter)) return undefined;
    const needsQuota = waiter.lease === undefined || waiter.lease.displaced?.cause === 'quota';
    const { shares } = this.#fleet;
    const freed = (leases: readonly ChargedLease[]): ShareUsage => sumOf(leases.filter(({ jobInfo }) => jobInfo.tenant === tenant));
    const hasCoresWithout = (leases: readonly ChargedLease[]): boolean =>
      shares.allowsCores(job, job.demand.cores - sumOf(leases.filter(({ jobInfo }) => personOf(jobInfo) === personOf(job))).cores);
    // A resumption cannot wait for models to leave, because it follows the suspension at once.
    const base = waiter.lease === undefined ? withoutModels(node) : node;
    function isEnough(suspended: readonly ChargedLease[], released: readonly ChargedLease[]): boolean {
      const { slots } = freed([...suspended, ...released]);
      if (job.demand.policy.isAttended && !hasCoresWithout([...suspended, ...released])) return false;
      const hasQuota = !needsQuota || shares.allows(job, 1 - slots, waiter.demand.gpus - freed(released).gpus);
      return hasQuota && fits(viewWithout(base, suspended, released), waiter);
    }
    return this.planOn(node, by, isEnough, waiter);
  }

  #mayInterrupt(waiter: Lender, by: Means, lease: ChargedLease, chosen: readonly ChargedLease[]): boolean {
    const { shares, reservations } = this.#fleet;
    const { job } = waiter;
    if (job.demand.policy.preemptsCallers && isProtectedCaller(this.#fleet, lease, chosen)) return false;
    const lost = sumOf([lease, ...chosen.filter(({ jobInfo }) => partyOf(jobInfo, job) === partyOf(lease.jobInfo, job))]);
    const lender = waiter.lease === undefined ? reservations.collecting.get(lease.node) : waiter;
    if (lender?.job === job && mustGiveBack(shares, lender, lease, lost)) return true;
    return this.#mayTakeFrom(job, by, lease.jobInfo, lost) && (by !== 'loan' || (chosen.length === 0 && this.#isLoanDue(job, lease)));
  }

  #mayTakeFrom(job: PlaceableJob, by: Means, holder: PlaceableJob, lost: ShareUsage): boolean {
    const { shares, jobs } = this.#fleet;
    if (by === 'loan') return mayTakeOnLoan(shares, job, holder);
    // The suspended attempts of a paused job have no share that would protect their memory.
    if (by === 'release' && !jobs.has(holder.job) && !shares.isRunning(holder.job)) return true;
    return by !== 'recall' && mayTake(shares, job, holder, lost);
  }

  /**
   * A job gets at most one loan, and none while an earlier loan to the same person has ended in a suspension. Calls only wait until
   * the attempt has made up for its last loan.
   */
  #isLoanDue(job: PlaceableJob, { mayLendAgainAt = -Infinity }: ChargedLease): boolean {
    const { waits, held, now } = this.#fleet;
    if (now() < mayLendAgainAt) return false;
    if (job.demand.takesCalls === true) return true;
    if (waits.of(job.job)?.hasLeased === true && !job.demand.isAwaited) return false;
    return ![...held.displaced.values()].some((leases) => [...leases].some(({ jobInfo }) => personOf(jobInfo) === personOf(job)));
  }

  /** Attempts whose suspension would leave cores or GPUs idle are interrupted last. */
  #interruptionOrder(a: PlaceableJob, b: PlaceableJob, job: PlaceableJob | undefined): number {
    const { cores = 1, gpus = 0 } = job?.demand ?? {};
    const excessOf = ({ demand }: PlaceableJob): number => Number(demand.cores > cores) + Number(demand.gpus > gpus);
    return excessOf(a) - excessOf(b) || precedence(this.#fleet.shares, b, a);
  }

  #mayRelease(lease: ChargedLease, use: RoomUse): boolean {
    return mayRelease(lease, this.#fleet.now(), this.#fleet.times.young, use);
  }

  #interruptibleOn(node: FleetNode, use: RoomUse = 'job'): Interruptible {
    const known = this.#machines.get(node) ?? {};
    this.#machines.set(node, known);
    return (known[use] ??= this.#findInterruptible(node, use));
  }

  #findInterruptible(node: FleetNode, use: RoomUse): Interruptible {
    const all = this.#fleet.held.on(node);
    // The room of an earlier plan is not free yet. An attempt with a queue behind it is about to end.
    const isLeaving = all.some((lease) => lease.isLeaving);
    const leases = all.filter(
      ({ jobInfo, queue }) => !isLeaving && !queue?.waiting.size && interruptionBar(node, jobInfo.demand, use) === null,
    );
    const releasable = leases.filter((lease) => this.#mayRelease(lease, use));
    const allSuspended = viewWithout(withoutModels(node), leases);
    const emptiest = releasable.length === 0 ? allSuspended : viewWithout(withoutModels(node), except(leases, releasable), releasable);
    return { leases: leases.sort(newestFirst), releasable, allSuspended, emptiest };
  }
}

function newestFirst(a: ChargedLease, b: ChargedLease): number {
  return b.fence.seq - a.fence.seq;
}

function except(leases: readonly ChargedLease[], others: readonly ChargedLease[]): ChargedLease[] {
  return leases.filter((lease) => !others.includes(lease));
}

function sumOf(leases: readonly ChargedLease[]): ShareUsage {
  return leases.reduce((sum, { shareEntry }) => addUsage(sum, shareEntry?.usage), { ...NO_USAGE });
}

import { mustLeave } from '#actors/services/scheduling/must-leave.ts';
import type { Obstacle } from '#contract/jobs/why-pending.ts';

import { type FleetNode, withoutModels } from '../fleet-node.ts';
import type { Fleet } from '../fleet.ts';
import type { OpenJob } from '../job-order.ts';
import { type ChargedLease, viewWithout } from '../lease.ts';
import { precedence } from './line.ts';
import { fits } from './reservations.ts';
import { interruptionBar, type Lender, mayRelease, mayTake, mayTakeOnLoan, mustGiveBack } from './rights.ts';
import { addUsage, NO_USAGE, partyOf, personOf, type Usage } from './shares.ts';

/** The attempts that make room on one machine. */
export interface RoomPlan {
  readonly node: FleetNode;
  readonly suspended: readonly ChargedLease[];
  readonly released: readonly ChargedLease[];
  readonly isLoan?: boolean;
}

/** How far a search goes. Each includes the recall of borrowers. */
export type Means = 'recall' | 'suspend' | 'release' | 'loan';

/** Finds the attempts that should make room. It changes nothing, and serves one review. */
export class RoomFinder {
  readonly #fleet: Fleet;
  /** For each machine: the attempts that may be interrupted, the newest first, and the machine as it would be without all of them. */
  readonly #machines = new Map<FleetNode, { readonly leases: readonly ChargedLease[]; readonly emptiest: FleetNode }>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  changed(node: FleetNode): void {
    this.#machines.delete(node);
  }

  /** A plan on one of `nodes` by the first of `means` that has any. The holder that is last in line gives first. */
  find(waiter: Lender, nodes: readonly FleetNode[], means: readonly Means[]): RoomPlan | undefined {
    const { collecting } = this.#fleet.reservations;
    const open = means.length > 1 ? nodes : nodes.filter((node) => waiter.lease !== undefined || collecting.get(node)?.job === waiter.job);
    const leases = open.flatMap((node) => (fits(this.#machine(node).emptiest, waiter) ? this.#machine(node).leases : []));
    const holders = [...Map.groupBy(leases, (lease) => lease.open)].filter(([holder]) => holder !== waiter.job);
    for (const by of means) {
      const tried = new Set<FleetNode>();
      const giving = holders.filter(
        ([holder]) => by === 'recall' || by === 'loan' || mayTake(this.#fleet.shares, waiter.job, holder, NO_USAGE),
      );
      for (const [, ofHolder] of giving.sort(([a], [b]) => this.#givingOrder(a, b, waiter.job))) {
        for (const lease of ofHolder.sort(newestFirst)) {
          if (tried.has(lease.node) || !this.#mayGive(waiter, by, lease, [])) continue;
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
    if (this.find(waiter, nodes, ['recall', 'suspend', 'release', 'loan']) !== undefined) return [];
    const obstacleOf = (lease: ChargedLease): Obstacle => {
      const { node, open } = lease;
      if (!this.#mayGive(waiter, 'suspend', lease, []))
        return open.tenant === job.tenant && open.priority > job.priority ? 'priority' : 'share';
      const keepsProgress = !this.#mayRelease(lease) && !fits(this.#machine(node).emptiest, waiter);
      return interruptionBar(node, open.demand) ?? (keepsProgress ? 'progress' : 'share');
    };
    const obstacles = new Set(nodes.flatMap((node) => held.on(node).map(obstacleOf)));
    return obstacles.size === 0 ? undefined : [...obstacles];
  }

  /** Releases only those attempts whose suspension would not be enough. `waiter` is absent for a model. */
  planOn(
    node: FleetNode,
    by: Means,
    isEnough: (suspended: readonly ChargedLease[], released: readonly ChargedLease[]) => boolean,
    waiter?: Lender,
  ): RoomPlan | undefined {
    const releases = (lease: ChargedLease): boolean => by === 'release' && this.#mayRelease(lease);
    const isEnoughWith = (gone: readonly ChargedLease[], released: readonly ChargedLease[]): boolean =>
      isEnough(except(gone, released), released);
    const candidates = this.#machine(node).leases.filter((lease) => lease.displaced === undefined || releases(lease));
    candidates.sort((a, b) => Number(releases(b)) - Number(releases(a)) || this.#givingOrder(a.open, b.open, waiter?.job));
    const gone = mustLeave(
      candidates,
      (some) => isEnoughWith(some, some.filter(releases)),
      (lease, chosen) => waiter === undefined || this.#mayGive(waiter, by, lease, chosen),
    );
    if (gone === null || gone.length === 0) return undefined;
    const released = mustLeave(gone.filter(releases), (some) => isEnoughWith(gone, some)) ?? [];
    return { node, suspended: except(gone, released), released, isLoan: by === 'loan' };
  }

  #planFor(waiter: Lender, node: FleetNode, by: Means): RoomPlan | undefined {
    const { tenant } = waiter.job;
    const slotsLeft = this.#fleet.shares.slotsLeft(tenant);
    // A resumption cannot wait for models to leave, because it follows the suspension at once.
    const base = waiter.lease === undefined ? withoutModels(node) : node;
    function isEnough(suspended: readonly ChargedLease[], released: readonly ChargedLease[]): boolean {
      const { slots } = sumOf([...suspended, ...released].filter(({ open }) => open.tenant === tenant));
      return slotsLeft + slots >= 1 && fits(viewWithout(base, suspended, released), waiter);
    }
    return this.planOn(node, by, isEnough, waiter);
  }

  #mayGive(waiter: Lender, by: Means, lease: ChargedLease, chosen: readonly ChargedLease[]): boolean {
    const { shares, reservations } = this.#fleet;
    const { job } = waiter;
    const lost = sumOf([lease, ...chosen.filter(({ open }) => partyOf(open, job) === partyOf(lease.open, job))]);
    const lender = waiter.lease === undefined ? reservations.collecting.get(lease.node) : waiter;
    if (lender?.job === job && mustGiveBack(shares, lender, lease, lost)) return true;
    if (by === 'loan') return chosen.length === 0 && this.#isLoanDue(job, lease) && mayTakeOnLoan(shares, job, lease.open);
    return by !== 'recall' && mayTake(shares, job, lease.open, lost);
  }

  /** A job gets one loan, and none while an earlier one of its person has ended in a suspension. Calls cannot wait for that. */
  #isLoanDue(job: OpenJob, { lendsAt = -Infinity }: ChargedLease): boolean {
    const { waits, held, now } = this.#fleet;
    if (job.demand.takesCalls === true) return true;
    if (now() < lendsAt || (waits.of(job.job)?.hasLeased === true && !job.demand.isAwaited)) return false;
    return ![...held.displaced.values()].some((leases) => [...leases].some(({ open }) => personOf(open) === personOf(job)));
  }

  /** Attempts whose suspension would leave cores or GPUs idle give last. */
  #givingOrder(a: OpenJob, b: OpenJob, job: OpenJob | undefined): number {
    const { cores = 1, gpus = 0 } = job?.demand ?? {};
    const isLarger = ({ demand }: OpenJob): number => Number(demand.cores > cores) + Number(demand.gpus > gpus);
    return isLarger(a) - isLarger(b) || precedence(this.#fleet.shares, b, a);
  }

  #mayRelease(lease: ChargedLease): boolean {
    return mayRelease(lease, this.#fleet.now(), this.#fleet.times.young);
  }

  #machine(node: FleetNode): { readonly leases: readonly ChargedLease[]; readonly emptiest: FleetNode } {
    const known = this.#machines.get(node);
    if (known !== undefined) return known;
    const all = this.#fleet.held.on(node);
    // The room of an earlier plan is not free yet. An attempt with a queue behind it is about to end.
    const isLeaving = all.some((lease) => lease.isLeaving);
    const leases = all.filter(({ open, queue }) => !isLeaving && !queue?.waiting.size && interruptionBar(node, open.demand) === null);
    const released = leases.filter((lease) => this.#mayRelease(lease));
    const machine = { leases: leases.sort(newestFirst), emptiest: viewWithout(withoutModels(node), except(leases, released), released) };
    this.#machines.set(node, machine);
    return machine;
  }
}

function newestFirst(a: ChargedLease, b: ChargedLease): number {
  return b.fence.seq - a.fence.seq;
}

function except(leases: readonly ChargedLease[], others: readonly ChargedLease[]): ChargedLease[] {
  return leases.filter((lease) => !others.includes(lease));
}

function sumOf(leases: readonly ChargedLease[]): Usage {
  return leases.reduce((sum, { stake }) => addUsage(sum, stake?.usage), { ...NO_USAGE });
}

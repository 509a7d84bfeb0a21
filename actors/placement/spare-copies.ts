import type { AttemptRecall } from '#actors/job/job-events.protocol.ts';
import { chooseForCopy, isWorthCopy, isWorthMove, type Outlook, type Wish } from '#actors/services/scheduling/wishes.ts';
import type { CopyRequest } from '#store/claims.ts';
import type { MachineEstimate } from '#actors/services/scheduling/estimates.ts';
import { mustLeave } from '#actors/services/scheduling/must-leave.ts';

import type { FleetNode } from './fleet-node.ts';
import type { Fleet } from './fleet.ts';
import { hasRoomAlone, roomBlock, shardBlock } from './hard-filters.ts';
import { type ChargedLease, isCharged, viewWithout } from './lease.ts';
import { byUrgency, type PlaceableJob } from './job-order.ts';
import type { ShardRequest } from './shard-request.ts';
import { precedence } from './sharing/line.ts';

/** A recall asks a job to stop an attempt. It may be lost, so it is repeated after this time. Until then the machine gets no copy. */
const RECALL_MS = 2_000;
/** A wish that found no machine is examined again after this time, or with its job's next outlook. */
const RESCAN_MS = 5_000;
/** The most machines that are compared for one job's copies. */
const MAX_COMPARED_MACHINES = 512;

interface Offer extends MachineEstimate {
  readonly node: FleetNode;
}

/** A wish that a machine of this coordinator may serve. */
export interface WantedCopy extends CopyRequest {
  readonly wish: Wish;
  /** The machines that nothing else needs. */
  readonly free: readonly Offer[];
  /** The machines that less urgent jobs or other tenants occupy, if the shard may wait for them. */
  readonly busy: readonly Offer[];
}

/** Gives spare capacity to copies, takes it back for other work, and finds the suspended attempts that should move (decision 0091). */
export class SpareCopies {
  /** The jobs whose wishes are examined in the next round for copies. */
  readonly due = new Set<string>();
  #rescannedAt = -Infinity;
  readonly #fleet: Fleet;
  readonly #recalls: AttemptRecall[] = [];
  /** When each spare attempt, and its machine, was last needed for other work. */
  readonly #recalledAt = new WeakMap<ChargedLease | FleetNode, number>();
  readonly #served = new WeakSet<Wish>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  rescan(): void {
    if (this.#fleet.now() - this.#rescannedAt < RESCAN_MS) return;
    this.#rescannedAt = this.#fleet.now();
    for (const { job, wishes } of this.#fleet.outlooks.all()) if (wishes.length > 0) this.due.add(job);
  }

  takeRecalls(): AttemptRecall[] {
    return this.#recalls.splice(0);
  }

  /** The attempts on this coordinator's machines that are spare, because a copy or the original has made more progress. */
  spares(): ChargedLease[] {
    const { outlooks, held } = this.#fleet;
    return outlooks.all().flatMap(({ spares }) => spares.flatMap((fence) => held.working(fence) ?? []).filter(isCharged));
  }

  /** The machines among those of `spares` that the job could use. */
  yieldingTo(job: PlaceableJob, spares: readonly ChargedLease[], at: number): FleetNode[] {
    return spares.flatMap(({ node }) => (this.#couldUse(node, job, at) ? node : []));
  }

  /** Recalls enough spare attempts to make room for these shards, which have found no capacity or no quota. */
  recallSparesFor(requests: readonly ShardRequest[], at: number): void {
    const { quotas, reservations } = this.#fleet;
    const spares = this.spares();
    if (spares.length === 0) return;
    // Spare attempts that are already leaving are counted first.
    const left = new Set(spares.toSorted((a, b) => Number(this.#isRecalled(b)) - Number(this.#isRecalled(a))));
    const byNode = Map.groupBy(left, ({ node }) => node);
    const unserved = new Set<string>();
    for (const { job, bars: all } of requests) {
      // A shard's own demand is compared with the machine as it is without the spare attempts.
      const { large: demand = job.demand, ...bars } = all;
      const need = `${job.job} ${demand.hasOwnLimit && demand.memoryMiB} ${demand.inputMiB}`;
      if (unserved.has(need)) continue;
      let leaving: readonly ChargedLease[] = [];
      if (quotas.isOverQuota(job)) leaving = [...left].filter(({ jobInfo }) => quotas.isHeldBy(job, jobInfo)).slice(0, 1);
      for (const [node, ofNode] of quotas.isOverQuota(job) ? [] : byNode) {
        const own = ofNode.filter((spare) => left.has(spare));
        if (own.length === 0 || shardBlock(node, bars) !== null || !this.#couldUse(node, job, at)) continue;
        const enough = mustLeave(own, (gone) => roomBlock(viewWithout(node, [], gone), demand) === null);
        leaving = enough ?? (reservations.collecting.get(node)?.job === job ? own : []);
        if (leaving.length > 0) break;
      }
      if (leaving.length === 0 && bars.devices.size === 0) unserved.add(need);
      for (const spare of leaving) {
        left.delete(spare);
        if (this.#isRecalled(spare)) continue;
        for (const key of [spare, spare.node]) this.#recalledAt.set(key, this.#fleet.now());
        this.#recalls.push({ job: spare.job, fences: [spare.fence], why: 'spare' });
      }
    }
  }

  /** The wishes that are worth a claim now, those of the most urgent job first. */
  wanted(at: number): WantedCopy[] {
    if (this.due.size === 0) return [];
    const { jobs, outlooks, aside, quotas, reservations } = this.#fleet;
    // A copy would take the quota with which its original can resume.
    const yieldsQuota = reservations.awaitingQuota();
    const wishing = [...this.due].flatMap((job) => jobs.get(job) ?? []).filter((job) => !yieldsQuota(job));
    this.due.clear();
    const asking = [...jobs.values()].filter((job) => !aside.has(job.job) && quotas.mayAllowClaim(job));
    const isSpare = (node: FleetNode): boolean =>
      !this.#isRecalled(node) && reservations.lendersOn(node).length === 0 && !asking.some((job) => this.#fleet.hasRoom(node, job, at));
    return wishing.sort(byUrgency).flatMap((job) => this.#wantedBy(job, outlooks.of(job.job)?.wishes ?? [], isSpare, at));
  }

  /** The machine for a copy. If the shard can have none, it may be moved instead. `taken` are the machines for which shards have moved. */
  serve(
    { wish, free, busy }: WantedCopy,
    request: ShardRequest,
    round: { at: number; random: () => number; taken: Set<FleetNode> },
  ): FleetNode | undefined {
    const fleet = this.#fleet;
    const { job, bars, candidate } = request;
    const { at, taken } = round;
    const mayTake = ({ node }: Offer): boolean => !taken.has(node) && shardBlock(node, bars) === null;
    const machines = free.filter(mayTake).filter(({ node }) => fleet.nodes.get(node.device) === node && fleet.hasRoom(node, job, at));
    const mayCopy = candidate.wanted > 0 && !fleet.quotas.isOverQuota(job);
    const copy = mayCopy ? chooseForCopy(wish, machines, round.random()) : undefined;
    const target = copy ?? [...machines, ...busy.filter(mayTake)].find((machine) => isWorthMove(wish, machine));
    if (target !== undefined) this.#served.add(wish);
    if (target === undefined || copy !== undefined) return copy?.node;
    taken.add(target.node);
    this.#recalls.push({ job: job.job, fences: wish.fences, why: 'move' });
    return undefined;
  }

  #wantedBy(job: PlaceableJob, wishes: Outlook['wishes'], isSpare: (node: FleetNode) => boolean, at: number): WantedCopy[] {
    const fleet = this.#fleet;
    const free: Offer[] = [];
    const occupied: Offer[] = [];
    const mayQueue = wishes.some(({ move }) => move?.mayQueue);
    const offerOf = (node: FleetNode, busyMs = 0): Offer => ({ ...fleet.outlooks.machineOf(node, job.job, at), node, busyMs });
    for (const node of fleet.nodes.values()) {
      if (free.length === MAX_COMPARED_MACHINES) break;
      if (fleet.hasRoom(node, job, at)) {
        if (isSpare(node)) free.push(offerOf(node));
      } else if (mayQueue && occupied.length < MAX_COMPARED_MACHINES && this.#couldUse(node, job, at)) {
        const outranked = fleet.held
          .on(node)
          .map(({ jobInfo }) => jobInfo)
          .filter((other) => other !== job && (other.tenant !== job.tenant || precedence(fleet.shares, job, other) < 0));
        const busyMs = Math.min(...outranked.map((other) => fleet.outlooks.of(other.job)?.workMs ?? Infinity));
        if (busyMs < Infinity) occupied.push(offerOf(node, busyMs));
      }
    }
    return wishes.flatMap((wish) => {
      const own = wish.fences.map((fence) => fleet.held.working(fence)?.node);
      const busy = wish.move?.mayQueue === true ? occupied : [];
      const isWorth = (offer: Offer): boolean => !own.includes(offer.node) && (isWorthCopy(wish, offer) || isWorthMove(wish, offer));
      if (this.#served.has(wish) || !(free.some(isWorth) || busy.some(isWorth))) return [];
      return { job: job.job, shardId: wish.shardId, group: wish.group, leased: wish.fences.length, wish, free, busy };
    });
  }

  #couldUse(node: FleetNode, job: PlaceableJob, at: number): boolean {
    return this.#fleet.mayUse(node, job, at) && this.#fleet.outlooks.block(node, job, at) === null && hasRoomAlone(node, job.demand);
  }

  #isRecalled(key: ChargedLease | FleetNode): boolean {
    return this.#fleet.now() - (this.#recalledAt.get(key) ?? -Infinity) < RECALL_MS;
  }
}

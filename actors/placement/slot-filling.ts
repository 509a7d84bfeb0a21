import { cacheKeyOf } from '#runtime/environments/cache-key.ts';
import type { Candidate } from '#store/claims.ts';
import type { QuotaLevels } from '#store/rules/quota.ts';

import { anyMachine, bestMachine } from './choose-machine.ts';
import type { Drawn } from './draws.ts';
import type { FleetNode } from './fleet-node.ts';
import type { Fleet } from './fleet.ts';
import { roomBlock, shardBlock, type ShardBars } from './hard-filters.ts';
import type { PlaceableJob } from './job-order.ts';
import type { PendingAssignment } from './lease.ts';
import type { Preferences } from './score.ts';
import { addAttempt, fillingKeyOf, type ShardRequest } from './shard-request.ts';
import { Line } from './sharing/line.ts';

/** The weight of one attempt in the moving average of the cores per GPU. */
const MOVING_AVERAGE_WEIGHT = 0.01;

export interface PlaceOptions {
  readonly at: number;
  readonly random: () => number;
  /** No further shard is placed after this many attempts. */
  readonly limit?: number;
  /** The quotas that limit the candidates. */
  readonly rooms?: QuotaLevels | undefined;
}

interface DrawnJob {
  readonly job: PlaceableJob;
  /** The job's locked shards in reverse order, so that `pop` returns the next one. */
  readonly candidates: Candidate[];
  /** The machines that had room when the job's first shard was placed. */
  nodes?: readonly FleetNode[];
  startingClasses?: ShardBars['alike'];
}

/**
 * Gives the free slots of one round to shards, in the order of the line. A shard without votes or barred devices goes to the machine with
 * the best score. Every other attempt goes to a random eligible machine, so that no device can choose whom it votes with.
 */
export class SlotFilling {
  readonly assigned: PendingAssignment[] = [];
  /** The shards that still need attempts. */
  readonly left: ShardRequest[] = [];
  /** The jobs of which a shard found no capacity. */
  readonly unplaced = new Set<string>();
  readonly #fleet: Fleet;
  readonly #options: PlaceOptions;
  /** While demand exceeds capacity: the machines that are being filled, by `fillingKeyOf`. */
  #filling: Map<string, FleetNode> | null = null;

  constructor(fleet: Fleet, options: PlaceOptions) {
    this.#fleet = fleet;
    this.#options = options;
  }

  /** Whether the round has at least as many attempts to place as free slots. */
  get isCrowded(): boolean {
    return this.#filling !== null;
  }

  /** Assigns slots to the candidates. Returns false if it stopped early, which leaves the remaining slots to the next round. */
  fill(candidates: readonly Candidate[], { room, forSlots }: Drawn): boolean {
    const fleet = this.#fleet;
    const { at, limit = Infinity } = this.#options;
    const byJob = Map.groupBy(candidates, ({ job }) => job);
    // More capacity may be free by now, but shards were drawn only for `room`.
    if (candidates.reduce((sum, { wanted }) => sum + wanted, 0) >= fleet.freeSlots(Math.min(limit, room))) this.#filling = new Map();
    // A lane that has placed its whole draw may have further shards that come before those of the others.
    const lastDrawn = new Set(
      byJob.size < 2 ? [] : forSlots.map((draw) => draw.jobs.flatMap((job) => byJob.get(job) ?? [])[draw.limit - 1]),
    );
    const jobs = [...byJob].flatMap(([id, ofJob]): DrawnJob | [] => {
      const job = fleet.jobs.get(id);
      return job === undefined ? [] : { job, candidates: ofJob.reverse() };
    });
    return new Line(fleet.shares, jobs, fleet.quotas).serve((drawn) => {
      const { job } = drawn;
      const candidate = drawn.candidates.pop();
      if (candidate === undefined) return 'done';
      drawn.nodes ??= fleet.withRoom(job, at);
      drawn.startingClasses ??= fleet.startingClasses(job, at);
      const request = fleet.requestOf(candidate, job, at, drawn.startingClasses);
      if (this.assigned.length >= limit || (drawn.nodes.length > 0 && this.#wouldSplitBatch(request, limit - this.assigned.length)))
        return 'stop';
      if (drawn.nodes.length > 0) this.#placeShard(request, drawn.nodes);
      if (request.placed < candidate.wanted) this.left.push(request);
      if (request.placed > 0) return lastDrawn.has(candidate) ? 'stop' : 'again';
      // A job that a quota holds is not set aside, because any attempt that ends may free that quota.
      if (!fleet.quotas.isOverQuota(job)) this.unplaced.add(job.job);
      // Capacity only shrinks from here on: if a shard without barred devices found none, the other shards of its job find none either.
      if (request.bars.devices.size === 0 && request.bars.large === undefined && job.demand.classBy === null) drawn.nodes = [];
      return 'again';
    });
  }

  assign(request: ShardRequest, node: FleetNode): void {
    const fleet = this.#fleet;
    const { job } = request;
    const { hasWorker, followsWorker, cores, gpus } = job.demand;
    addAttempt(request, node);
    if (hasWorker === true && followsWorker !== true) fleet.workers.set(job, (fleet.workers.get(job) ?? new WeakSet()).add(node));
    if (gpus > 0) fleet.coresPerGpu += (cores / gpus - fleet.coresPerGpu) * MOVING_AVERAGE_WEIGHT;
    fleet.shares.served(job);
    const borrowed = fleet.reservations.borrowedBy(node, job);
    this.assigned.push({ ...fleet.held.assign(request, node), borrowed });
  }

  #placeShard(request: ShardRequest, nodes: readonly FleetNode[]): void {
    const { at, random } = this.#options;
    const { candidate, job, bars } = request;
    const { demand } = job;
    const environments = new Map(demand.environments.map(({ platform, id }) => [platform as string, cacheKeyOf(job.tenant, id)]));
    const speedOf = this.#fleet.outlooks.speedScores(job, candidate.index, at);
    const preferencesOf = (node: FleetNode): Preferences => ({
      credibility: this.#fleet.reputations.credibility(node, demand),
      coresPerGpu: this.#fleet.coresPerGpu,
      environment: environments.get(node.platform),
      hasWorker: this.#fleet.workers.get(job)?.has(node) === true,
      speed: speedOf(node),
    });
    const isNew = candidate.barred.length === 0 && candidate.again !== true;
    for (let n = 0; n < candidate.wanted; n++) {
      if (this.#fleet.quotas.isOverQuota(job)) return this.#fleet.quotas.keepFor(job);
      const fillingKey = this.#filling === null ? null : fillingKeyOf(candidate, n);
      const chooseMachine = (): FleetNode | undefined => {
        const unreserved = this.#fleet.reservations.openTo(job, nodes);
        return isNew && n === 0 ? bestMachine(unreserved, demand, bars, preferencesOf) : anyMachine(unreserved, demand, bars, random);
      };
      const node = this.#machineBeingFilled(job, fillingKey, bars) ?? chooseMachine();
      if (node === undefined) return;
      if (fillingKey !== null) this.#filling?.set(fillingKey, node);
      this.assign(request, node);
    }
  }

  /**
   * The machine that received the last attempt with this key, while it has capacity and demand exceeds capacity. Every slot is then filled
   * eventually, and the attempts that a machine gets together are sent, signed and recorded together.
   */
  #machineBeingFilled(job: PlaceableJob, fillingKey: string | null, bars: ShardBars): FleetNode | undefined {
    const node = fillingKey === null ? undefined : this.#filling?.get(fillingKey);
    if (node === undefined || roomBlock(node, job.demand) !== null || shardBlock(node, bars) !== null) return undefined;
    return this.#fleet.reservations.keeps(node, job) ? undefined : node;
  }

  /** Whether the last machine is full, and the `left` attempts of this round would not fill another. The next round then fills one. */
  #wouldSplitBatch({ candidate, job, bars }: ShardRequest, left: number): boolean {
    const fillingKey = this.#filling === null ? null : fillingKeyOf(candidate, 0);
    const last = fillingKey === null ? undefined : this.#filling?.get(fillingKey);
    return last !== undefined && left < candidate.wanted * last.slots && this.#machineBeingFilled(job, fillingKey, bars) === undefined;
  }
}

import type { Candidate } from '#store/claims.ts';

import { AppReputations } from './app-reputations.ts';
import { DeviceRecord } from './device-record.ts';
import { FailedShards } from './failed-shards.ts';
import type { FleetNode } from './fleet-node.ts';
import { hasRoomAlone, roomBlock, type ShardBars, shardBlock } from './hard-filters.ts';
import type { PlaceableJob } from './job-order.ts';
import { KnownQuotas } from './known-quotas.ts';
import { LeaseTable } from './lease-table.ts';
import { Outlooks } from './outlooks.ts';
import { PoolIndex } from './pool-index.ts';
import { SetAside } from './set-aside.ts';
import { barsOf, type ShardRequest } from './shard-request.ts';
import { Reservations } from './sharing/reservations.ts';
import { Shares } from './sharing/shares.ts';
import { WAIT_MS, Waits, type WaitTimes } from './sharing/waits.ts';

/** How many attempts may have vacated their slots with a vote that is not stored yet: enough for a few commits. */
export const MAX_VACATED = 2_000;

/** What placement knows, and where each job finds capacity. It is not persisted; sessions and jobs report again after a restart. */
export class Fleet {
  readonly nodes = new Map<string, FleetNode>();
  readonly byPools = new PoolIndex();
  readonly jobs = new Map<string, PlaceableJob>();
  readonly reputations = new AppReputations();
  readonly record = new DeviceRecord();
  readonly shares = new Shares();
  readonly quotas = new KnownQuotas(() => this.now());
  readonly failed = new FailedShards();
  readonly aside = new SetAside();
  /** For jobs with persistent workers: the machines that got an attempt, or with `followsWorker` the one that voted last. */
  readonly workers = new WeakMap<PlaceableJob, WeakSet<FleetNode>>();
  /** The indexes of each job's shards that have made room for a model server. */
  readonly yieldedToServer = new WeakMap<PlaceableJob, Set<number>>();
  /** A moving average of the cores that GPU attempts request per GPU. */
  coresPerGpu = 8;
  /** The leases that this coordinator's machines hold. */
  readonly held: LeaseTable;
  readonly reservations: Reservations;
  readonly waits: Waits;
  readonly times: WaitTimes;
  readonly outlooks: Outlooks;
  /** Monotonic, ms. */
  readonly now: () => number;
  /** The node on which the job last found capacity. */
  readonly #lastWithCapacity = new WeakMap<PlaceableJob, FleetNode>();
  /** The node that `allHaveSlots` last found without a free slot. */
  #lastFull: FleetNode | undefined;

  constructor(now: () => number = () => 0, times: WaitTimes = WAIT_MS) {
    this.times = times;
    this.now = now;
    this.outlooks = new Outlooks(now);
    this.held = new LeaseTable(this);
    this.waits = new Waits(now, times);
    this.reservations = new Reservations(this);
  }

  /** The slots that may be filled now, counted up to `limit`. As backpressure, each unrecorded vote beyond MAX_VACATED blocks one slot. */
  freeSlots(limit = Number.POSITIVE_INFINITY): number {
    let free = -Math.max(0, this.held.vacated - MAX_VACATED);
    for (const node of this.nodes.values()) {
      if (this.hasSlot(node)) free += node.freeSlots;
      if (free >= limit) return limit;
    }
    return Math.max(0, free);
  }

  hasSlot(node: FleetNode): boolean {
    return node.freeSlots > 0 && !node.draining && !node.suspended;
  }

  allHaveSlots(): boolean {
    if (this.#lastFull !== undefined && this.nodes.get(this.#lastFull.device) === this.#lastFull && !this.hasSlot(this.#lastFull))
      return false;
    for (const node of this.nodes.values()) {
      if (this.hasSlot(node)) continue;
      this.#lastFull = node;
      return false;
    }
    return true;
  }

  /** Machines that may run the job, busy or not. */
  able(job: PlaceableJob, at: number): FleetNode[] {
    const groups = this.byPools.groupsFor(job.demand.scope);
    return groups.flatMap((nodes) => [...nodes].filter((node) => this.reputations.block(node, job, at) === null));
  }

  /** Machines that may run the job and have capacity now. */
  withRoom(job: PlaceableJob, at: number): FleetNode[] {
    const open: FleetNode[] = [];
    for (const nodes of this.byPools.groupsFor(job.demand.scope))
      for (const node of nodes) if (this.hasRoom(node, job, at)) open.push(node);
    return open;
  }

  hasRoomAnywhere(job: PlaceableJob, at: number): boolean {
    // A node that had capacity a moment ago usually still has.
    const hint = this.#lastWithCapacity.get(job);
    if (hint !== undefined && this.nodes.get(hint.device) === hint && this.hasRoom(hint, job, at)) return true;
    for (const nodes of this.byPools.groupsFor(job.demand.scope)) {
      for (const node of nodes) {
        if (!this.hasRoom(node, job, at)) continue;
        this.#lastWithCapacity.set(job, node);
        return true;
      }
    }
    return false;
  }

  hasRoom(node: FleetNode, job: PlaceableJob, at: number): boolean {
    return (
      roomBlock(node, job.demand) === null &&
      this.mayUse(node, job, at) &&
      this.outlooks.block(node, job, at) === null &&
      !this.reservations.keeps(node, job)
    );
  }

  mayUse(node: FleetNode, job: PlaceableJob, at: number): boolean {
    return this.reputations.block(node, job, at) === null;
  }

  /** The site of a device, even one that is not connected here; null if unknown. */
  siteOf(device: string): string | null {
    return this.nodes.get(device)?.site ?? this.record.siteOf(device);
  }

  /** A shard to place, with the machines that may not get it (`bars`) and its own demand if that exceeds its job's (`large`). */
  requestOf(candidate: Candidate, job: PlaceableJob, at: number, startingClasses?: ShardBars['alike']): ShardRequest {
    const owners = this.record.ownerBar(job.demand, candidate.barred);
    let large = this.failed.large(job.job, candidate.index);
    if (candidate.memoryMiB !== undefined && job.demand.measured !== undefined) {
      large = { ...(large ?? job.demand), memoryMiB: candidate.memoryMiB, measured: undefined, hasOwnLimit: true };
      this.failed.addLarge(job.job, candidate.index, large);
    }
    const bars = { owners, large, ...barsOf(candidate, job, (device) => this.siteOf(device), startingClasses) };
    for (const device of this.reputations.exclusions.barred(job.job, candidate.index, this.nodes)) bars.devices.add(device);
    const failed = this.failed.bar(job.job, candidate.index, at, (excluded) => this.#othersMayRun(job, bars, excluded, at));
    for (const device of failed) bars.devices.add(device);
    return { candidate, job, placed: 0, bars };
  }

  #othersMayRun(job: PlaceableJob, bars: ShardBars, excluded: ReadonlySet<string>, at: number): boolean {
    for (const node of this.nodes.values()) {
      if (excluded.has(node.device) || shardBlock(node, bars) !== null || !hasRoomAlone(node, job.demand)) continue;
      if (this.reputations.block(node, job, at) === null) return true;
    }
    return false;
  }

  /** The machine classes in which a new shard may start, if the job's shards must stay in one class. */
  startingClasses(job: PlaceableJob, at: number): ShardBars['alike'] {
    if (job.demand.classBy === null) return undefined;
    return this.record.startingClasses(job.demand, this.able(job, at), this.nodes);
  }
}

import { AppReputations } from './app-reputations.ts';
import { DeviceRecord } from './device-record.ts';
import { FailedShards } from './failed-shards.ts';
import { noUsage, type Usage } from './fair-share.ts';
import type { FleetNode } from './fleet-node.ts';
import { roomBlock } from './hard-filters.ts';
import { HeldRoom } from './held-room.ts';
import type { OpenJob } from './job-order.ts';
import { KnownQuotas } from './known-quotas.ts';
import { PoolIndex } from './pool-index.ts';
import { Reservation } from './reservation.ts';
import { SetAside } from './set-aside.ts';
import { TenantShares } from './tenant-shares.ts';
import { Outlooks } from './outlooks.ts';

/** How many votes may be unrecorded while their machines take new work: enough for a few commits. */
export const MAX_VACATED = 2_000;

/** What placement knows, and where each job finds capacity. It is not persisted; sessions and jobs report again after a restart. */
export class Fleet {
  readonly nodes = new Map<string, FleetNode>();
  readonly byPools = new PoolIndex();
  readonly jobs = new Map<string, OpenJob>();
  readonly reputations = new AppReputations();
  readonly record = new DeviceRecord();
  readonly tenants = new TenantShares();
  readonly quotas = new KnownQuotas();
  readonly failed = new FailedShards();
  readonly aside = new SetAside();
  readonly reservation = new Reservation();
  readonly total: Usage = noUsage();
  readonly held: HeldRoom;
  readonly outlooks: Outlooks;
  /** Monotonic, ms. */
  readonly now: () => number;
  /** The node on which the job last found capacity. */
  readonly #lastWithCapacity = new WeakMap<OpenJob, FleetNode>();
  /** The node that `allHaveSlots` last found without one. */
  #lastFull: FleetNode | undefined;

  constructor(now: () => number = () => 0) {
    this.now = now;
    this.outlooks = new Outlooks(now);
    this.held = new HeldRoom(this.tenants, this.quotas, now);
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
    return node.freeSlots > 0 && !node.draining && !node.suspended && !this.reservation.isEmptying(node);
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

  /** The tenant's weighted dominant share. The tenant with the smallest is served next. */
  shareOf(tenant: string, usage = this.tenants.usageOf(tenant)): number {
    return this.tenants.shareOf(tenant, usage, this.total);
  }

  /** Machines that may run the job, busy or not. */
  able(job: OpenJob, at: number): FleetNode[] {
    const groups = this.byPools.groupsFor(job.demand.scope);
    return groups.flatMap((nodes) => [...nodes].filter((node) => this.reputations.block(node, job, at) === null));
  }

  /** Machines that may run the job and have capacity now. */
  withRoom(job: OpenJob, at: number): FleetNode[] {
    const open: FleetNode[] = [];
    for (const nodes of this.byPools.groupsFor(job.demand.scope))
      for (const node of nodes) if (this.hasRoom(node, job, at)) open.push(node);
    return open;
  }

  anyRoom(job: OpenJob, at: number): boolean {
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

  hasRoom(node: FleetNode, job: OpenJob, at: number): boolean {
    return roomBlock(node, job.demand) === null && this.mayUse(node, job, at) && this.outlooks.block(node, job, at) === null;
  }

  mayUse(node: FleetNode, job: OpenJob, at: number): boolean {
    return this.reputations.block(node, job, at) === null && !this.reservation.keeps(node, job);
  }
}

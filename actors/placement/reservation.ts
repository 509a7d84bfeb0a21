import type { DeviceReason } from '#contract/jobs/why-pending.ts';

import type { Demand } from './demand.ts';
import { charge, fitsGpu, freeCores, freeMemoryMiB, type FleetNode, type MemoryShare, withoutModels } from './fleet-node.ts';
import { hasRoomAlone, isBlockedByModels, roomBlock } from './hard-filters.ts';
import type { OpenJob } from './job-order.ts';

/**
 * Reserves a machine for a job that needs more than one slot frees: several cores, much memory or a whole GPU. Otherwise small jobs
 * would refill every free slot, and the large job would starve.
 *
 * waiting ──no capacity for some seconds──▶ asked ──it is next in line──▶ reserved ──a lease──▶ waiting
 *
 * In `asked`, a claim checks whether the job needs an attempt, and whether it comes before all other work. If so, one machine takes no
 * other work until the job fits there. There is at most one reservation. It ends with the job's next lease on any machine, when the job
 * needs nothing more, or when the machine can no longer run it. It also expires, because running work may take days; another machine is
 * then reserved for twice as long. Backfilling schedulers treat the head of their queue alike (EASY; Lifka, JSSPP 1995).
 */
export class Reservation {
  readonly #waits = new Map<string, Wait>();
  #asked: OpenJob | null = null;
  #held: { readonly job: OpenJob; readonly node: FleetNode; readonly until: number; readonly index: number | undefined } | null = null;

  /** The job that the claim in flight is checking. */
  get asked(): OpenJob | null {
    return this.#asked;
  }

  get isHeld(): boolean {
    return this.#held !== null;
  }

  /** The memory that the models of the reserved machine must leave, once nothing else is in the job's way. */
  get eviction(): { readonly device: string; readonly share: MemoryShare } | null {
    if (this.#held === null || !isBlockedByModels(this.#held.node, this.#held.job.demand)) return null;
    const { node, job } = this.#held;
    const { memoryMiB, gpus } = charge(withoutModels(node), job.demand);
    const vramMiB = node.gpus.map((_, at) => gpus.find(({ index }) => index === at)?.memoryMiB ?? 0);
    return { device: node.device, share: { memoryMiB, vramMiB } };
  }

  foundRoom({ job }: OpenJob): void {
    if (this.#waits.size > 0 && this.#held?.job.job !== job) this.#waits.delete(job);
  }

  /** Returns whether the job has waited long enough for a check. `couldServe`: some machine could run it if it were empty. */
  foundNone({ job }: OpenJob, at: number, couldServe: () => boolean): boolean {
    const wait = this.#waits.get(job);
    if (wait === undefined) this.#waits.set(job, waitUntil(at + WAIT_MS));
    if (wait === undefined || this.#held !== null || at < wait.askAt) return false;
    wait.askAt = at + WAIT_MS;
    return couldServe();
  }

  ask(job: OpenJob | null): void {
    this.#asked = job;
  }

  /** Reserves a machine for the job. Of `machines`, which may run it, the closest to fitting is chosen; ties are random. `index`: only for this shard. */
  begin(job: OpenJob, machines: readonly FleetNode[], at: number, random: () => number, index?: number): void {
    const { holdMs, tried } = this.#waits.get(job.job) ?? waitUntil(at);
    const able = machines.filter((node) => couldServe(node, job.demand));
    if (able.every(({ device }) => tried.has(device))) tried.clear();
    const from = Math.floor(random() * able.length);
    let nearest: FleetNode | undefined;
    let max = Number.NEGATIVE_INFINITY;
    for (const node of [...able.slice(from), ...able.slice(0, from)]) {
      const part = isBlockedByModels(node, job.demand) ? 1 : partOf(node, job.demand);
      if (part <= max || tried.has(node.device)) continue;
      nearest = node;
      max = part;
    }
    if (nearest !== undefined) this.#held = { job, node: nearest, until: at + holdMs, index };
  }

  /** Ends the reservation if it has expired or can no longer help. */
  review(at: number, isOf: (job: OpenJob, node: FleetNode) => boolean): void {
    if (this.#held === null) return;
    const { job, node, until } = this.#held;
    if (at < until && couldServe(node, job.demand) && isOf(job, node)) return;
    const wait = this.#waits.get(job.job);
    if (wait !== undefined && at >= until) {
      wait.holdMs *= 2;
      wait.tried.add(node.device);
    }
    this.#held = null;
  }

  /** Called after a claim. A job that got its lease may reserve again without another wait. */
  settle(leased: Iterable<{ readonly job: string; readonly index: number }>, wantsNothing: (job: string) => boolean): void {
    for (const { job, index } of leased) {
      if (job !== this.#held?.job.job || index !== (this.#held.index ?? index)) continue;
      this.#held = null;
      this.#waits.set(job, waitUntil(Number.NEGATIVE_INFINITY));
    }
    for (const job of [this.#asked, this.#held?.job]) if (job && wantsNothing(job.job)) this.drop(job.job);
    this.#asked = null;
  }

  drop(job: string): void {
    this.#waits.delete(job);
    if (this.#held?.job.job === job) this.#held = null;
  }

  /** Whether the machine is reserved for another job, or is being emptied for one shard of this job. */
  keeps(node: FleetNode, { job }: OpenJob): boolean {
    return this.#held?.node === node && (this.#held.job.job !== job || (this.#held.index !== undefined && this.isEmptying(node)));
  }

  isFor(node: FleetNode, { job }: OpenJob): boolean {
    return this.#held?.node === node && this.#held.job.job === job;
  }

  /** Whether the machine is reserved, and the reserving job does not fit on it yet. */
  isEmptying(node: FleetNode): boolean {
    return this.#held !== null && this.#held.node === node && roomBlock(node, this.#held.job.demand) !== null;
  }

  /** Why it has no capacity for this job although it may have free slots; null if no reservation is the cause. */
  block(node: FleetNode, job: OpenJob): DeviceReason | null {
    if (this.keeps(node, job)) return 'reserved';
    return this.isEmptying(node) ? 'emptying' : null;
  }
}

/**
 * The machine would have capacity if no attempts ran there, and the demand exceeds one slot's share of it. A smaller job gets the next free
 * slot without a reservation, unless models must leave for it.
 */
export function couldServe(node: FleetNode, demand: Demand): boolean {
  if (isBlockedByModels(node, demand)) return true;
  const { slots, ceilings } = node;
  const [cores, memoryMiB] = [Math.min(node.cores, ceilings.cores), Math.min(node.memoryMiB, ceilings.memoryMiB)];
  if (demand.gpus === 0 && demand.cores * slots <= cores && demand.memoryMiB * slots <= memoryMiB) return false;
  return hasRoomAlone(withoutModels(node), demand);
}

/** The free fraction of the demand's scarcest resource on the node. */
function partOf(node: FleetNode, demand: Demand): number {
  const fitting = node.gpus.filter((gpu) => fitsGpu(demand, gpu)).length;
  return Math.min(
    freeCores(node) / demand.cores,
    freeMemoryMiB(node) / demand.memoryMiB,
    demand.gpus === 0 ? Number.POSITIVE_INFINITY : fitting / demand.gpus,
  );
}

interface Wait {
  askAt: number;
  /** How long the next reservation may last. */
  holdMs: number;
  /** Machines whose reservation expired without a lease. */
  readonly tried: Set<string>;
}

function waitUntil(askAt: number): Wait {
  return { askAt, holdMs: FIRST_HOLD_MS, tried: new Set() };
}

/** A job that finds no capacity waits this long before each check. */
const WAIT_MS = 2_000;
const FIRST_HOLD_MS = 60_000;

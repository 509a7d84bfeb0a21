import type { DeviceReason } from '#contract/jobs/why-pending.ts';

import type { Demand } from './demand.ts';
import { fitsGpu, freeCores, freeMemoryMiB, type FleetNode } from './fleet-node.ts';
import { hasRoomAlone, roomBlock } from './hard-filters.ts';
import type { OpenJob } from './job-order.ts';

/**
 * Room for jobs that need more than what comes free at once: several cores, much memory, a whole GPU. While others have work that needs little,
 * each slot that comes free is filled again, and no machine would ever have room for them.
 *
 * waiting ──no room for some seconds──▶ asked ──it is next in line──▶ reserved ──a lease──▶ waiting
 *
 * Asked means that a claim looks whether it wants anything at all, and whether it is its turn before anybody else got something. Then one machine
 * takes nothing else until the job fits there; there is never more than one. That ends with the next lease of the job, on whatever machine;
 * when it wants nothing any more; when the machine cannot run it any more; and when it takes too long, for some work takes days: then
 * another machine is tried for twice as long. As the first job of a queue has it in backfilling schedulers (EASY; Lifka, JSSPP 1995).
 */
export class Reservation {
  readonly #waits = new Map<string, Wait>();
  #asked: OpenJob | null = null;
  #held: { readonly job: OpenJob; readonly node: FleetNode; readonly until: number } | null = null;

  /** The job that the claim under way is asked about. */
  get asked(): OpenJob | null {
    return this.#asked;
  }

  foundRoom({ job }: OpenJob): void {
    if (this.#waits.size > 0 && this.#held?.job.job !== job) this.#waits.delete(job);
  }

  /** Answers whether it has waited for long enough; `couldServe`: some machine could run it if nothing else ran there. */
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

  /** It is next in line. `machines` may run it, busy or not: the one that lacks least is reserved, of equal ones any. */
  begin(job: OpenJob, machines: readonly FleetNode[], at: number, random: () => number): void {
    const { holdMs, tried } = this.#waits.get(job.job) ?? waitUntil(at);
    const able = machines.filter((node) => couldServe(node, job.demand));
    if (able.every(({ device }) => tried.has(device))) tried.clear();
    const from = Math.floor(random() * able.length);
    let nearest: FleetNode | undefined;
    let most = Number.NEGATIVE_INFINITY;
    for (const node of [...able.slice(from), ...able.slice(0, from)]) {
      const part = partOf(node, job.demand);
      if (part <= most || tried.has(node.device)) continue;
      nearest = node;
      most = part;
    }
    if (nearest !== undefined) this.#held = { job, node: nearest, until: at + holdMs };
  }

  /** Ends it when it has taken too long, or cannot help any more. */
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

  /** A claim has ended. A job that got something and wants more stays next in line if no other job is, and counts as having waited. */
  settle(leased: Iterable<{ readonly job: string }>, wantsNothing: (job: string) => boolean): void {
    for (const { job } of leased) {
      if (job !== this.#held?.job.job) continue;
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

  /** The machine is reserved for another job. */
  keeps(node: FleetNode, { job }: OpenJob): boolean {
    return this.#held !== null && this.#held.node === node && this.#held.job.job !== job;
  }

  /** Its free slots are not reserved yet. */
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
 * slot without a reservation.
 */
export function couldServe(node: FleetNode, demand: Demand): boolean {
  const { slots, cores, memoryMiB } = node;
  if (demand.gpus === 0 && demand.cores * slots <= cores && demand.memoryMiB * slots <= memoryMiB) return false;
  return hasRoomAlone(node, demand);
}

/** How much of what the demand needs most is free there. */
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
  /** The next machine is kept free for so long at most. */
  holdMs: number;
  /** Machines that were kept free in vain. */
  readonly tried: Set<string>;
}

function waitUntil(askAt: number): Wait {
  return { askAt, holdMs: FIRST_HOLD_MS, tried: new Set() };
}

/** A job that finds no capacity waits this long before each check. */
const WAIT_MS = 2_000;
const FIRST_HOLD_MS = 60_000;

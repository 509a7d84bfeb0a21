import type { Demand } from './demand.ts';
import type { FleetNode } from './fleet-node.ts';

/**
 * Dominant-resource fairness between tenants (Ghodsi et al., NSDI 2011): the tenant with the smallest dominant share, divided by its
 * weight, is served next. The dominant share is the largest fraction of any one fleet resource that is reserved for the tenant's attempts.
 */
export interface Usage {
  slots: number;
  cores: number;
  memoryMiB: number;
  gpus: number;
}

export function noUsage(): Usage {
  return { slots: 0, cores: 0, memoryMiB: 0, gpus: 0 };
}

export function addUsage(usage: Usage, demand: Demand, times: 1 | -1, memoryMiB = demand.measured?.reservedMiB ?? demand.memoryMiB): void {
  usage.slots += times;
  usage.cores += times * demand.cores;
  usage.memoryMiB += times * memoryMiB;
  usage.gpus += times * demand.gpus;
}

/** Adds a machine's resources to the fleet's total, or subtracts them. */
export function addCapacity(total: Usage, node: FleetNode, times: 1 | -1): void {
  total.slots += times * node.slots;
  total.cores += times * node.cores;
  total.memoryMiB += times * node.memoryMiB;
  total.gpus += times * node.gpus.length;
}

export function dominantShare(usage: Usage, total: Usage): number {
  return Math.max(
    part(usage.slots, total.slots),
    part(usage.cores, total.cores),
    part(usage.memoryMiB, total.memoryMiB),
    part(usage.gpus, total.gpus),
  );
}

function part(used: number, all: number): number {
  return all === 0 ? 0 : used / all;
}

/** Jain's fairness index: 1 if all n parties got the same, 1/n if one got everything. */
export function jainIndex(amounts: readonly number[]): number {
  const sum = amounts.reduce((a, b) => a + b, 0);
  const squares = amounts.reduce((a, b) => a + b * b, 0);
  return squares === 0 ? 1 : (sum * sum) / (amounts.length * squares);
}

/** A tenant that wants more attempts of size `demand`. `usage` is a copy of its current usage. */
export interface Claimant {
  readonly demand: Demand;
  readonly usage: Usage;
  /** The slots assigned to it so far. */
  limit: number;
}

/** Assigns the slots by progressive filling: each goes to the tenant with the smallest share, counting the slots assigned before it. */
export function divide<T extends Claimant>(slots: number, claimants: readonly T[], shareOf: (claimant: T) => number): void {
  const [first, second] = claimants;
  if (first === undefined) return;
  if (second === undefined) {
    first.limit += slots;
    return;
  }
  for (let n = 0; n < slots; n++) {
    const next = least(claimants, shareOf);
    next.limit += 1;
    addUsage(next.usage, next.demand, 1);
  }
}

/** The first item with the smallest measure. @throws Error if `items` is empty */
export function least<T>(items: readonly T[], measure: (item: T) => number): T {
  let best = items[0];
  // A fast path: most grids have one tenant, and this runs for each attempt.
  if (best !== undefined && items.length === 1) return best;
  let low = Number.POSITIVE_INFINITY;
  for (const item of items) {
    const value = measure(item);
    if (value < low) {
      low = value;
      best = item;
    }
  }
  if (best === undefined) throw new Error('an empty list has no minimum');
  return best;
}

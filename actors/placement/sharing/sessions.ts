import { makesRoom } from '#contract/pools/pool-rules.ts';

import { CORES_TOLERANCE, type FleetNode, freeCores } from '../fleet-node.ts';
import type { PlaceableJob } from '../job-order.ts';
import { type ChargedLease, viewWithout } from '../lease.ts';
import { personOf, type Shares } from './shares.ts';

/** How placement treats interactive sessions (decision 0105). What a machine decides alone is in agent/sessions/session-policy.ts. */

/** Whether the job is a session whose owner has none running. */
export function isFirstSession(shares: Shares, job: PlaceableJob): boolean {
  return job.demand.policy.isAttended && job.priority >= 0 && !shares.runsSession(job);
}

/** A person's first session comes before that person's other work, and may take its room. */
export function precedesOwnWork(shares: Shares, job: PlaceableJob, other: PlaceableJob): boolean {
  return isFirstSession(shares, job) && !other.demand.policy.isAttended && personOf(job) === personOf(other);
}

/**
 * What a session holds of its machine. It keeps its reserved memory and what it uses beyond that. While it is idle it lends its slot and
 * cores, unless its machine could not take them back.
 */
export function sessionClaim({ node, fence, jobInfo: { demand }, memory, usedMiB = 0 }: ChargedLease) {
  const lends = node.vitals.lending?.includes(fence.seq) === true && makesRoom(node.membership);
  const memoryMiB = Math.min(node.memoryMiB, Math.max(memory?.reservedMiB ?? demand.memoryMiB, usedMiB));
  return { lends, cores: lends ? 0 : demand.cores, memoryMiB };
}

/** Whether more runs on the machine than it has room for, as when a session has ended its loan. */
export function isOverbooked(node: FleetNode): boolean {
  return node.freeSlots < 0 || freeCores(node) < -CORES_TOLERANCE;
}

/** The attempts to suspend on an overbooked machine: the first `candidates` that are enough, or else all of them. */
export function borrowersToSuspend(node: FleetNode, candidates: readonly ChargedLease[]): ChargedLease[] {
  return candidates.filter((_, n) => isOverbooked(viewWithout(node, candidates.slice(0, n))));
}

import type { Demand } from '../demand.ts';
import { type FleetNode, without } from '../fleet-node.ts';
import type { Fleet } from '../fleet.ts';
import { roomBlock } from '../hard-filters.ts';
import type { PlaceableJob } from '../job-order.ts';
import { type ChargedLease, viewWithout } from '../lease.ts';
import { jobParty } from './shares.ts';

/** A model server may need the GPU or memory of the attempts that call it. Jobs do not name their models, so any caller may be one. */

/**
 * Whether a server may not preempt this attempt. An attempt that calls models but never fits beside their server would be preempted for it
 * without end. So a caller is protected if its shard was preempted for a server before, or if no caller of at least its size would keep
 * running beside the server. `chosen` are the attempts that are already selected for preemption.
 */
export function isProtectedCaller({ jobs, shares, yieldedToServer }: Fleet, lease: ChargedLease, chosen: readonly ChargedLease[]): boolean {
  const { callsModels, gpus, memoryMiB } = lease.jobInfo.demand;
  if (callsModels !== true) return false;
  if (yieldedToServer.get(lease.jobInfo)?.has(lease.index) === true) return true;
  const leaving = [lease, ...chosen].filter(({ shareEntry }) => shareEntry?.usage.slots === 1);
  const isAsLarge = ({ demand }: PlaceableJob): boolean =>
    demand.callsModels === true &&
    !demand.policy.isAttended &&
    demand.hasWorker !== true &&
    demand.gpus >= gpus &&
    demand.memoryMiB >= memoryMiB;
  const keepsRunning = ({ job }: PlaceableJob): boolean =>
    shares.usedBy(jobParty(job)).slots > leaving.filter((one) => one.job === job).length;
  if (keepsRunning(lease.jobInfo)) return false;
  return ![...jobs.values()].some((other) => isAsLarge(other) && shares.compete(other, lease.jobInfo) && keepsRunning(other));
}

/** The jobs that call models and hold what a server or its build would lack on the machine even without all other work. */
export function callersInTheWay({ held }: Fleet, demand: Demand, node: FleetNode): string[] {
  if (!demand.policy.servesModel) return [];
  const { callers = [], others = [] } = Object.groupBy(held.on(node), ({ claim }) => (claim.side === 'caller' ? 'callers' : 'others'));
  const withCallers = viewWithout(without(node, node.ledger.models), [], others);
  const lack = roomBlock(withCallers, demand);
  if (lack === null || roomBlock(viewWithout(withCallers, [], callers), demand) !== null) return [];
  const holders = [...new Set(callers.flatMap(({ job, claim }) => (lack !== 'vram' || claim.gpus.length > 0 ? job : [])))];
  const ofOthers = (id: string): ChargedLease[] => callers.filter(({ job }) => job !== id);
  const blockingAlone = holders.filter((id) => roomBlock(viewWithout(withCallers, [], ofOthers(id)), demand) !== null);
  return blockingAlone.length > 0 ? blockingAlone : holders;
}

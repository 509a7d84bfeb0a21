import { mustLeave } from '#actors/services/scheduling/must-leave.ts';

import type { Demand } from '../demand.ts';
import { type FleetNode, withoutModels } from '../fleet-node.ts';
import type { Fleet } from '../fleet.ts';
import { hasRoomAlone, isBlockedByModels, roomBlock } from '../hard-filters.ts';
import { type ChargedLease, ranMsOf, viewWithout } from '../lease.ts';
import { precedence } from './line.ts';
import type { Reservation } from './reservations.ts';
import { mayTake } from './rights.ts';
import { NO_USAGE, personOf } from './shares.ts';

/** The machine of a reservation is chosen again after this time, or after as long as the job has waited if that is longer. */
const MIN_HOLD_MS = 60_000;

/**
 * Whether a reservation helps: the machine would have capacity if no attempts ran there, and the demand exceeds one slot's share of it. A
 * smaller job gets the next free slot without a reservation, unless models must leave for it.
 */
export function couldServe(node: FleetNode, demand: Demand): boolean {
  if (isBlockedByModels(node, demand)) return true;
  const { slots, ceilings } = node;
  const cores = Math.min(node.cores, ceilings.cores);
  const memoryMiB = Math.min(node.memoryMiB, ceilings.memoryMiB);
  if (demand.gpus === 0 && demand.cores * slots <= cores && demand.memoryMiB * slots <= memoryMiB) return false;
  return hasRoomAlone(withoutModels(node, demand), demand);
}

/** Reserves the machine in `able` that should have room first. Among them a person has one reservation with GPUs, and one without. */
export function reserve(fleet: Fleet, { job, demand, since, index }: Omit<Reservation, 'until'>, able: readonly FleetNode[]): void {
  const { collecting } = fleet.reservations;
  const now = fleet.now();
  const yields = (other: Reservation | undefined): boolean =>
    other === undefined || other.job === job || precedence(fleet.shares, job, other.job) < 0;
  const current = able.find((node) => {
    const other = collecting.get(node);
    return other !== undefined && personOf(other.job) === personOf(job) && other.demand.gpus > 0 === demand.gpus > 0;
  });
  const held = current && collecting.get(current);
  if (!yields(held) || (held?.job === job && held.index === index && now < held.until)) return;
  const reservable = able.filter((node) => yields(collecting.get(node)) && couldServe(node, demand));
  const unreserved = reservable.filter((node) => node === current || !collecting.has(node));
  // Changing the machine gives up the resources that were kept so far, so another machine must halve the wait.
  const costOf = (node: FleetNode): number => blockedMs(fleet, node, { job, demand }) * (node === current ? 0.5 : 1);
  const [best] = (unreserved.length > 0 ? unreserved : reservable).map((node) => ({ node, ms: costOf(node) })).sort((a, b) => a.ms - b.ms);
  if (best === undefined) return;
  const collectedSince = best.node === current && held?.job === job ? held.since : now;
  for (const [node, other] of collecting) if (node === current || other.job === job) collecting.delete(node);
  const hasMore = ({ jobInfo: holder }: ChargedLease): boolean => holder.demand.gpus > 0 && mayTake(fleet.shares, job, holder, NO_USAGE);
  const isBelowShare = demand.gpus > 1 && able.some((node) => fleet.held.on(node).some(hasMore));
  collecting.set(best.node, { job, demand, index, isBelowShare, since: collectedSince, until: now + Math.max(MIN_HOLD_MS, now - since) });
}

/** The sum of the times that the attempts in the way are expected to need. An attempt that has run for long is likely to continue. */
function blockedMs(
  { held, outlooks, reservations, now }: Fleet,
  node: FleetNode,
  { job, demand }: Pick<Reservation, 'job' | 'demand'>,
): number {
  const reservation = reservations.collecting.get(node);
  const borrowers = reservation === undefined ? [] : reservations.borrowersOf(node, reservation);
  function leftMs(lease: ChargedLease): number {
    const ranMs = ranMsOf(lease, now());
    return borrowers.includes(lease) ? 0 : Math.max(1, ranMs / 2, (outlooks.of(lease.job)?.workMs ?? 0) - ranMs);
  }
  // The job gains no room from the end of its own attempts, unless this shard is larger than they are.
  const leases = held
    .on(node)
    .filter(({ jobInfo }) => jobInfo !== job || demand.hasOwnLimit)
    .sort((a, b) => leftMs(a) - leftMs(b));
  const inTheWay = mustLeave(leases, (gone) => roomBlock(viewWithout(withoutModels(node), [], gone), demand) === null);
  return inTheWay?.reduce((sum, lease) => sum + leftMs(lease), 0) ?? Number.MAX_VALUE;
}

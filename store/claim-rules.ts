import { classByOf, maxErrorOf, type JobSpec } from '#contract/jobs/job-spec.ts';
import type { AttemptState } from '#contract/jobs/job-states.ts';

import type { Quotas } from './quota.ts';
import { BARRING_ATTEMPT_STATES } from './shard-rules.ts';
import type { AttemptRow, DeviceRow } from './rows.ts';
import type { Assignment, Candidate, ClaimRequest } from './claims.ts';

/**
 * Whether the job counts votes of any machine. Then nobody is barred from a shard that nobody was ever given, and such a shard needs no row
 * of its own before somebody is.
 */
export function takesAnyMachine(spec: JobSpec): boolean {
  return maxErrorOf(spec) === null && classByOf(spec) === null;
}

/**
 * Attempts that bind their shard to the class of their machine: votes before those that are under way. When none is left the shard
 * is free to begin anew in any class.
 */
export const BINDING_ATTEMPT_STATES: readonly AttemptState[] = ['voted', 'leased', 'suspect'];

/** The class that further attempts of a shard have to be of; null: any. `attempts` in the order of their leases. */
export function boundClass(attempts: readonly Pick<AttemptRow, 'state' | 'machineClass'>[]): string | null {
  const binding = attempts.filter(({ state }) => BINDING_ATTEMPT_STATES.includes(state));
  return (binding.find(({ state }) => state === 'voted') ?? binding[0])?.machineClass ?? null;
}

/** What a job that goes by belief knows of devices. */
export interface KnownDevices {
  /** Those that may ask for its shards. */
  readonly asking: Iterable<Pick<DeviceRow, 'id' | 'principal' | 'trusted'>>;
  /** Also of others. */
  readonly principalOf: (device: string) => string | undefined;
  readonly quarantined: readonly string[];
}

/**
 * Devices whose answer on the shard would be worth nothing: those that have an attempt or a vote; and by belief (`known`) those of one
 * principal with them, in quarantine, or without the say. PostgreSQL has the same rule in a statement (`postgres/claim.ts`).
 */
export function barredFrom(
  attempts: readonly Pick<AttemptRow, 'state' | 'device'>[],
  coreOnly: boolean,
  known: KnownDevices | null,
): Set<string> {
  const barred = new Set<string>();
  for (const { state, device } of attempts) if (BARRING_ATTEMPT_STATES.includes(state)) barred.add(device);
  if (known === null) return barred;
  if (barred.size > 0 || coreOnly) {
    const voices = new Set(Array.from(barred, known.principalOf));
    for (const { id, principal, trusted } of known.asking) {
      // A trusted device may check its own neighbours.
      if (!trusted && (coreOnly || voices.has(principal))) barred.add(id);
    }
  }
  for (const id of known.quarantined) barred.add(id);
  return barred;
}

/** True when at least one of these devices may run the shard. */
export function anyMayRun(devices: readonly string[], barred: readonly string[]): boolean {
  return devices.some((device) => !barred.includes(device));
}

/** Limits what the candidates want to the room that their jobs have under `maxParallel`. Jobs without such a limit are not in `rooms`. */
export function withinParallelRooms(candidates: readonly Candidate[], rooms: ReadonlyMap<string, number>): readonly Candidate[] {
  if (rooms.size === 0) return candidates;
  const left = new Map(rooms);
  return candidates.flatMap((candidate) => {
    const room = left.get(candidate.job);
    if (room === undefined) return candidate;
    const wanted = Math.min(candidate.wanted, room);
    left.set(candidate.job, room - wanted);
    return wanted === 0 ? [] : { ...candidate, wanted };
  });
}

export interface Admitted {
  readonly candidate: Candidate;
  readonly device: string;
  readonly machineClass?: string;
}

interface Admission extends Pick<ClaimRequest, 'devices' | 'classes'> {
  /** Jobs that take any machine. */
  readonly takeAny: ReadonlySet<string>;
  readonly quotas: Quotas;
}

/**
 * The assignments of a placement that a claim carries out, in their order. Left out: shards that are no candidates,
 * devices that are barred, a device twice on one shard, two classes of machines on a shard that keeps to one,
 * and whatever is more than a shard wants or its tenant may have. Also devices that were not offered, for nobody has looked whether those are
 * barred; of jobs that take any machine it is known all the same.
 */
export function admissible(
  candidates: readonly Candidate[],
  { devices, classes, takeAny, quotas }: Admission,
  assignments: readonly Assignment[],
): readonly Admitted[] {
  const offered = new Set(devices);
  const open = new Map(
    candidates.map((candidate) => [
      candidate.shardId,
      { candidate, taken: [] as string[], left: candidate.wanted, machineClass: undefined as string | null | undefined },
    ]),
  );
  return assignments.flatMap(({ shardId, device }) => {
    const shard = open.get(shardId);
    if (!shard || shard.left === 0) return [];
    const { candidate } = shard;
    if (candidate.barred.includes(device) || shard.taken.includes(device)) return [];
    if (!offered.has(device) && !takeAny.has(candidate.job)) return [];
    const machineClass = candidate.classBy === undefined ? null : (classes?.get(device)?.[candidate.classBy] ?? null);
    if (shard.machineClass !== undefined && shard.machineClass !== machineClass) return [];
    if (!quotas.take(candidate.job)) return [];
    shard.machineClass = machineClass;
    shard.taken.push(device);
    shard.left -= 1;
    return machineClass === null ? { candidate, device } : { candidate, device, machineClass };
  });
}

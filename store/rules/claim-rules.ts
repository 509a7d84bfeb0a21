import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { classByOf, maxErrorOf } from '#contract/jobs/spec/trust.ts';
import type { AttemptState } from '#contract/jobs/job-states.ts';

import type { Quotas } from './quota.ts';
import { BARRING_ATTEMPT_STATES } from './attempt-rules.ts';
import type { AttemptRow, DeviceRow } from '../rows.ts';
import type { Assignment, Candidate, ClaimRequest } from '../claims.ts';

/**
 * Whether the job accepts votes from any machine. If so, no device is barred from a shard that was never leased, and such a shard needs no
 * row until its first lease.
 */
export function takesAnyMachine(spec: JobSpec): boolean {
  return maxErrorOf(spec) === null && classByOf(spec) === null;
}

/**
 * The states in which an attempt binds its shard to the class of its machine. Votes take precedence over running attempts. A shard without
 * such attempts can start again in any class.
 */
export const BINDING_ATTEMPT_STATES: readonly AttemptState[] = ['voted', 'leased', 'suspect'];

/** The machine class that further attempts of a shard must have; null for any. `attempts` must be in lease order. */
export function boundClass(attempts: readonly Pick<AttemptRow, 'state' | 'machineClass'>[]): string | null {
  const binding = attempts.filter(({ state }) => BINDING_ATTEMPT_STATES.includes(state));
  return (binding.find(({ state }) => state === 'voted') ?? binding[0])?.machineClass ?? null;
}

/** What a job that uses reputation needs to know about devices. */
export interface KnownDevices {
  /** The devices that request shards. */
  readonly asking: Iterable<Pick<DeviceRow, 'id' | 'principal' | 'trusted'>>;
  /** Also works for devices that are not in `asking`. */
  readonly principalOf: (device: string) => string | undefined;
  readonly quarantined: readonly string[];
}

/**
 * The devices that may not run the shard: those that already have an attempt or a vote on it. If the job uses reputation (`known`), also
 * their principals' other devices, quarantined devices, and untrusted devices when only a trusted one may decide.
 * `postgres/claims/barred.ts` has the same rule in SQL.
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
    const principals = new Set(Array.from(barred, known.principalOf));
    for (const { id, principal, trusted } of known.asking) {
      // A trusted device may check devices of its own principal.
      if (!trusted && (coreOnly || principals.has(principal))) barred.add(id);
    }
  }
  for (const id of known.quarantined) barred.add(id);
  return barred;
}

/** True when at least one of these devices may run the shard. */
export function anyMayRun(devices: readonly string[], barred: readonly string[]): boolean {
  return devices.some((device) => !barred.includes(device));
}

/** Caps the candidates' `wanted` at their job's free capacity under `maxParallel`. Jobs without that limit are not in `capacities`. */
export function withinParallelCapacity(candidates: readonly Candidate[], capacities: ReadonlyMap<string, number>): readonly Candidate[] {
  if (capacities.size === 0) return candidates;
  const left = new Map(capacities);
  return candidates.flatMap((candidate) => {
    const capacity = left.get(candidate.job);
    if (capacity === undefined) return candidate;
    const wanted = Math.min(candidate.wanted, capacity);
    left.set(candidate.job, capacity - wanted);
    return wanted === 0 && candidate.copyOf === undefined ? [] : { ...candidate, wanted };
  });
}

export interface AdmittedCandidate {
  readonly candidate: Candidate;
  readonly device: string;
  readonly machineClass?: string;
  readonly queued?: true;
}

interface Admission extends Pick<ClaimRequest, 'devices' | 'classes'> {
  /** The jobs that accept any machine. */
  readonly takeAny: ReadonlySet<string>;
  readonly quotas: Quotas;
}

/**
 * Filters a placement's assignments down to those that a claim may lease, keeping their order. It drops shards that are not candidates,
 * barred devices, a second attempt of one device on a shard, a second machine class on a shard that is bound to one, and anything beyond a
 * shard's `wanted` or a quota. It also drops devices that were not offered, because nobody checked whether they are barred. Jobs
 * that accept any machine need no such check.
 */
export function admitAssignments(
  candidates: readonly Candidate[],
  { devices, classes, takeAny, quotas }: Admission,
  assignments: readonly Assignment[],
): readonly AdmittedCandidate[] {
  const offered = new Set(devices);
  const open = new Map(
    candidates.map((candidate) => [
      candidate.shardId,
      { candidate, taken: [] as string[], left: candidate.wanted, machineClass: undefined as string | null | undefined },
    ]),
  );
  return assignments.flatMap(({ shardId, device, queued }) => {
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
    return { candidate, device, ...(machineClass !== null && { machineClass }), ...(queued && { queued }) };
  });
}

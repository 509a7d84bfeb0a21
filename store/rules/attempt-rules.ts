import type { AttemptMarks } from '#contract/api/live.ts';
import type { AttemptState } from '#contract/jobs/job-states.ts';
import type { Fence } from '#contract/primitives.ts';

import type { Interruptions } from '../rows.ts';

/**
 * The rules for copies of attempts, and for adoption: an attempt that was silent (its device was disconnected) becomes `leased` again when
 * the device returns with it (decision 0091).
 *
 * An attempt and its copies form a group. A group fills one of the attempts that its shard needs, and casts one vote: the first vote ends
 * the other members. Two devices therefore cannot reach a quorum by making one of them the other's copy.
 */

export interface GroupedAttempt extends Interruptions {
  readonly fence: Fence;
  readonly device: string;
  state: AttemptState;
  /** The highest fence number of its shard when it became silent. The groups above that may be its replacements. */
  replacedAfter?: number | undefined;
}

/** The states in which an attempt bars its device from another lease of the same shard: it is live, or it has voted. */
export const BARRING_ATTEMPT_STATES: readonly AttemptState[] = ['leased', 'suspect', 'voted', 'refused'];

/** A group's id is the `fence.seq` of its original attempt. */
export function groupOf({ fence, copyOf }: Pick<GroupedAttempt, 'fence' | 'copyOf'>): number {
  return copyOf ?? fence.seq;
}

/** The other members of the attempt's group, in any state. */
export function othersInGroup<T extends GroupedAttempt>(attempt: T, ofShard: readonly T[]): T[] {
  return ofShard.filter((other) => other !== attempt && groupOf(other) === groupOf(attempt));
}

/** Whether another member of the attempt's group is leased. */
export function isCovered(attempt: GroupedAttempt, ofShard: readonly GroupedAttempt[]): boolean {
  return othersInGroup(attempt, ofShard).some(({ state }) => state === 'leased');
}

/**
 * What adopting a silent attempt requires. `wanted`: its replacement is not leased yet, so the request for one is withdrawn. A list: those
 * attempts become its copies. Null: the attempt cannot be adopted, as when its replacement has voted.
 */
export function adoptionOf<T extends GroupedAttempt>(
  attempt: T,
  ofShard: readonly T[],
  { wanted, coreOnly }: { readonly wanted: number; readonly coreOnly: boolean },
): 'wanted' | readonly T[] | null {
  const { device, fence, replacedAfter = fence.seq } = attempt;
  if (ofShard.some((other) => other !== attempt && other.device === device && BARRING_ATTEMPT_STATES.includes(other.state))) return null;
  if (isCovered(attempt, ofShard)) return [];
  const later = ofShard.filter((other) => groupOf(other) > replacedAfter);
  if (coreOnly || later.some(({ state }) => state === 'voted')) return null;
  if (wanted > 0) return 'wanted';
  const newest = Math.max(...later.filter(({ state }) => state === 'leased').map(groupOf));
  const replacement = later.filter((other) => groupOf(other) === newest);
  return replacement.length > 0 ? replacement : null;
}

/** What clients learn of an attempt's interruptions. That excludes when a suspension began. */
export function marksOf({ state, copyOf, doubt, suspendedAt, suspendedMs = 0 }: Interruptions & { readonly state: string }): AttemptMarks {
  return {
    ...(copyOf !== undefined && { copy: true }),
    ...(doubt === 'overruled' && { overruled: true }),
    ...(state === 'leased' && suspendedAt !== undefined && { suspended: true }),
    ...(suspendedMs >= 500 && { suspendedSeconds: Math.round(suspendedMs / 1_000) }),
  };
}

/** All time that the attempt has been suspended or silent until `at`. */
export function suspendedUntil({ suspendedAt, suspendedMs = 0 }: Interruptions, at: number): number {
  return suspendedMs + Math.max(0, at - (suspendedAt ?? at));
}

/** Adds the current suspension to the sum, and starts another if `isSuspended`. */
export function setSuspended(attempt: Interruptions, isSuspended: boolean, at: number): void {
  if (attempt.suspendedAt !== undefined) attempt.suspendedMs = suspendedUntil(attempt, at);
  attempt.suspendedAt = isSuspended ? at : undefined;
}

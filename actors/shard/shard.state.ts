import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { Fence } from '#contract/primitives.ts';
import type { ReportedSuspension } from '#actors/services/scheduling/estimates.ts';

/**
 * The states of an attempt.
 *
 *   leased ──socket lost for 150 ms, or no result in time──▶ suspect    another attempt may be leased; this one may still vote
 *   leased, suspect ──session ended──▶ expired     likewise
 *   leased, suspect ──agent's report──▶ failed     counts towards the shard's limit of failures
 *   leased, suspect ──client's stop──▶ failed      likewise
 *   leased, suspect ──agent's report──▶ released   after a drain or a shutdown; not a failure
 *   leased, suspect ──user's restart──▶ released   likewise
 *   leased ──shard accepted──▶ released            other attempts were faster, so this one is stopped
 *   leased ──the job's plan──▶ released            a spare copy is not needed, or a suspended attempt moves
 *   suspect, expired ──its device returns──▶ leased    the attempt is adopted
 *   leased, suspect, expired ──vote──▶ voted       decided by the QuorumActor
 *
 * Every transition except `voted` is committed through the group commit, which also requests the replacement. The store ignores a
 * transition of an attempt that has already ended, so a repeated event is harmless. A leased attempt is running or suspended.
 */
export interface LiveAttempt {
  readonly index: number;
  readonly fence: Fence;
  readonly device: DeviceRef;
  /** The epoch of the session that reported it. The events of earlier sessions no longer apply. */
  readonly sessionEpoch?: number | undefined;
  readonly hasUser: boolean;
  state: 'leased' | 'suspect';
  /** Missing until the store has answered, if a reconnected device reported the attempt. An attempt and its copies share a `group`. */
  stored?: { readonly shardId: number; readonly device: string; readonly group: number } | undefined;
  /** The progress of the checkpoint from which the attempt resumed, in ms. */
  savedMs: number;
  /** The attempt's own run time at its last checkpoint. */
  checkpointMs?: number;
  clock: AttemptClock;
  readonly wasDisplaced?: boolean;
  /** The attempt's suspended time up to the end of its job's last pause. This time does not count towards moving or releasing it. */
  excusedMs?: number;
  /** The attempt's run time when its output last found no room in the object store. */
  unstoredMs?: number;
  /** The hash of the declared outputs that it may upload after a failure. */
  failedFiles?: string;
}

/** The coordinator's own measurement of an attempt. Times are monotonic, in ms. */
export interface AttemptClock {
  /** When the attempt started, resumed or was suspended. */
  readonly since: number;
  /** The run time and the suspended time before `since`. */
  readonly ranMs: number;
  readonly suspendedMs: number;
  readonly suspension?: ReportedSuspension | undefined;
}

export function ranMs(clock: AttemptClock, now: number): number {
  return clock.ranMs + (clock.suspension === undefined ? now - clock.since : 0);
}

export function suspendedMs(clock: AttemptClock, now: number): number {
  return clock.suspendedMs + (clock.suspension === undefined ? 0 : now - clock.since);
}

export function progressMs({ savedMs, clock }: LiveAttempt, now: number): number {
  return savedMs + ranMs(clock, now);
}

/** `endsInMs` of the clock's suspension counts from `since`. */
export function clockAfter(clock: AttemptClock, suspension: ReportedSuspension | undefined, now: number): AttemptClock {
  if ((clock.suspension === undefined) !== (suspension === undefined))
    return { since: now, ranMs: ranMs(clock, now), suspendedMs: suspendedMs(clock, now), suspension };
  return { ...clock, suspension: suspension && shifted(suspension, now - clock.since) };
}

export function shifted({ endsInMs, ...cause }: ReportedSuspension, ms: number): ReportedSuspension {
  return { ...cause, endsInMs: endsInMs === undefined || endsInMs + ms <= 0 ? undefined : endsInMs + ms };
}

export type EndState = 'suspect' | 'expired' | 'failed' | 'released';

/** Whether the event changes the attempt's state. A second `suspect` does not. */
export function moves(attempt: LiveAttempt, event: EndState): boolean {
  return !(attempt.state === 'suspect' && event === 'suspect');
}

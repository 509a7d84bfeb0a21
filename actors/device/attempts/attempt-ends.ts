import type { AttemptEvent } from '#actors/job/job-events.protocol.ts';
import type { AttemptOutcome } from '#actors/placement/placement.protocol.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import { ENTERED } from '#contract/exec/entered.ts';
import { type AttemptMemory, CROWDED } from '#contract/agent/auto-memory.ts';
import { SERVER_UNLOADED } from '#contract/inference/model-server.ts';

type Ended = Extract<FromAgent, { type: 'attemptFailed' | 'attemptReleased' }>;

/**
 * Whether the attempt may have ended because less memory was reserved for it than its limit. That does not count as a failure. It happens
 * only once, because the shard's next attempt reserves the whole limit.
 */
export function isCrowdedOut(message: Ended, memory: AttemptMemory | undefined, mayRelease: boolean): boolean {
  if (memory === undefined || memory.reservedMiB >= memory.limitMiB) return false;
  return message.type === 'attemptReleased' ? message.reason === CROWDED || !mayRelease : message.fault === 'machine';
}

/**
 * What an attempt that ended without a result means for its shard (`event`) and for its device (`outcome`). `mayRelease`: the device has a
 * reason to give work back, such as a drain or its user's return.
 */
export function attemptEndOf(
  message: Ended,
  mayRelease: boolean,
): Pick<AttemptEvent, 'event' | 'damagedObject'> & { readonly outcome: AttemptOutcome } {
  if (message.type === 'attemptReleased')
    return mayRelease || [ENTERED, SERVER_UNLOADED].includes(message.reason)
      ? { event: 'released', outcome: 'none' }
      : { event: 'failed', outcome: 'failed' };
  const { code, object } = message.cause;
  // A machine that refuses an epoch would refuse the next lease of the same coordinator too, so placement backs off from it.
  if (code === 'stale-epoch') return { event: 'released', outcome: 'unserved' };
  const failure = code === 'transfer' ? 'unserved' : 'failed';
  if (message.fault === 'machine') return { event: 'released', outcome: failure };
  const damaged = code === 'damaged-object' && object !== undefined ? { damagedObject: object } : {};
  return { event: 'failed', outcome: message.fault === 'program' ? 'programFailed' : failure, ...damaged };
}

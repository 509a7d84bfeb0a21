import type { AttemptEvent } from '#actors/job/jobs.protocol.ts';
import type { AttemptOutcome } from '#actors/placement/placement.protocol.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import { isGridFault, LOWER_EPOCH } from '#contract/agent/grid-fault.ts';

type Ended = Extract<FromAgent, { type: 'attemptFailed' | 'attemptReleased' }>;

/**
 * What an attempt that ended without a result means for its shard (`event`) and for its device (`outcome`). `mayRelease`: the device has a
 * reason to give work back, such as a drain or its user's return.
 */
export function attemptEndOf(
  message: Ended,
  mayRelease: boolean,
): { readonly event: AttemptEvent['event']; readonly outcome: AttemptOutcome } {
  const failure = isGridFault(message.reason) ? 'unserved' : 'failed';
  // A machine that refuses an epoch would refuse the next lease of the same coordinator too, so placement backs off from it.
  if (message.reason === LOWER_EPOCH) return { event: 'released', outcome: 'unserved' };
  if (message.type === 'attemptReleased')
    return mayRelease ? { event: 'released', outcome: 'none' } : { event: 'failed', outcome: failure };
  if (message.fault === 'machine') return { event: 'released', outcome: failure };
  return { event: 'failed', outcome: message.fault === 'program' ? 'programFailed' : failure };
}

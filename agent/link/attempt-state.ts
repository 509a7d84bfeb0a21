import type { AttemptRef } from '#agent/attempt/attempt.protocol.ts';
import type { WorkerLease } from '#agent/attempt/worker-lease.ts';
import type { SessionPolicy } from '#agent/sessions/session-policy.ts';
import type { UserInput } from '#agent/sessions/user-input.ts';
import type { SandboxServer } from '#agent/models/sandbox-server.ts';
import type { DisplaceOrder } from '#contract/agent/agent-link.ts';

import type { MeasuredAttempt } from './memory-review.ts';
import type { RunningShard } from './link.protocol.ts';

/** What the LinkActor knows about one of its attempts. */
export interface LinkAttempt extends MeasuredAttempt {
  readonly lease: WorkerLease | undefined;
  /** Present for a job with `publish`. */
  readonly input: UserInput | undefined;
  readonly policy: SessionPolicy | undefined;
  /** Undefined while the attempt is too far back in the queue to fetch its files. */
  ref?: AttemptRef;
  server?: SandboxServer | undefined;
  /** Wall clock, ms. */
  startedAt?: number;
  /** Counted in heartbeats, because some clocks continue during sleep. */
  ranMs?: number;
  suspendedAt?: number;
  hasCheckpoint?: true;
  /** Set for a session that is released after its last save. Without `isKilled`, its program was ending anyway. */
  eviction?: { readonly reason: string; readonly isKilled: boolean };
  displacement?: keyof DisplaceOrder | undefined;
  /**
   * No vote, failure or checkpoint of the attempt may reach the grid: someone used `corpgrid exec` in it and its job verifies results, or
   * a batch scheduler's signal may have ended it.
   */
  runsAgain?: boolean;
}

/** What the machine's user is told about an attempt that has started. */
export function describeAttempt({
  command,
  startedAt = 0,
  suspendedAt = 0,
  memoryBytes,
  preemption,
  displacement,
}: LinkAttempt): RunningShard {
  const { job, shard, about } = command;
  const suspended = preemption?.isSuspended === true;
  const kept = suspended && { suspendedAt, keptBytes: memoryBytes ?? null, ...(displacement && { displaced: true as const }) };
  return { job, shard, ...about, startedAt, suspended, ...kept };
}

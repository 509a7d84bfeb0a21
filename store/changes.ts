import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { ShardState } from '#contract/jobs/job-states.ts';
import type { Fence, ObjectRef } from '#contract/primitives.ts';

import type { NewAttemptReport } from './attempt-reports.ts';
import type { AttemptRow, ReputationRow, VoteRow } from './rows.ts';

/** The changes to attempts and shards that the coordinator that owns a job commits. shard-rules.ts defines their effects. */

/** One update to a device's reputation. */
export type ReputationUpdate =
  /** A vote of the device was counted. */
  | { readonly device: string; readonly kind: 'voted' }
  /** Other devices got the same result. This is worth less than an audit. */
  | { readonly device: string; readonly kind: 'agreed' }
  /** A trusted device got the same result. */
  | { readonly device: string; readonly kind: 'audited' }
  | { readonly device: string; readonly kind: 'strike'; readonly why: string }
  | { readonly device: string; readonly kind: 'quarantine'; readonly why: string };

export interface ReputationUpdates {
  /** The SHA-256 of the job's module. */
  readonly app: string;
  readonly updates: readonly ReputationUpdate[];
}

/**
 * A failure is doubted while its machine may be at fault. `check` lets another machine run the shard, `overrule` stops counting the
 * failure, and `uphold` makes it an ordinary one.
 */
export type Ruling = 'check' | 'overrule' | 'uphold';

/** A change that the owner of a job commits. Each change is atomic, and many changes share one transaction. */
export type Change = Operation & { readonly partition: number; readonly epoch: number };

type Operation =
  /** A vote and the decision that it causes. Applied only if its attempt may still vote and its shard is open. */
  | {
      readonly type: 'vote';
      readonly vote: VoteRow;
      /** `core` requests one more attempt, on a trusted device. */
      readonly decision: 'none' | 'accept' | 'another' | 'core';
      /** The output to accept, if other devices voted for a different one than this vote. */
      readonly accepted?: ObjectRef;
      readonly reputationUpdates?: ReputationUpdates;
      /** The number of earlier votes that the decision depends on. If fewer are stored, the database lost some and nothing is written. */
      readonly restsOn?: number;
      /** The logs and usage of the vote's attempt. */
      readonly report?: NewAttemptReport | undefined;
      /** The run time that the agent measured. */
      readonly seconds?: number | undefined;
    }
  /** Reopens a provisional shard for one more attempt, on a trusted device if `core` is set. */
  | {
      readonly type: 'reopen';
      readonly job: string;
      readonly shardId: number;
      readonly core: 'audit' | 'dispute' | null;
      readonly at: number;
    }
  /** Accepts an open shard with the votes that it already has, because the device that it waited for is gone. */
  | {
      readonly type: 'accept';
      readonly job: string;
      readonly shardId: number;
      readonly output: ObjectRef;
      /** The number of votes that the decision depends on. If fewer are stored, nothing is written. */
      readonly restsOn: number;
    }
  /** A refused vote. It is stored but never counted, and it ends its attempt as `refused` if that is still open. */
  | {
      readonly type: 'refuse';
      readonly vote: VoteRow;
      /** The vote was refused because its shard is closed. If the stored shard is still open, nothing is written. */
      readonly isLate?: boolean;
    }
  /** The device still holds the attempt, running or suspended. One that was suspect (disconnected) or expired becomes `leased` again. */
  | {
      readonly type: 'hold';
      readonly fence: Fence;
      readonly isSuspended: boolean;
      readonly isDisplaced?: boolean | undefined;
      readonly at: number;
      /** The attempt's run time so far, which does not count as suspended. */
      readonly ranMs?: number | undefined;
    }
  /** Rules on a doubted failure. `failShardAt` is as in `end`, and applies once the shard has no doubted failure left. */
  | { readonly type: 'rule'; readonly fence: Fence; readonly ruling: Ruling; readonly failShardAt?: number }
  /**
   * Ends an attempt without a vote. If it was still leased and has no copy, its shard needs one more attempt.
   * `failed` counts as a failure of the shard.
   */
  | {
      readonly type: 'end';
      readonly fence: Fence;
      readonly state: 'suspect' | 'expired' | 'failed' | 'released';
      readonly reason: string;
      readonly failure?: ShardFailure | undefined;
      readonly at: number;
      /** The backoff before a failed shard is leased again. It starts at `firstMs` and doubles with each failure, up to `maxMs`. */
      readonly pause?: { readonly firstMs: number; readonly maxMs: number };
      /** The shard fails, while its job continues, when this many of its attempts have failed. */
      readonly failShardAt?: number;
      /** The failure is doubted, so it does not fail the shard. With this many failures, the shard is not leased before a ruling. */
      readonly deferShardAt?: number;
      /** The attempt's run time at its last checkpoint, if the job's owner has seen that. */
      readonly checkpointMs?: number | undefined;
      /**
       * Revises the end of an attempt whose shard still waits for more memory: with `nextLimitMiB`, or with the state `failed`, which uses
       * up the shard's `maxFailures`.
       */
      readonly revision?: { readonly maxFailures: number } | undefined;
      /** The shard's own memory limit from now on. */
      readonly nextLimitMiB?: number | undefined;
      /** The run time, if the agent has reported it. */
      readonly seconds?: number | undefined;
    };

export function reportsOf(changes: readonly Change[]): NewAttemptReport[] {
  return changes.flatMap((change) => (change.type === 'vote' && change.report) || []);
}

/** `applied: false` means that the change was obsolete (a late vote, an attempt that had ended) and nothing was written. */
export interface Outcome {
  readonly applied: boolean;
  /** The database lost votes that the change depends on, so the caller's view of the job is out of date. */
  readonly forgotten?: true;
  /** The shard's state after the change; null if the attempt or shard is unknown. */
  readonly shardState: ShardState | null;
  /** The number of the shard's attempts that have failed so far. */
  readonly failures: number;
  /** After `end`: the attempt's failure is doubted. After `rule`: a failure of the shard still is. */
  readonly isDoubted?: true;
  /** The reputations after the change; absent if it updated none. */
  readonly reputations?: readonly ReputationRow[];
  /** After `hold`: the shard's attempts that may still vote. */
  readonly attempts?: readonly Omit<AttemptRow, 'job' | 'index'>[];
}

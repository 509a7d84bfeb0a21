import type { ShardState } from '#contract/jobs/job-states.ts';
import type { Fence, ObjectRef } from '#contract/primitives.ts';

import type { StandingRow, VoteRow } from './rows.ts';

/** What happens to attempts and shards, as their owner has it written down. What it does to them stands in shard-rules.ts. */

/** One thing that was learned about a device. */
export type Lesson =
  /** A vote of it counts. */
  | { readonly device: string; readonly kind: 'voted' }
  /** Its peers came to the same result; worth less than an audit. */
  | { readonly device: string; readonly kind: 'agreed' }
  /** A trusted device came to the same result. */
  | { readonly device: string; readonly kind: 'audited' }
  | { readonly device: string; readonly kind: 'strike'; readonly why: string }
  | { readonly device: string; readonly kind: 'quarantine'; readonly why: string };

export interface Lessons {
  readonly app: string;
  readonly learned: readonly Lesson[];
}

/** What the owner of a job wants made durable. Applied all or none per change; many changes share one commit. */
export type Change =
  /** A vote, and what it decides. Applied only while its attempt may still vote and its shard is open. */
  | {
      readonly type: 'vote';
      readonly partition: number;
      readonly epoch: number;
      readonly vote: VoteRow;
      /** `core`: one more attempt, by a trusted device. */
      readonly decision: 'none' | 'accept' | 'another' | 'core';
      /** What is accepted when that is not the vote's own output, but one that others voted for. */
      readonly accepted?: ObjectRef;
      readonly lessons?: Lessons;
      /** Votes before this one that the decision rests on. With fewer on record the database has lost some: nothing is written. */
      readonly restsOn?: number;
    }
  /** A provisional shard that is taken back: it wants one more attempt, by a trusted device when `core`. */
  | {
      readonly type: 'reopen';
      readonly partition: number;
      readonly epoch: number;
      readonly job: string;
      readonly shardId: number;
      readonly core: 'audit' | 'dispute' | null;
      readonly at: number;
    }
  /** The votes that an open shard has are enough, though no other one came: whom it waited for is gone. */
  | {
      readonly type: 'accept';
      readonly partition: number;
      readonly epoch: number;
      readonly job: string;
      readonly shardId: number;
      readonly output: ObjectRef;
      /** Votes that this rests on: with fewer on record nothing is written. */
      readonly restsOn: number;
    }
  /** A vote that was refused: kept for the record; never counts. Ends its attempt (`refused`) when that is still open. */
  | {
      readonly type: 'refuse';
      readonly partition: number;
      readonly epoch: number;
      readonly vote: VoteRow;
      /** Refused because its shard takes no more votes. When that shard does take them, nothing is written. */
      readonly isLate?: boolean;
    }
  /** An attempt that ends without a vote. When it was still open, its shard wants one more attempt; `failed` counts. */
  | {
      readonly type: 'end';
      readonly partition: number;
      readonly epoch: number;
      readonly fence: Fence;
      readonly state: 'suspect' | 'expired' | 'failed' | 'released';
      readonly reason: string;
      readonly at: number;
      /** Pause before the shard is leased again when the attempt failed: the first, doubled with each failure up to the most. */
      readonly pause?: { readonly firstMs: number; readonly mostMs: number };
      /** The shard fails, while its job continues, when this many of its attempts have failed. */
      readonly failShardAt?: number;
    };

/** `applied: false`: the state had moved on (a late vote, an attempt that had ended), nothing was written. */
export interface Outcome {
  readonly applied: boolean;
  /** The database has lost votes that the change rests on: whoever made it knows things that are true no more. */
  readonly forgotten?: true;
  /** What the shard is after the change; null when the attempt or shard is unknown. */
  readonly shardState: ShardState | null;
  /** Attempts that failed so far, of the shard. */
  readonly failures: number;
  /** How the devices stand after the lessons of the change; absent when it taught nothing. */
  readonly standings?: readonly StandingRow[];
}

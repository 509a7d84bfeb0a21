import type { IncomingVote, IncomingVotes, OutputOffer } from '#actors/job/job-events.protocol.ts';
import type { GrowingTree } from '#contract/receipts/merkle.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { AttemptRow, ShardRow, VoteRow } from '#store/rows.ts';

import type { JobInputs } from './shard-claims.ts';

/** The evidence of some of a job's provisional shards, or of all. */
export interface ReviewRequest {
  readonly shards: readonly ShardRow[];
  /** All votes on these shards. */
  readonly votes: readonly VoteRow[];
  /** A result that is no longer confirmed goes to a trusted device at once. */
  readonly lastWord: boolean;
  /** A further window of the same review, which uses the reputation that the first call has read. */
  readonly again?: boolean;
}

/** How a shard's result was confirmed. */
export interface Confirmation {
  readonly belief: number | null;
  readonly by: 'quorum' | 'belief' | 'core';
}

export interface ReviewAnswer {
  /** Shards whose results were withdrawn and that need another vote. */
  readonly reopened: readonly number[];
  /** Unconfirmed shards on which no device is left to vote. */
  readonly lost: readonly { index: number; reason: string }[];
  /** The confirmed shards, by index. */
  readonly confirmations: ReadonlyMap<number, Confirmation>;
}

/** Leaves of a job's Merkle tree that were hashed while it ran, in windows of `window` shards. */
export interface KnownLeaves {
  readonly window: number;
  /** Whether all leaves of the window that starts at shard `from` are known, in a job of `shards` shards. */
  has(from: number, shards: number): boolean;
  /** Adds a known window to the job's tree. */
  pushTo(tree: GrowingTree, from: number): void;
}

/** Votes of one job's open shards, and what they decide. */
export const QuorumProtocol = protocol('quorum', {
  /** Attempts that may vote from now on. Sent before their commands. */
  leased: tell<Pick<AttemptRow, 'fence' | 'shardId' | 'index' | 'device' | 'machineClass'>[]>(),
  inputs: tell<JobInputs>(),
  /** The job's client has appended these shards, each with the input digest that its votes sign. Sent before their leases. */
  appended: tell<{ readonly first: number; readonly digests: readonly string[] }>(),
  vote: tell<IncomingVote>(),
  votes: tell<IncomingVotes>(),
  /** The shard has failed while its job continues. It takes no more votes. */
  failed: tell<number>(),
  /** Requests an upload URL. It is granted to the lease's holder, for one hash, within the job's output limit. */
  offer: tell<OutputOffer>(),
  /** Judges accepted results again with their voters' current reputation. Called before a merge or a seal. */
  review: ask<ReviewRequest, ReviewAnswer>(),
  /** The results that need no review because a fixed quorum decided them. Null if one of their voters was revoked since. */
  leaves: ask<void, KnownLeaves | null>(),
});
export type QuorumRef = Ref<typeof QuorumProtocol>;

import type { JobRef } from '#actors/job/job.protocol.ts';
import type { IncomingVote } from '#actors/job/job-events.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { Comparable } from '#contract/jobs/comparator.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { BatchPlace } from '#contract/receipts/vote-batch.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { JobRow } from '#store/rows.ts';

import type { Ballots } from './ballots.ts';
import type { Outputs } from './outputs.ts';
import type { QuorumProtocol } from './quorum.protocol.ts';
import type { AcceptanceRule } from './quorum.state.ts';
import type { SettledLeaves } from './settled-leaves.ts';
import type { AppTrust } from './trust-registry.ts';
import type { VoteOrder } from './vote-order.ts';

/** A vote with what was learned about it before it is checked. */
export interface PreparedVote extends IncomingVote {
  /** The vote's output as the job's comparator reads it. */
  readonly value?: Comparable | null;
  /** Why its file set or its attachment is invalid. */
  readonly problem?: string | null | undefined;
  /** For a vote that arrived in a whole batch: its position, and whether the batch's signature is valid. Others carry their own Merkle path. */
  readonly place?: BatchPlace;
  readonly proven?: boolean;
  /** The vote's device's reputation was read after the vote arrived. */
  readonly hasFreshReputation?: true;
}

/** A vote, and its output as the object store measured it if the vote does not contain it. */
export interface MeasuredVote {
  readonly vote: PreparedVote;
  readonly stored: ObjectRef | null;
}

/** The state of one QuorumActor, which its parts share. */
export interface QuorumScope {
  readonly context: Context<typeof QuorumProtocol>;
  readonly services: Services<'votesOf'>;
  readonly job: JobRow;
  readonly epoch: number;
  readonly owner: JobRef;
  readonly isReplaced?: ((fence: { epoch: number; seq: number }) => boolean) | undefined;
  readonly rule: AcceptanceRule;
  readonly trust: AppTrust;
  readonly ballots: Ballots;
  readonly voteOrder: VoteOrder<MeasuredVote>;
  readonly leaves: SettledLeaves;
  readonly outputs: Outputs;
  readonly isAudited: (job: string, index: number) => boolean;
}

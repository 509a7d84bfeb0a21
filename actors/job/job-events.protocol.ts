import type { CheckpointMessage, FailedFilesOffer, VoteMessage, VotesMessage } from '#contract/agent/agent-link.ts';
import type { LeaseReport } from '#contract/agent/lease-link.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { Fence, ObjectRef } from '#contract/primitives.ts';
import type { Lease } from '#store/claims.ts';
import type { AttemptRow } from '#store/rows.ts';

import type { DeviceRef } from '../device/device.protocol.ts';
import type { ReportedSuspension } from '../services/scheduling/estimates.ts';

/** What devices and placement report on a job. The protocols of the jobs, job, shard and quorum actors share these events. */

/** A committed lease, and the session that runs it. */
export interface PlacedLease {
  readonly lease: Lease;
  readonly device: DeviceRef;
  /** The device runs programs in the sandbox grade `own`. */
  readonly hasOwnSandbox?: boolean;
  readonly hasUser?: boolean;
}

/** A vote from a device, with the key that authenticated its session. */
export interface IncomingVote {
  readonly message: VoteMessage;
  readonly device: string;
  readonly deviceName: string;
  readonly publicKey: string;
  readonly principal: string;
  readonly trusted: boolean;
  readonly platform?: string;
  readonly from: DeviceRef;
  /** The vote may have been sent before without a reply, so a stored duplicate is not a replay. */
  readonly again: boolean;
}

/** A whole batch of votes from a device. */
export interface IncomingVotes extends Omit<IncomingVote, 'message'> {
  readonly message: VotesMessage;
}

/** An agent's request to upload an output that is too large for its vote. */
export interface OutputOffer {
  readonly fence: Fence;
  readonly job: string;
  readonly index: number;
  readonly output: ObjectRef;
  readonly device: string;
  readonly from: DeviceRef;
  /** Present if the agent wants to upload a batch: the further outputs in it. */
  readonly others?: readonly { readonly fence: Fence; readonly shard: number; readonly output: ObjectRef }[] | undefined;
}

/** A device's message about a checkpoint of one of its attempts. */
export interface CheckpointEvent extends Pick<OutputOffer, 'job' | 'index' | 'device' | 'from'> {
  readonly message: CheckpointMessage;
}

export interface FailedFilesEvent {
  readonly job: string;
  readonly from: DeviceRef;
  readonly message: FailedFilesOffer;
}

/** A message of a leased worker. Its session has checked that the device holds the fence, and adds the other fields. */
export interface LeaseEvent {
  readonly job: string;
  readonly index: number;
  readonly device: string;
  readonly deviceName: string;
  readonly message: LeaseReport;
}

/** What happened to an attempt, as its device's session sees it. */
export interface AttemptEvent {
  readonly job: string;
  readonly index: number;
  readonly fence: Fence;
  readonly event: 'suspect' | 'expired' | 'failed' | 'released';
  readonly reason: string;
  /** What the agent has reported besides the reason. */
  readonly failure?: ShardFailure | undefined;
  /** The object whose download had the wrong hash, if that made the attempt fail. */
  readonly damagedObject?: string | undefined;
  /** How long the attempt ran, if its agent has reported that. */
  readonly seconds?: number | undefined;
  /** If its job adapts its memory: the attempt's limit, and the shard's own limit from now on. */
  readonly limitMiB?: number | undefined;
  readonly nextLimitMiB?: number | undefined;
  /** If the event reports a silent device: the epoch of the silent session. */
  readonly sessionEpoch?: number;
  /** The device, if its agent has reported the end. */
  readonly device?: string;
  /** Set by the JobActor: the device, if it may be at fault for this failure. */
  readonly doubtedOn?: string | undefined;
}

export interface FailedAttempt extends Pick<AttemptEvent, 'index' | 'fence' | 'reason' | 'failure' | 'seconds'> {
  readonly device: string;
}

/** A session's report on whether its device still holds an attempt. If not, the attempt is lost. */
export interface AttemptReport {
  readonly attempt: Pick<AttemptRow, 'fence' | 'job' | 'index'>;
  readonly held: boolean;
  readonly device: DeviceRef;
  readonly session: { readonly device: string; readonly sessionEpoch: number };
  readonly hasUser: boolean;
  readonly suspension?: ReportedSuspension | undefined;
  /** The run time that the agent stated when it connected. */
  readonly ranMs?: number | undefined;
  /** The device has not been away. */
  readonly isRoutine?: boolean;
}

/** Placement asks for the release of attempts: `spare` copies that give way, or suspended ones whose shard should `move`. */
export interface AttemptRecall {
  readonly job: string;
  readonly fences: readonly Fence[];
  readonly why: 'spare' | 'move';
}

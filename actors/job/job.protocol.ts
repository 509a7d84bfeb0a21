import type {
  AttemptEvent,
  AttemptRecall,
  AttemptReport,
  CheckpointEvent,
  FailedAttempt,
  FailedFilesEvent,
  LeaseEvent,
  PlacedLease,
} from '#actors/job/job-events.protocol.ts';
import type { QuorumRef } from '#actors/quorum/quorum.protocol.ts';
import type { ShardWarning } from '#contract/agent/attempt-report.ts';
import type { JobSnapshot, JobSummary, SuspendedJob } from '#contract/api/live.ts';
import type { Appended, ResultsPage } from '#contract/api/open-jobs.ts';
import type { EnteredAttempt } from '#contract/exec/entered.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { Fence, ObjectRef } from '#contract/primitives.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { AppendedShard, ShardOutcome } from '#store/appended-shards.ts';
import type { Plan } from '#actors/services/scheduling/plan.ts';
import type { Caller } from '#contract/api/owner-check.ts';
import type { UploadReport } from '#contract/data/job-upload.ts';

import type { Delivered } from './open/cursor.ts';

export interface FailedShard {
  readonly index: number;
  /** Present if that many attempts have failed. The other fields then describe the last one. */
  readonly attempts?: number;
  readonly fence?: Fence;
  readonly reason: string;
  readonly failure?: ShardFailure | undefined;
  /** An object that the last attempt found damaged. */
  readonly damagedObject?: string | undefined;
}

/** What the ShardActor's last review has found. */
export interface JobPace extends Pick<Plan, 'suspended' | 'atLeastMs'> {
  /** The shards that need an attempt and have none. */
  readonly waiting: number;
  /** The fence numbers of the leased attempts. */
  readonly attempts: ReadonlySet<number>;
  /** A shard that keeps losing its progress. */
  readonly losing?: Readonly<{ index: number; times: number; lostMs: number; madeRoom?: boolean | undefined }> | undefined;
}

/** A request of the client of an open job, which gets its shards while it runs. A `tenant` of null matches any. */
export interface AppendOrder {
  readonly tenant: string | null;
  /** With consecutive indexes. */
  readonly shards: readonly AppendedShard[];
}

export interface UploadOrder extends UploadReport {
  readonly by: Caller;
}

export interface CloseOrder {
  readonly tenant: string | null;
  readonly shards: number | undefined;
}

export interface CallOrder {
  readonly tenant: string | null;
  readonly id: string;
  readonly shard: Omit<AppendedShard, 'index'>;
  readonly waitMs: number;
}

/** Without `reply`, the call has the stored outcome of the shard. */
export interface CallEnd {
  readonly index: number;
  /** The part of the shard's run time that belongs to earlier calls. */
  readonly repliedSeconds?: number;
  readonly reply?: { readonly output: Uint8Array; readonly seconds: number; readonly device: string; readonly deviceName: string };
}

export interface CallState {
  /** The number of the job's shards. */
  readonly shards: number;
  readonly end?: CallEnd;
}

export interface FinishedQuery {
  readonly tenant: string | null;
  readonly delivered: Delivered;
  readonly waitMs: number;
}

export interface FinishedShards extends Pick<ResultsPage, 'shards' | 'unfinished' | 'state' | 'closed' | 'notes'> {
  /** Finished shards that were not delivered, in ascending order. Their outcomes and logs are in the store. */
  readonly indexes: readonly number[];
  /** What the store has on all of them, if the actor has just seen their commit. */
  readonly outcomes?: readonly ShardOutcome[];
}

/** One job: its state, progress, sealing and manifest. The job's QuorumActor and ShardActor are its children. */
export const JobProtocol = protocol('job', {
  leased: tell<PlacedLease[]>(),
  /** The receiver of the job's votes. A restarted job has a new one. */
  quorum: ask<void, QuorumRef>(),
  attempt: tell<AttemptEvent>(),
  /** The attempt has finished, and the object store has no room for its output. */
  outputWaits: tell<Fence>(),
  leaseEvent: tell<LeaseEvent>(),
  checkpoint: tell<CheckpointEvent>(),
  failedFiles: tell<FailedFilesEvent>(),
  report: tell<AttemptReport[]>(),
  recall: tell<AttemptRecall>(),
  paced: tell<JobPace>(),
  /** From the ShardActor: it has committed a suspension, the return of a lost attempt, or the end of an attempt without a vote. */
  disturbed: tell(),
  /** From the QuorumActor: votes that are durable and count, and the results that they decided. */
  decided: tell<{
    readonly counted: readonly { readonly index: number; readonly fence: Fence; readonly device: string }[];
    readonly provisional: readonly { readonly index: number; readonly output: ObjectRef }[];
    /** For an open job: the outcomes of the shards whose votes contain the whole result. */
    readonly outcomes?: readonly ShardOutcome[];
  }>(),
  /** From the ShardActor: too many attempts failed. In a job that continues on failure, the store already has the shard as failed. */
  shardFailed: tell<FailedShard>(),
  /** From the ShardActor: it has committed a failure that may be its machine's fault. */
  doubted: tell<FailedAttempt>(),
  /** The job cannot succeed because of this shard, whether or not it continues on failure. */
  abort: tell<FailedShard>(),
  warn: tell<string>(),
  shardWarned: tell<{ index: number; warnings: readonly ShardWarning[] }>(),
  /** The note on the shards that are repeated with a higher memory limit. */
  grew: tell<string>(),
  /** The share of a running shard's work that its program reports as done. */
  progress: tell<{ index: number; attempt: number; fraction: number }>(),
  /** From the ShardActor: the shard needs another attempt. `lost`: the last one was lost or released, and did not fail. */
  reopened: tell<{ index: number; lost?: boolean; fence?: Fence }>(),
  /** Another job has ended, which may be a dependency of this one. */
  jobEnded: tell<string>(),
  /** Someone has entered this attempt with `corpgrid exec`, which the store has already recorded. */
  entered: ask<EnteredAttempt>(),
  /** `abandon` ends a cancelled session without waiting for its files, and leaves any other job as it is. */
  control: ask<'pause' | 'resume' | 'cancel' | 'abandon', JobSummary>(),
  suspend: ask<void, SuspendedJob>(),
  /** The job has another owner, which the store has already recorded. */
  handedOver: ask(),
  setPriority: ask<number, JobSummary>(),
  /** For a session, in seconds. */
  setTimeLimit: ask<number, JobSummary>(),
  /** Stops the shard's attempts, and replies with their number. */
  restartShard: ask<number, number>(),
  uploaded: ask<UploadOrder, JobSummary>(),
  append: ask<AppendOrder, Appended>(),
  /** Null: the job has ended, or its actor stops. */
  call: ask<CallOrder, CallState | null>(),
  /** From itself: appends the shards that its calls need. */
  appendForCalls: tell(),
  close: ask<CloseOrder>(),
  stopShard: ask<{ tenant: string | null; index: number }>(),
  stopCall: ask<{ tenant: string | null; id: string }>(),
  finished: ask<FinishedQuery, FinishedShards>(),
  summary: ask<void, JobSummary>(),
  /** Replies when the attempt reports that have arrived are in the store. */
  storeReports: ask(),
  /** With the state of every shard: a byte each. */
  snapshot: ask<void, JobSnapshot>(),
});
export type JobRef = Ref<typeof JobProtocol>;

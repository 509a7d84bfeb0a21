import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { PendingUpdate } from '#contract/agent/agent-update.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { KeySummary, TokenSummary } from '#contract/api/access.ts';
import type { JobTiming } from '#contract/api/job-timing.ts';
import type { JobUpload } from '#contract/data/job-upload.ts';
import type { JobInterruptions } from '#contract/api/live.ts';
import type { EnteredAttempt } from '#contract/exec/entered.ts';
import type { JobFailure, ShardFailure } from '#contract/jobs/failure.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { AttemptState, DeviceState, JobState, ShardState } from '#contract/jobs/job-states.ts';
import type { JobWarning } from '#contract/jobs/job-warnings.ts';
import type { Fence, ObjectRef } from '#contract/primitives.ts';
import type { BatchPlace, VoteBatch } from '#contract/receipts/vote-batch.ts';

import type { StoredTarget } from './notices.ts';

/** The records that the store reads and writes. */

/** What a model's name meant when a job called it. `settings` is a hash of those that change an answer. */
export type CalledModel = { readonly name: string; readonly sha256: string; readonly settings: string };

export interface JobRow {
  readonly id: string;
  readonly partition: number;
  readonly tenant: string;
  readonly submittedBy: string;
  /** The id of the submitter's API key. Only for a job that calls the grid's models. */
  readonly submittedKey?: string;
  readonly spec: JobSpec;
  /** The current priority; the spec keeps the submitted one. */
  readonly priority: number;
  readonly state: JobState;
  readonly reason: string | null;
  /** Present if the job has failed. */
  readonly failure?: JobFailure;
  readonly submittedAt: number;
  readonly finishedAt: number | null;
  readonly warnings?: readonly JobWarning[];
  /** An agent with a known fault may have computed its results, so no other job takes them. */
  readonly isUnreliable?: boolean;
  readonly calledModels?: readonly CalledModel[];
  readonly notify?: readonly StoredTarget[];
  /** The attempts in whose sandboxes someone has used `corpgrid exec`. */
  readonly entered?: readonly EnteredAttempt[];
  /** Until it has finished, the spec may name inputs that are missing or belong to other tenants. Only those of ready shards may be read. */
  readonly upload?: JobUpload;
  readonly timing?: JobTiming;
  /** Replaces the time limit in the spec of a session. */
  readonly timeLimitSeconds?: number;
}

export interface ShardRow {
  readonly id: number;
  readonly index: number;
  readonly state: ShardState;
  /** The number of attempts that still have to be leased. */
  readonly wanted: number;
  readonly failures: number;
  readonly output: ObjectRef | null;
  /** How the shard was accepted, if that was by reputation or by a trusted device. */
  readonly decided?: Decided;
  /** Only a trusted device may run the shard, because it is being audited or no other device can decide it. */
  readonly coreOnly: boolean;
  /** The end of the backoff after a failed attempt (wall clock, ms); absent if there is none. */
  readonly retryAt?: number;
}

/** The rule that accepted a result, and the confidence in it when its job was sealed. */
export interface Decided {
  readonly by: 'quorum' | 'belief' | 'core';
  readonly belief: number | null;
}

/** Names an attempt, its shard and its device. */
export interface AttemptKey {
  readonly fence: Fence;
  readonly job: string;
  readonly shardId: number;
  readonly index: number;
  readonly device: string;
}

/** `doubted`: the machine may have caused the failure, so it cannot fail its shard yet. `overruled`: it did, so it does not count. */
export type DoubtState = 'doubted' | 'overruled';

/** What interruptions have done to an attempt. Single suspensions are not kept, because they would record a user's presence. */
export interface Interruptions {
  /** The fence number of the attempt that this one is a copy of. */
  copyOf?: number | undefined;
  /** Since when a leased attempt is suspended, or the device of a suspect one is disconnected. */
  suspendedAt?: number | undefined;
  /** The total duration of its earlier suspensions and disconnections. */
  suspendedMs?: number | undefined;
  doubt?: DoubtState | undefined;
}

export interface AttemptRow extends AttemptKey, Readonly<Interruptions> {
  readonly state: AttemptState;
  readonly leasedAt: number;
  readonly endedAt: number | null;
  readonly reason: string | null;
  /** Present if the attempt has failed. */
  readonly failure?: ShardFailure | undefined;
  /** The device's class at the time of the lease. Set only if the job binds shards to a class. */
  readonly machineClass?: string;
}

/** A stored vote, either counted or refused. */
export interface VoteRow extends AttemptKey {
  readonly output: ObjectRef;
  /** The output itself, if it was inline in the vote. */
  readonly bytes: Uint8Array | null;
  /** The second object of a counted vote, and (`attachmentBytes`) that object itself if it was inline. */
  readonly attachment?: ObjectRef;
  readonly attachmentBytes?: Uint8Array;
  readonly signature: string;
  /** The vote's position in the signed batch; absent if the signature covers only this vote. */
  readonly batch?: VoteBatch | BatchPlace;
  readonly refusal: string | null;
  readonly at: number;
  /** The machine class of the vote's attempt. */
  readonly machineClass?: string;
  /** Only in a vote that a job with `cache` copied: the shard of `job` and the input that the device signed. */
  readonly signed?: { readonly shard: number; readonly inputDigest: string };
}

export interface DeviceRow {
  readonly id: string;
  readonly name: string;
  readonly publicKey: string;
  readonly state: DeviceState;
  readonly sessionEpoch: number;
  readonly capabilities: Capabilities | null;
  readonly lastSeenAt: number | null;
  readonly enrolledAt: number;
  /** The owner of the device's enrolment token, or the token itself. Devices of one principal count as one voter. */
  readonly principal: string;
  /** The device's results are accepted without a check, and other devices are audited against them. */
  readonly trusted: boolean;
  /** Present if an admin lets it build environments. */
  readonly builder?: true;
  /** Present if it was temporary, and has left for good. It cannot connect, and its results stay valid. */
  readonly retired?: true;
  /** The sorted names of its pools; absent if there are none. */
  readonly pools?: readonly string[];
  readonly sleep?: SleepNote;
  readonly pendingUpdate?: PendingUpdate;
  /** Present while an admin has drained it: the end of the grace period, in ms since 1970. Its state is then `draining` instead of `present`. */
  readonly drainEndsAt?: number;
  /** The time of an admin's last pardon, by the hash of the program. Earlier failures pause the device for no job of that program. */
  readonly pardons?: Readonly<Record<string, number>>;
}

/** What the grid needs to wake a sleeping device with Wake-on-LAN. Its session writes it; waking adds `tries` and `bar`. */
export interface SleepNote extends Pick<Vitals, 'wake' | 'power' | 'metered' | 'paused' | 'limits'> {
  /** One of the device's pools had `wake: on`. Otherwise the device only sends wake packets to others. */
  readonly maySleep: boolean;
  readonly wasInUse: boolean;
  /** The jobs of its suspended attempts. */
  readonly jobs: readonly string[];
  /** The number of tries to wake it since its last session, and the time of the last one in ms since 1970. */
  readonly tries?: { readonly count: number; readonly at: number; readonly hasFailed: boolean } | undefined;
  /** Why the device must not be woken. */
  readonly bar?: string | undefined;
}

/** A device's reputation for one program. See reputation-rules.ts. */
export interface ReputationRow {
  readonly device: string;
  /** SHA-256 of the job's module. */
  readonly app: string;
  /** The evidence for and against the device. Its results are right with probability a / (a + b). */
  readonly a: number;
  readonly b: number;
  /** The number of the device's counted votes. */
  readonly results: number;
  readonly strikes: number;
  /** Why the device is excluded from this program and its votes do not count; null if it is not quarantined. */
  readonly quarantine: string | null;
  readonly updatedAt: number;
}

/** A shard whose votes a trusted device checks, or has checked. */
export interface AuditRow {
  readonly job: string;
  readonly index: number;
  readonly reason: 'audit' | 'dispute';
  readonly openedAt: number;
  /** The devices whose votes were found wrong; null while the audit is open. */
  readonly wrong: readonly string[] | null;
}

export type ApiKeyRow = KeySummary;

/** A token with which machines enrol. */
export interface EnrolmentTokenRow extends Omit<TokenSummary, 'id'> {
  readonly hash: string;
}

export interface ManifestRow {
  readonly job: string;
  /** Canonical JSON of the manifest, exactly the bytes that were signed. */
  readonly body: string;
  readonly signature: string;
  readonly sealedAt: number;
}

export interface NewJob extends Pick<JobRow, 'id' | 'tenant' | 'submittedBy' | 'notify' | 'spec' | 'upload'> {
  readonly submittedKey?: string | undefined;
  readonly at: number;
  /** Shards that start as accepted, with the results of the job `spec.retryOf`. */
  readonly inherited?: readonly InheritedShard[];
}

export interface InheritedShard {
  readonly index: number;
  readonly output: ObjectRef;
  readonly decided?: Decided | undefined;
}

/** One shard, the shards from `from` up to but excluding `to`, or (null) all shards of a job that is known to be small. */
export type ShardRange = number | { readonly from: number; readonly to: number } | null;

export interface ActiveJob {
  readonly job: JobRow;
  /** Each shard's index in SHARD_STATES. One byte per shard, because a job can have a million. */
  readonly states: Uint8Array;
  /** The open shards that need a different number of attempts than a new shard, or need a trusted device. */
  readonly touched: readonly ShardRow[];
  /** Attempts of open shards that may still vote: leased, suspect or expired. */
  readonly attempts: readonly AttemptRow[];
  /** The counted votes on open shards. */
  readonly votes: readonly VoteRow[];
  /** The number of counted votes on all shards. */
  readonly voteCount: number;
  readonly interruptions: JobInterruptions | null;
}

export interface Session {
  readonly sessionEpoch: number;
  readonly device: DeviceRow;
  /** Attempts of the device that may still vote. */
  readonly attempts: readonly AttemptRow[];
}

export interface ModelRow {
  readonly name: string;
  /** The result of `modelIdentityOf`. For a model without an adapter it is the file's hash. */
  readonly sha256: string;
  readonly size: number;
  readonly contextSize: number;
}

export interface FileRow {
  readonly id: string;
  readonly tenant: string;
  /** The key that uploaded the file, or whose batch produced it. Absent for files from before keys were recorded. */
  readonly apiKey?: string;
  /** The person to whom it belongs. If no key was recorded, it belongs to the whole tenant. */
  readonly owner?: string | undefined;
  readonly purpose: string;
  readonly filename: string;
  readonly sha256: string;
  readonly size: number;
  readonly createdAt: number;
}

export interface BatchRow extends Pick<FileRow, 'owner'> {
  readonly id: string;
  readonly tenant: string;
  readonly apiKey: string;
  /** The batch is still being processed. */
  readonly open: boolean;
  /** JSON. */
  readonly body: string;
  readonly createdAt: number;
  /** When cancellation was requested; null if it was not. */
  readonly cancelAt: number | null;
  /** The sum of the risks with which its holders were lost. */
  readonly suspicion: number;
}

export interface BatchUpdate extends Partial<Pick<BatchRow, 'open' | 'body' | 'suspicion'>> {
  /** Is added to `suspicion` when another holder takes over, unless this one has released the batch. */
  readonly risk?: number;
}

export interface BatchResultRow {
  /** The hash of the object that has the result, if it is large. The sweep keeps it while the batch is open. */
  readonly object?: string;
  readonly line: number;
  readonly failed: boolean;
  /** JSON. */
  readonly body: string;
}

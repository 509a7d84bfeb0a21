import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { KeySummary } from '#contract/api/access.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { AttemptState, DeviceState, JobState, ShardState } from '#contract/jobs/job-states.ts';
import type { Fence, ObjectRef } from '#contract/primitives.ts';
import type { BatchPlace, VoteBatch } from '#contract/receipts/vote-batch.ts';

/** The records that the store reads and writes. */

export interface JobRow {
  readonly id: string;
  readonly partition: number;
  readonly tenant: string;
  readonly submittedBy: string;
  readonly spec: JobSpec;
  readonly state: JobState;
  readonly reason: string | null;
  readonly submittedAt: number;
  readonly finishedAt: number | null;
  /** Something that its submitter should know, whatever its state. */
  readonly warning?: string;
}

export interface ShardRow {
  readonly id: number;
  readonly index: number;
  readonly state: ShardState;
  /** Attempts that still are to be leased. */
  readonly wanted: number;
  readonly failures: number;
  readonly output: ObjectRef | null;
  /** What decided about it, when its job was sealed by belief or a trusted device had the last word. */
  readonly decided?: Decided;
  /** Only a trusted device may run it: its votes are being checked, or nobody else can decide it. */
  readonly coreOnly: boolean;
  /** Wall clock, ms: it is not leased before, because an attempt of it failed. Absent when none did, or none has to wait. */
  readonly retryAt?: number;
}

/** How far a result was believed when its job was sealed, and what decided. */
export interface Decided {
  readonly by: 'quorum' | 'belief' | 'core';
  readonly belief: number | null;
}

export interface AttemptRow {
  readonly fence: Fence;
  readonly job: string;
  readonly shardId: number;
  readonly index: number;
  readonly device: string;
  readonly state: AttemptState;
  readonly leasedAt: number;
  readonly endedAt: number | null;
  readonly reason: string | null;
  /** Class of the device when it was leased; only of jobs whose shards keep to one. */
  readonly machineClass?: string;
}

/** A vote on record: one that counts, or one that was refused and why. */
export interface VoteRow {
  readonly fence: Fence;
  readonly job: string;
  readonly shardId: number;
  readonly index: number;
  readonly device: string;
  readonly output: ObjectRef;
  /** The output itself when it travelled inside the vote. */
  readonly bytes: Uint8Array | null;
  readonly signature: string;
  /** Where the vote stands in the batch that the signature covers; absent: it covers this vote alone. */
  readonly batch?: VoteBatch | BatchPlace;
  readonly refusal: string | null;
  readonly at: number;
  /** As its attempt has it. */
  readonly machineClass?: string;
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
  /** Who vouched for it when it enrolled: the owner of its token, or the token itself. Devices of one are one voice. */
  readonly principal: string;
  /** Enrolled as trusted: its results are taken as true, and others are checked against them. */
  readonly trusted: boolean;
}

/** What a device has earned with one app: see standing-rules.ts. */
export interface StandingRow {
  readonly device: string;
  /** SHA-256 of the job's module. */
  readonly app: string;
  /** Evidence for it and against it: it is believed right with a / (a + b). */
  readonly a: number;
  readonly b: number;
  /** Results that counted as votes. */
  readonly results: number;
  readonly strikes: number;
  /** Why it gets no work of this app and its votes do not count; null when they do. */
  readonly quarantine: string | null;
  readonly updatedAt: number;
}

/** A shard whose votes a trusted device checks, or has checked. */
export interface AuditRow {
  readonly job: string;
  readonly index: number;
  readonly reason: 'audit' | 'dispute';
  readonly openedAt: number;
  /** Devices whose votes were found wrong; null while nobody has answered. */
  readonly wrong: readonly string[] | null;
}

export type ApiKeyRow = KeySummary;

/** A token that lets machines in. */
export interface EnrolmentTokenRow {
  readonly hash: string;
  readonly name: string;
  readonly usesLeft: number;
  readonly createdAt: number;
  readonly expiresAt: number;
  /** Who vouches for the devices that come with it. */
  readonly principal: string;
  readonly trusted: boolean;
}

export interface ManifestRow {
  readonly job: string;
  /** Canonical JSON of the manifest, exactly the bytes that were signed. */
  readonly body: string;
  readonly signature: string;
  readonly sealedAt: number;
}

export interface NewJob {
  readonly id: string;
  readonly tenant: string;
  readonly submittedBy: string;
  readonly spec: JobSpec;
  readonly at: number;
  /** Shards that start as accepted, with the results of the job `spec.retryOf`. */
  readonly inherited?: readonly InheritedShard[];
}

export interface InheritedShard {
  readonly index: number;
  readonly output: ObjectRef;
  readonly decided?: Decided | undefined;
}

/** Some of a job's shards: one, those from `from` to before `to`, or all of a job that is known to be small. */
export type ShardRange = number | { readonly from: number; readonly to: number } | null;

export interface ActiveJob {
  readonly job: JobRow;
  /** Of each shard, its place in SHARD_STATES: a byte for each, for a job may have a million. */
  readonly states: Uint8Array;
  /** Open shards that want another number of attempts than a new one does, or only a trusted device. */
  readonly touched: readonly ShardRow[];
  /** Attempts of open shards that may still vote: leased, suspect or expired. */
  readonly attempts: readonly AttemptRow[];
  /** Votes that count, of shards that are open (not yet provisional). */
  readonly votes: readonly VoteRow[];
  /** Votes that count, of all shards. */
  readonly voteCount: number;
}

export interface Session {
  readonly sessionEpoch: number;
  readonly device: DeviceRow;
  /** Attempts of the device that may still vote. */
  readonly attempts: readonly AttemptRow[];
}

export interface ModelRow {
  readonly name: string;
  /** As `modelIdentityOf` makes it: of a plain model its file's. */
  readonly sha256: string;
  readonly size: number;
  readonly contextSize: number;
}

/** Null: no limit. Months are UTC. */
export interface KeyLimits {
  readonly requestsPerMinute: number | null;
  readonly tokensPerMinute: number | null;
  readonly monthlyTokens: number | null;
}

export interface FileRow {
  readonly id: string;
  readonly tenant: string;
  /** The key that uploaded the file, or whose batch produced it. Absent for files from before keys were recorded. */
  readonly apiKey?: string;
  readonly purpose: string;
  readonly filename: string;
  readonly sha256: string;
  readonly size: number;
  readonly createdAt: number;
}

export interface BatchRow {
  readonly id: string;
  readonly tenant: string;
  readonly apiKey: string;
  /** Work on it goes on. */
  readonly open: boolean;
  /** JSON. */
  readonly body: string;
  readonly createdAt: number;
  /** Somebody wants it to end; null: nobody does. */
  readonly cancelAt: number | null;
}

export interface BatchResultRow {
  readonly line: number;
  readonly failed: boolean;
  /** JSON. */
  readonly body: string;
}

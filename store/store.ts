import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { DeviceState, JobState } from '#contract/jobs/job-states.ts';

import type { AccessLogMethods } from './access-log.ts';
import type { AnswerVerbs } from './answer-verbs.ts';
import type { AttemptReportMethods } from './attempt-reports.ts';
import type { Change, Outcome } from './changes.ts';
import type { ClaimRequest, Lease } from './claims.ts';
import type { HistoryVerbs } from './history.ts';
import type { JobListVerbs } from './job-list.ts';
import type { JobTally } from './job-tally.ts';
import type { KeepingVerbs } from './keeping.ts';
import type { KeyVerbs } from './key-verbs.ts';
import type { ObjectInventoryMethods } from './object-inventory.ts';
import type { ObjectOwnerMethods } from './object-owners.ts';
import type { OpenWorkVerbs } from './open-work.ts';
import type { RetentionVerbs } from './retention.ts';
import type {
  ActiveJob,
  ApiKeyRow,
  AttemptRow,
  AuditRow,
  BatchResultRow,
  BatchRow,
  Decided,
  DeviceRow,
  EnrolmentTokenRow,
  FileRow,
  JobRow,
  KeyLimits,
  ManifestRow,
  ModelRow,
  NewJob,
  Session,
  ShardRange,
  ShardRow,
  StandingRow,
  VoteRow,
} from './rows.ts';
import type { StoredModelVerbs } from './stored-model-verbs.ts';
import type { TenantVerbs } from './tenant-policy.ts';
import type { UsageVerbs } from './usage-verbs.ts';

/**
 * The grid's memory, as verbs. Actors know only this file; `postgres/` implements one verb per file, `memory/` the same
 * verbs for the simulation, and one contract suite holds them equal.
 *
 * Every write of a job carries the epoch of the job's partition. A coordinator that lost the partition writes nothing:
 * its verb throws `StaleEpoch`. Verbs that change shards lock them in id order first, so that two transactions never
 * count each other's votes out (facts: READ COMMITTED shows a statement only what was committed before it began).
 */

export const PARTITIONS = 256;

/** The partition was taken by another coordinator: whoever wrote this must stop. */
export class StaleEpoch extends Error {
  override readonly name = 'StaleEpoch';
}

export interface Store
  extends
    AccessLogMethods,
    AnswerVerbs,
    AttemptReportMethods,
    KeyVerbs,
    TenantVerbs,
    KeepingVerbs,
    HistoryVerbs,
    JobListVerbs,
    ObjectInventoryMethods,
    ObjectOwnerMethods,
    OpenWorkVerbs,
    RetentionVerbs,
    UsageVerbs,
    StoredModelVerbs {
  /** Takes every partition for this coordinator; each gets an epoch higher than any before. */
  takePartitions(coordinator: string): Promise<ReadonlyMap<number, number>>;
  /** A random 32-byte seed made once and kept: signs object URLs. */
  clusterSecret(): Promise<Uint8Array>;
  /** The 32 secret bytes of the grid's private key. The first that anybody offers stay; all others get those. */
  gridKeySeed(offered: Uint8Array): Promise<Uint8Array>;

  createApiKey(row: ApiKeyRow, hash: string): Promise<void>;
  /** By their hashes; those that are revoked open nothing and are left out. */
  findApiKeys(hashes: readonly string[]): Promise<ReadonlyMap<string, ApiKeyRow>>;
  /** By its id, also if it is revoked or has expired. */
  findApiKey(id: string): Promise<ApiKeyRow | null>;
  listApiKeys(): Promise<readonly ApiKeyRow[]>;
  revokeApiKey(id: string, at: number): Promise<boolean>;

  createEnrolmentToken(token: {
    hash: string;
    name: string;
    uses: number;
    expiresAt: number;
    createdAt: number;
    /** Principal of the devices that come with it; default: the token itself. */
    owner?: string;
    /** They are the grid's own: their results are taken as true. */
    trusted?: boolean;
  }): Promise<void>;
  /** Those that let a machine in at this moment, oldest first. */
  listEnrolmentTokens(at: number): Promise<readonly EnrolmentTokenRow[]>;
  /** Lets no more machines in with it; those that it let in stay. False when it lets none in anyway. */
  revokeEnrolmentToken(hash: string, at: number): Promise<boolean>;
  /** Also one that is used up, revoked or expired. */
  findEnrolmentToken(hash: string): Promise<EnrolmentTokenRow | null>;
  /** Spends one use of the token and enrols the device in one transaction; null when the token does not allow it. */
  enrol(tokenHash: string, device: { id: string; name: string; publicKey: string }, at: number): Promise<DeviceRow | null>;
  findDevice(id: string): Promise<DeviceRow | null>;
  listDevices(): Promise<readonly DeviceRow[]>;
  /** A new session fences the one before it. Null when the device is unknown or revoked. */
  openSession(device: string, capabilities: Capabilities, at: number): Promise<Session | null>;
  /** Renews sessions in one statement; answers the devices whose session epoch is still the given one. */
  beat(sessions: readonly { device: string; sessionEpoch: number }[], at: number): Promise<ReadonlySet<string>>;
  /** False when the session was fenced or the device revoked meanwhile (sessionEpoch null: administration, not a session). */
  setDeviceState(device: string, sessionEpoch: number | null, state: DeviceState, at: number): Promise<boolean>;

  /**
   * The job and all its shards in one transaction. The same id again answers the job that is there.
   *
   * @throws GridError NOT_FOUND when one that it needs is not there; CONFLICT when a job of this id was deleted
   */
  createJob(job: NewJob, epoch: number): Promise<{ created: boolean; job: JobRow }>;
  findJob(id: string): Promise<JobRow | null>;
  /** Shards by state, and counting votes, of each of these jobs; one statement. */
  tallyJobs(ids: readonly string[]): Promise<ReadonlyMap<string, JobTally>>;
  /** Claims the job for this epoch and reads all that its actors need, in one transaction. */
  activateJob(id: string, epoch: number): Promise<ActiveJob | null>;
  /** Moves the job when it is in one of `from`. Cancelling and failing also releases its open attempts and stops claims. */
  moveJob(id: string, epoch: number, from: readonly JobState[], to: JobState, reason: string | null, at: number): Promise<boolean>;
  /** Replaces the spec of a job that is queued: what its needs came to stands in it from then on. False when it is not queued. */
  resolveSpec(id: string, epoch: number, spec: JobSpec): Promise<boolean>;
  /** Lets the merge shard be claimed (blocked → pending). */
  unblockMerge(id: string, epoch: number): Promise<boolean>;
  /**
   * One transaction: all shards provisional → sealed, live attempts ended, the manifest kept, the job done. With `failure`, shards may also
   * be failed or blocked; the job then fails with that reason, and its accepted shards stay provisional.
   */
  seal(manifest: ManifestRow, epoch: number, failure?: string): Promise<boolean>;
  /** Replaces the job's warning. */
  noteWarning(job: string, warning: string): Promise<void>;
  /** Notes how these provisional shards were decided (null: by a plain count of votes), before their job is sealed. */
  noteDecided(job: string, epoch: number, decided: ReadonlyMap<number, Decided | null>): Promise<void>;
  /** Leaf hashes of the log of manifests, in the order of the seals: from position `from` to before `to`, or to the end. Only ever grows. */
  manifestLog(from: number, to?: number): Promise<readonly Uint8Array[]>;
  /** Where a job's manifest stands in the log, from 0; null while the job is not sealed. */
  logPosition(job: string): Promise<number | null>;
  findManifest(job: string): Promise<ManifestRow | null>;

  claim(request: ClaimRequest): Promise<readonly Lease[]>;
  /** One commit for all of them; outcomes in the order of the changes. */
  commit(changes: readonly Change[]): Promise<readonly Outcome[]>;

  /** Reading for people and for receipts: in the order of `byShardAndTime`, refused votes included. */
  votesOf(job: string, range: ShardRange): Promise<readonly VoteRow[]>;
  attemptsOf(job: string, range: ShardRange): Promise<readonly AttemptRow[]>;
  /** In their order. */
  shardsOf(job: string, range?: ShardRange): Promise<readonly ShardRow[]>;
  /** Of each shard, its place in SHARD_STATES. Empty when there is no such job. */
  shardStates(job: string): Promise<Uint8Array>;

  /** How devices stand with an app, or one device with every app. */
  standings(of: { readonly app: string } | { readonly device: string }): Promise<readonly StandingRow[]>;
  /** Ends a quarantine, by people: the device starts anew with the app. False when there was none. */
  pardon(device: string, app: string, at: number): Promise<boolean>;
  /** Audits and disputes of a job, oldest first. */
  auditsOf(job: string): Promise<readonly AuditRow[]>;

  /** `at` is kept of the first time only. */
  recordModels(models: readonly ModelRow[], at: number): Promise<void>;
  /** When files of these names and hashes were first recorded, in their order; 0 for those that never were. */
  modelsFirstSeen(models: readonly Pick<ModelRow, 'name' | 'sha256'>[]): Promise<readonly number[]>;
  setKeyLimits(key: string, limits: KeyLimits): Promise<void>;
  /** No limits at all for a key that never got any. */
  keyLimits(key: string): Promise<KeyLimits>;
  saveFile(file: FileRow): Promise<void>;
  findFile(id: string): Promise<FileRow | null>;
  listFiles(tenant: string): Promise<readonly FileRow[]>;
  deleteFile(id: string): Promise<boolean>;

  /** A new one. */
  saveBatch(batch: Omit<BatchRow, 'cancelAt'>): Promise<void>;
  /** Does nothing when somebody else has the batch. Answers whether it was written. */
  updateBatch(id: string, holder: string, now: Pick<BatchRow, 'open' | 'body'>): Promise<boolean>;
  findBatch(id: string): Promise<BatchRow | null>;
  /** Newest first. */
  listBatches(tenant: string, limit: number): Promise<readonly BatchRow[]>;
  /**
   * Gives `holder` the open batches that nobody has at this time, and its own again, until `until`. Answers all that it has then, oldest
   * first. Several coordinators run each batch once. Those whose key is revoked shall end.
   */
  holdBatches(holder: string, at: number, until: number): Promise<readonly BatchRow[]>;
  /** An open one shall end: who has it learns so with its next `holdBatches`. The first time stays. */
  cancelBatch(id: string, at: number): Promise<void>;
  /** A line's first answer stays. */
  recordBatchResults(batch: string, results: readonly BatchResultRow[]): Promise<void>;
  /** The lines that have an answer, in their order. */
  answeredLines(batch: string): Promise<readonly Pick<BatchResultRow, 'line' | 'failed'>[]>;
  /** Answers to lines behind `after`, in their order, at most so many: all together may be more than the memory holds. */
  batchResults(batch: string, after: number, limit: number): Promise<readonly BatchResultRow[]>;
}

import type { KeyLimits } from '#contract/api/usage.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { JobTiming } from '#contract/api/job-timing.ts';
import type { JobUpload } from '#contract/data/job-upload.ts';
import type { EnteredAttempt } from '#contract/exec/entered.ts';
import type { JobFailure } from '#contract/jobs/failure.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { DeviceState, JobState } from '#contract/jobs/job-states.ts';
import type { JobWarning } from '#contract/jobs/job-warnings.ts';

import type { AccessLogMethods } from './access-log.ts';
import type { AnswerMethods } from './answers.ts';
import type { AppendMethods } from './appended-shards.ts';
import type { AttemptReportMethods } from './attempt-reports.ts';
import type { BucketMethods } from './buckets.ts';
import type { Change, Outcome } from './changes.ts';
import type { ClaimRequest, Lease } from './claims.ts';
import type { DeploymentMethods } from './deployments.ts';
import type { EnvironmentMethods } from './environments.ts';
import type { ErasureMethods } from './erasures.ts';
import type { GridHistoryMethods } from './grid-history.ts';
import type { HistoryMethods } from './history.ts';
import type { JobListMethods } from './job-list.ts';
import type { JobTally } from './job-tally.ts';
import type { MachineFaultMethods } from './rules/machine-faults.ts';
import type { NoticeMethods } from './notices.ts';
import type { ObjectMethods } from './objects.ts';
import type { DeviceKeyMethods } from './device-keys.ts';
import type { ObjectInventoryMethods } from './object-inventory.ts';
import type { ChunkListMethods } from './chunk-lists.ts';
import type { ObjectOwnerMethods } from './object-owners.ts';
import type { OpenWorkMethods } from './open-work.ts';
import type { PoolMethods } from './pools.ts';
import type { RetentionMethods } from './retention.ts';
import type { ClockMethods } from './clock/clock-record.ts';
import type { ScheduleMethods } from './schedules/schedules.ts';
import type { ReuseMethods } from './reused-shards.ts';
import type {
  ActiveJob,
  ApiKeyRow,
  AttemptRow,
  BatchResultRow,
  BatchRow,
  BatchUpdate,
  Decided,
  DeviceRow,
  EnrolmentTokenRow,
  FileRow,
  JobRow,
  ManifestRow,
  ModelRow,
  NewJob,
  Session,
  ShardRange,
  ShardRow,
  ReputationRow,
  VoteRow,
} from './rows.ts';
import type { SecretMethods } from './secrets.ts';
import type { StoredModelMethods } from './stored-models.ts';
import type { TenantMethods } from './tenant-policy.ts';
import type { TrustQueries } from './trust-queries.ts';
import type { UsageTotalsMethods } from './usage-totals.ts';
import type { UsageMethods } from './usage.ts';

/**
 * The interface to all durable state. Actors depend only on this file. `postgres/` implements it with one statement per file,
 * tests/support/memory-store/ implements it for the simulation, and one contract suite tests both.
 *
 * Every write of a job carries the epoch of the job's partition. If the coordinator has lost the partition, the method writes nothing and
 * throws `StaleEpoch`. Methods that change shards first lock them in id order, so that two transactions never miss each other's votes
 * (under READ COMMITTED a statement sees only what was committed before it started).
 */

export const PARTITIONS = 256;

/** Another coordinator has taken the partition. The caller must stop writing to it. */
export class StaleEpoch extends Error {
  override readonly name = 'StaleEpoch';
}

export interface Store
  extends
    AccessLogMethods,
    AnswerMethods,
    AppendMethods,
    AttemptReportMethods,
    ChunkListMethods,
    DeploymentMethods,
    EnvironmentMethods,
    ErasureMethods,
    GridHistoryMethods,
    DeviceKeyMethods,
    TenantMethods,
    NoticeMethods,
    ObjectMethods,
    HistoryMethods,
    JobListMethods,
    MachineFaultMethods,
    ObjectInventoryMethods,
    ObjectOwnerMethods,
    OpenWorkMethods,
    PoolMethods,
    RetentionMethods,
    ReuseMethods,
    SecretMethods,
    ScheduleMethods,
    ClockMethods,
    BucketMethods,
    TrustQueries,
    UsageMethods,
    UsageTotalsMethods,
    StoredModelMethods {
  /** The 32-byte seed that signs object URLs. It is generated once and stored. */
  clusterSecret(): Promise<Uint8Array>;
  /** The 32-byte seed of the grid's private key. The first seed offered is stored, and every caller gets that one. */
  gridKeySeed(offered: Uint8Array): Promise<Uint8Array>;

  createApiKey(row: ApiKeyRow, hash: string): Promise<void>;
  /** Looks up keys by hash. Revoked keys are omitted. `sharesWork` is the setting of a key's tenant. */
  findApiKeys(hashes: readonly string[]): Promise<ReadonlyMap<string, ApiKeyRow & { readonly sharesWork?: true }>>;
  /** Looks up a key by id, even if it is revoked or has expired. */
  findApiKey(id: string): Promise<ApiKeyRow | null>;
  listApiKeys(): Promise<readonly ApiKeyRow[]>;
  revokeApiKey(id: string, at: number): Promise<boolean>;
  /** Moves a later expiry of the key to this time. */
  expireApiKey(id: string, at: number): Promise<boolean>;

  createEnrolmentToken(token: {
    hash: string;
    name: string;
    uses: number;
    expiresAt: number;
    createdAt: number;
    /** The principal of the devices that enrol with the token. Default: the token itself. */
    owner?: string;
    /** The token's devices are temporary, and come from this source. */
    temporary?: string | undefined;
    /** The devices that enrol with the token are trusted. */
    trusted?: boolean;
    /** The devices that enrol with the token build environments. */
    builder?: boolean;
    /** The pools of the devices that enrol with the token. */
    pools?: readonly string[] | undefined;
    /** The id of the key that created it. */
    issuedBy?: string;
  }): Promise<void>;
  /** The tokens that are valid at `at`, oldest first. */
  listEnrolmentTokens(at: number): Promise<readonly EnrolmentTokenRow[]>;
  /** Stops further enrolments with the token; enrolled devices stay. Returns false if the token was already invalid. */
  revokeEnrolmentToken(hash: string, at: number): Promise<boolean>;
  /** Deletes the tokens for temporary devices that expired before this time. */
  pruneTemporaryTokens(before: number): Promise<void>;
  /** Also finds a token that is used up, revoked or expired. */
  findEnrolmentToken(hash: string): Promise<EnrolmentTokenRow | null>;
  /** Consumes one use of the token and enrols the device in one transaction. Returns null if the token does not allow it. */
  enrol(tokenHash: string, device: { id: string; name: string; publicKey: string }, at: number): Promise<DeviceRow | null>;
  findDevice(id: string): Promise<DeviceRow | null>;
  /** The devices with these ids, or without ids all that have not retired. */
  listDevices(ids?: readonly string[]): Promise<readonly DeviceRow[]>;
  /** Retires the temporary devices that were last seen before this time, or only this one, and fences their sessions. Returns their ids. */
  retireDevices(seenBefore: number, only?: string): Promise<readonly string[]>;
  /** Stores what is needed to wake the device. Returns false if the device has had a newer session. */
  setSleepNote(device: string, sessionEpoch: number, note: DeviceRow['sleep']): Promise<boolean>;
  /** Stores the update that the device gets when it connects, in place of an earlier one. */
  setPendingUpdate(device: string, update: DeviceRow['pendingUpdate']): Promise<void>;
  /** Removes the device's stored update if it is to this release. */
  dropPendingUpdate(device: string, release: string): Promise<void>;
  /** A new session fences the one before it. Null when the device is unknown, revoked or retired. */
  openSession(device: string, capabilities: Capabilities, at: number): Promise<Session | null>;
  /** Renews sessions in one statement. Returns the devices whose session epoch is still the given one. */
  renewSessions(sessions: readonly { device: string; sessionEpoch: number }[], at: number): Promise<ReadonlySet<string>>;
  /** Returns false if the session was fenced or the device was revoked. An administrator passes null as `sessionEpoch`. */
  setDeviceState(device: string, sessionEpoch: number | null, state: Exclude<DeviceState, 'draining'>, at: number): Promise<boolean>;
  /** Stores an admin's drain, or ends it with null. Of two grace periods, the earlier end applies. Returns false for a revoked device. */
  setDrain(device: string, endsAt: number | null): Promise<boolean>;

  /**
   * Creates the job and all its shards in one transaction. Repeating an id returns the existing job.
   *
   * @throws GridError NOT_FOUND if a required job does not exist; CONFLICT if a job with this id was deleted
   */
  createJob(job: NewJob, epoch: number): Promise<{ created: boolean; job: JobRow }>;
  findJob(id: string): Promise<JobRow | null>;
  /** Counts each job's shards by state and its counted votes, in one statement. */
  tallyJobs(ids: readonly string[]): Promise<ReadonlyMap<string, JobTally>>;
  /** Claims the job for this epoch and reads all that its actors need, in one transaction. */
  activateJob(id: string, epoch: number): Promise<ActiveJob | null>;
  /** Changes the job's state if it is one of `from`. Cancelling or failing also releases its open attempts and stops claims. */
  moveJob(
    id: string,
    epoch: number,
    from: readonly JobState[],
    to: JobState,
    reason: string | null,
    at: number,
    failure?: JobFailure,
  ): Promise<boolean>;
  /**
   * Replaces the spec of a queued job with one whose dependencies are resolved. If the stored spec has `each`, the job's shards are
   * replaced too. Returns false if the job is not queued.
   */
  resolveSpec(id: string, epoch: number, spec: JobSpec): Promise<boolean>;
  /** Lets the merge shard be claimed (blocked → pending). */
  unblockMerge(id: string, epoch: number): Promise<boolean>;
  /**
   * In one transaction, seals all provisional shards, ends live attempts, stores the manifest and marks the job done. With `reason`,
   * shards may also be failed or blocked; the job then fails with that reason, and its accepted shards stay provisional.
   */
  seal(manifest: ManifestRow, epoch: number, reason?: string, failure?: JobFailure): Promise<boolean>;
  /** Changes the priority by which claims order the job. Its spec is unchanged. */
  setPriority(job: string, epoch: number, priority: number): Promise<void>;
  setTimeLimit(job: string, epoch: number, seconds: number): Promise<void>;
  /** Replaces the state of the job's upload, unless more objects had arrived. Claims then lease its `readyShards`. */
  recordUpload(job: string, epoch: number, upload: JobUpload): Promise<void>;
  /** Stores what the job has gained, for its summary. */
  recordTiming(job: string, epoch: number, timing: JobTiming): Promise<void>;
  /** Replaces the job's warnings and notes. */
  saveWarnings(job: string, warnings: readonly JobWarning[]): Promise<void>;
  /** Adds those that the job's `calledModels` lacks. */
  addCalledModels(job: string, models: NonNullable<JobRow['calledModels']>): Promise<void>;
  /** Records in the job's `entered` that someone has used `corpgrid exec` in this attempt. */
  markEntered(job: string, mark: EnteredAttempt): Promise<void>;
  /** Records how these provisional shards were decided (null: by a plain quorum), before their job is sealed. */
  noteDecided(job: string, epoch: number, decided: ReadonlyMap<number, Decided | null>): Promise<void>;
  /** The leaf hashes of the append-only manifest log, from position `from` up to but excluding `to`, or to the end. */
  manifestLog(from: number, to?: number): Promise<readonly Uint8Array[]>;
  /** The zero-based position of a job's manifest in the log; null if the job is not sealed. */
  logPosition(job: string): Promise<number | null>;
  findManifest(job: string): Promise<ManifestRow | null>;

  claim(request: ClaimRequest): Promise<readonly Lease[]>;
  /** Applies all changes in one transaction, and returns their outcomes in the same order. */
  commit(changes: readonly Change[]): Promise<readonly Outcome[]>;

  /** The votes for display and receipts, including refused ones, sorted by `byShardAndTime`. */
  votesOf(job: string, range: ShardRange): Promise<readonly VoteRow[]>;
  /** Whether a counted vote that was cast in this job has an attachment. */
  hasAttachments(job: string): Promise<boolean>;
  attemptsOf(job: string, range: ShardRange): Promise<readonly AttemptRow[]>;
  /** In index order. */
  shardsOf(job: string, range?: ShardRange): Promise<readonly ShardRow[]>;
  /** Each shard's index in SHARD_STATES. Empty if the job does not exist. */
  shardStates(job: string): Promise<Uint8Array>;

  /** The reputations of all devices for one program, or of one device for all programs. */
  reputations(of: Readonly<{ app: string; withoutRetired?: true } | { device: string }>): Promise<readonly ReputationRow[]>;
  /** Stores a pardon for the program, and ends a quarantine by resetting the reputation. Returns false if there was no quarantine. */
  pardon(device: string, app: string, at: number): Promise<boolean>;

  /** `at` is stored only when a model is first recorded. */
  recordModels(models: readonly ModelRow[], at: number): Promise<void>;
  /** When each of these models was first recorded, in the same order; 0 if it never was. */
  modelsFirstSeen(models: readonly Pick<ModelRow, 'name' | 'sha256'>[]): Promise<readonly number[]>;
  /** For each name that agents have offered, the hash that was recorded first. The lowest wins a tie. */
  firstOfferedModels(): Promise<ReadonlyMap<string, string>>;
  /** Forgets the other models of this name, so that this one has had it first. */
  forgetNamesakes(model: Pick<ModelRow, 'name' | 'sha256'>): Promise<void>;
  /** Omitted limits stay unchanged. */
  setKeyLimits(key: string, limits: Partial<KeyLimits>): Promise<void>;
  /** A key without stored limits has none. */
  keyLimits(key: string): Promise<KeyLimits>;
  saveFile(file: FileRow): Promise<void>;
  findFile(id: string): Promise<FileRow | null>;
  listFiles(tenant: string): Promise<readonly FileRow[]>;
  deleteFile(id: string): Promise<boolean>;

  /** Stores a new batch. */
  saveBatch(batch: Omit<BatchRow, 'cancelAt' | 'suspicion'>): Promise<void>;
  /** Writes only if `holder` holds the batch, and returns whether it did. It also deletes the file of `spentInputOf`. */
  updateBatch(id: string, holder: string, update: BatchUpdate): Promise<boolean>;
  findBatch(id: string): Promise<BatchRow | null>;
  /** Newest first. */
  listBatches(tenant: string, limit: number): Promise<readonly Pick<BatchRow, 'id' | 'tenant' | 'apiKey' | 'owner'>[]>;
  /**
   * Leases the unheld open batches to `holder` and renews its own, until `until`, so that only one coordinator runs each batch. Returns all
   * its batches, oldest first. Batches whose key is revoked are marked for cancellation. With `until` equal to `at`, it releases them.
   */
  holdBatches(holder: string, at: number, until: number): Promise<readonly BatchRow[]>;
  /**
   * Requests the cancellation of an open batch. Its holder learns of it from the next `holdBatches`. The time of the first request is kept.
   */
  cancelBatch(id: string, at: number): Promise<void>;
  /** Replaces the revision of each request. */
  reviseRequests(tenant: string, requests: readonly string[], revision: string): Promise<void>;
  /** By request, for those that have one. */
  requestRevisions(tenant: string, requests: readonly string[]): Promise<Record<string, string>>;
  /** The first result of a line is kept. */
  recordBatchResults(batch: string, results: readonly BatchResultRow[]): Promise<void>;
  /** The lines that have a result, in order. */
  answeredLines(batch: string): Promise<readonly Pick<BatchResultRow, 'line' | 'failed'>[]>;
  /** The next results after the line `after`, in order. The page ends with the result that reaches its `bytes`. */
  batchResults(
    batch: string,
    after: number,
    page: { readonly results: number; readonly bytes: number },
  ): Promise<readonly BatchResultRow[]>;
}

import type { MachineLimits } from '#contract/agent/machine-limits.ts';
import type { PoolSettings } from '#contract/pools/pool-settings.ts';
import type { KeyLimits } from '#contract/api/usage.ts';
import type { Prices } from '#contract/api/usage-totals.ts';
import type { DataScope } from '#contract/agent/erasure-link.ts';
import type { AuditEvent } from '#contract/api/access.ts';
import type { JobLimits } from '#contract/api/job-limits.ts';
import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { fenceText } from '#contract/primitives.ts';
import type { FormerKey } from '#contract/receipts/former-keys.ts';
import type { NewNode, NodeIncarnation, NodeRow } from '#runtime/cluster/cluster-store.ts';

import type { ChunkListRow } from '#store/chunk-lists.ts';
import type { RepeatableRequestRow, SignInCodeRow } from '#store/access-log.ts';
import type { MemoryDeployment } from '#store/rules/memory-deployments.ts';
import type { BucketRead, BucketWrite } from '#store/buckets.ts';
import type { EnvironmentRow } from '#store/environments.ts';
import type { ErasureRow } from '#store/erasures.ts';
import type { ReusedVote } from '#store/reused-shards.ts';
import type { AnswerRow } from '#store/answers.ts';
import type { AppendedShard } from '#store/appended-shards.ts';
import type { LogRow, StoredAttemptReport } from '#store/attempt-reports.ts';
import type { HistoryBucketRow } from '#store/grid-history.ts';
import type { ClockRecord } from '#store/clock/clock-record.ts';
import type { CheckpointRow, SweepStatus } from '#store/objects.ts';
import { FIRST_STAMP } from '#store/pools.ts';
import type { ShardUnderChange } from '#store/rules/shard-rules.ts';
import type { ReputationUnderChange } from '#store/rules/reputation-rules.ts';
import { PARTITIONS, StaleEpoch } from '#store/store.ts';
import type {
  ApiKeyRow,
  AttemptRow,
  AuditRow,
  BatchResultRow,
  BatchRow,
  DeviceRow,
  EnrolmentTokenRow,
  FileRow,
  JobRow,
  ManifestRow,
  ModelRow,
  VoteRow,
} from '#store/rows.ts';
import type { CountedAttempt } from '#store/rules/usage-rules.ts';
import type { DeviceWorkRow } from '#store/usage-totals.ts';
import type { UsageRow } from '#store/usage.ts';
import type { ModelSettingsRow, StoredModelRow, ModelServerRow } from '#store/stored-models.ts';
import type { NoticeRow } from '#store/notices.ts';
import type { SecretRow } from '#store/secrets.ts';
import type { ScheduleRow, ScheduleStep } from '#store/schedules/schedules.ts';
import type { TenantPolicy } from '#store/tenant-policy.ts';
import type { Autoscaler } from '#store/pools.ts';
import type { Transaction } from './transaction.ts';

export type Mutable<Row> = { -readonly [Key in keyof Row]: Row[Key] };
export type MemoryAttempt = Mutable<AttemptRow>;
export type MemoryAudit = Mutable<AuditRow>;

/** A job and its dependent rows. */
export interface MemoryJob {
  row: JobRow;
  /** By index. */
  shards: readonly ShardUnderChange[];
  /** Shards from this index on would have no rows in PostgreSQL. See `hasRow`. */
  started: number;
  /** In arrival order. */
  readonly votes: VoteRow[];
  /** Copies of the votes of earlier jobs, by shard. */
  reused: readonly ReusedVote[];
  /** The inputs of an open job's shards, by index. */
  appended: readonly AppendedShard[];
  /** In the order of their ids. */
  logs: readonly LogRow[];
  /** By attempt. */
  reports: ReadonlyMap<number, StoredAttemptReport>;
}

/** A deployment and its dependent rows. */
export type MemoryToken = Mutable<EnrolmentTokenRow> & { readonly builder?: boolean };

export interface MemoryDevice {
  row: DeviceRow;
  readonly enrolledWith: string;
}

export interface MemoryErasure extends Omit<ErasureRow, 'confirmed' | 'open'> {
  readonly scope: DataScope | null;
  /** The time of each device's confirmation. */
  readonly devices: ReadonlyMap<string, number | null>;
}

/** The usage of one attempt or completion. */
export interface MemoryUsage extends DeviceWorkRow {
  readonly device: string;
  readonly pools: readonly string[];
}

/** A coordinator's membership row. */
export interface MemoryNode extends NewNode, NodeIncarnation {
  readonly status: NodeRow['status'] | 'gone';
  /** By the database's wall clock. */
  readonly leaseUntil: number;
}

/** The committed data. Only a commit changes it. Store methods read it between two awaits and return copies. */
export interface Tables {
  readonly epochs: Map<number, number>;
  /** The incarnation that owns each partition. A partition without an entry is free. */
  readonly owners: Map<number, NodeIncarnation>;
  /** Coordinators, by their ids. */
  readonly nodes: Map<string, MemoryNode>;
  /** The last fence issued. It is not rolled back, because a coordinator skips the numbers that it has issued (decision 0098). */
  fences: number;
  /** The last shard id issued. */
  shardIds: number;
  /** The last id of a log chunk. */
  logIds: number;
  readonly secrets: Map<string, Uint8Array>;
  readonly schedules: Map<string, { readonly row: ScheduleRow; readonly steps: readonly ScheduleStep[] }>;
  /** By hash. */
  readonly apiKeys: Map<string, ApiKeyRow>;
  /** By hash. */
  readonly repeatableRequests: Map<string, RepeatableRequestRow>;
  readonly signInCodes: Map<string, SignInCodeRow>;
  /** By request id. */
  readonly auditEvents: Map<string, AuditEvent>;
  /** The last id of an audit event. */
  auditEventIds: number;
  readonly tokens: Map<string, MemoryToken>;
  readonly devices: Map<string, MemoryDevice>;
  /** The tenants of each pool, and the pools of each bound tenant. */
  readonly pools: Map<string, readonly string[]>;
  readonly poolBindings: Map<string, readonly string[]>;
  readonly autoscalers: Map<string, Autoscaler>;
  readonly poolLimits: Map<string, MachineLimits>;
  readonly poolSettings: Map<string, PoolSettings>;
  readonly poolStamp: { stamp: string };
  /** The last stamp issued. It is not rolled back. */
  poolStamps: number;
  /** In the order in which they ended. */
  readonly formerKeys: FormerKey[];
  readonly jobs: Map<string, MemoryJob>;
  /** Deleted jobs whose dependent rows still exist. */
  readonly deletedJobs: Map<string, MemoryJob>;
  readonly deployments: Map<string, MemoryDeployment>;
  readonly erasures: Map<string, MemoryErasure>;
  /** The devices that have fetched objects for their peers, by job. */
  readonly seededJobs: Map<string, readonly string[]>;
  readonly shards: Map<number, ShardUnderChange>;
  /** By the text of their fence. */
  readonly attempts: Map<string, MemoryAttempt>;
  /** By the text of the attempt's fence. */
  readonly confirmedEnds: Map<string, true>;
  readonly attemptsOfShard: Map<number, MemoryAttempt[]>;
  /** Counted votes, by `shard device`. */
  readonly voters: Map<string, VoteRow>;
  /** Refused votes, by fence, signature and time. */
  readonly refusals: Map<string, VoteRow>;
  /** By `app device`. */
  readonly reputations: Map<string, ReputationUnderChange>;
  /** By shard, oldest first. */
  readonly audits: Map<number, MemoryAudit[]>;
  readonly manifests: Map<string, ManifestRow>;
  /** In the order of sealing. */
  readonly manifestLog: { readonly job: string; readonly leaf: Uint8Array }[];
  readonly objects: Map<string, { readonly size: number; readonly recordedAt: number; readonly releasedAt?: number }>;
  /** The tenants that own each object. */
  readonly objectOwners: Map<string, ReadonlySet<string>>;
  /** By object, and then by owner. */
  readonly chunkLists: Map<string, ReadonlyMap<string, ChunkListRow & { readonly samples: readonly number[]; readonly at: number }>>;
  readonly sweep: { dueAt: number; holder: string | null; heldUntil: number; status: SweepStatus; fullCheckAt: number; clock: ClockRecord };
  /** By job, shard and device. Null: dropped. */
  readonly checkpoints: Map<string, CheckpointRow | null>;
  readonly models: Map<string, ModelRow>;
  /** Models by hash and name: when they were first recorded. */
  readonly modelsFirstSeen: Map<string, number>;
  readonly storedModels: Map<string, StoredModelRow>;
  readonly modelServers: Map<string, ModelServerRow>;
  readonly modelSettings: Map<string, ModelSettingsRow>;
  readonly usage: Map<string, UsageRow>;
  readonly usageEntries: MemoryUsage[];
  /** By the text of the attempt's fence. */
  readonly attemptUsage: Map<string, Pick<CountedAttempt, 'queued' | 'counted'> & { replacedAfter?: number | undefined }>;
  /** The work of devices before `prunedBefore` counts as deleted. */
  readonly usageSettings: { prices: Prices | null; prunedBefore: number };
  readonly answers: Map<string, AnswerRow>;
  readonly keyLimits: Map<string, KeyLimits>;
  readonly notices: Map<string, NoticeRow>;
  /** The last id of a notice. */
  noticeIds: number;
  readonly tenantSecrets: Map<string, SecretRow>;
  readonly bucketReads: Map<string, BucketRead>;
  readonly bucketWrites: Map<string, BucketWrite>;
  /** By tenant, and then by name. */
  readonly personLimits: Map<string, ReadonlyMap<string, JobLimits>>;
  readonly countedResources: Map<string, number>;
  readonly tenantPolicies: Map<string, TenantPolicy>;
  readonly measurements: Map<string, { readonly storedBytes: number; readonly measureAt: number }>;
  /** By tenant, hash and size. */
  readonly uploadReservations: Map<
    string,
    { readonly tenant: string; readonly sha256: string; readonly size: number; readonly at: number }
  >;
  /** By owner and hash: the size of the first grant. */
  readonly ownedSizes: Map<string, number>;
  /** Null: deleted. */
  readonly files: Map<string, FileRow | null>;
  readonly batches: Map<string, BatchRow & { readonly holder: string | null; readonly heldUntil: number; readonly risk: number }>;
  /** By batch and line. */
  readonly batchResults: Map<string, BatchResultRow>;
  readonly requestRevisions: Map<string, string>;
  readonly environments: Map<string, EnvironmentRow>;
  /** By step, time and tenant. */
  readonly historyBuckets: Map<string, HistoryBucketRow>;
  /** By hour and device. */
  readonly availability: Map<string, { readonly hour: number; readonly minutes: string }>;
}

export function emptyTables(): Tables {
  return {
    epochs: new Map(Array.from({ length: PARTITIONS }, (_, partition) => [partition, 0])),
    owners: new Map(),
    nodes: new Map(),
    fences: 0,
    shardIds: 0,
    logIds: 0,
    secrets: new Map(),
    schedules: new Map(),
    apiKeys: new Map(),
    repeatableRequests: new Map(),
    signInCodes: new Map(),
    auditEvents: new Map(),
    auditEventIds: 0,
    tokens: new Map(),
    devices: new Map(),
    pools: new Map(),
    poolBindings: new Map(),
    autoscalers: new Map(),
    poolLimits: new Map(),
    poolSettings: new Map(),
    poolStamp: { stamp: FIRST_STAMP },
    poolStamps: 0,
    formerKeys: [],
    jobs: new Map(),
    deletedJobs: new Map(),
    deployments: new Map(),
    erasures: new Map(),
    seededJobs: new Map(),
    shards: new Map(),
    attempts: new Map(),
    confirmedEnds: new Map(),
    attemptsOfShard: new Map(),
    voters: new Map(),
    refusals: new Map(),
    reputations: new Map(),
    audits: new Map(),
    manifests: new Map(),
    manifestLog: [],
    objects: new Map(),
    objectOwners: new Map(),
    chunkLists: new Map(),
    sweep: {
      dueAt: 0,
      holder: null,
      heldUntil: 0,
      status: { lastAt: null, problem: null },
      fullCheckAt: 0,
      clock: { checkedAt: 0, jumps: [] },
    },
    checkpoints: new Map(),
    models: new Map(),
    modelsFirstSeen: new Map(),
    storedModels: new Map(),
    modelServers: new Map(),
    modelSettings: new Map(),
    usage: new Map(),
    usageEntries: [],
    attemptUsage: new Map(),
    usageSettings: { prices: null, prunedBefore: 0 },
    answers: new Map(),
    keyLimits: new Map(),
    notices: new Map(),
    noticeIds: 0,
    tenantSecrets: new Map(),
    bucketReads: new Map(),
    bucketWrites: new Map(),
    personLimits: new Map(),
    countedResources: new Map(),
    tenantPolicies: new Map(),
    measurements: new Map(),
    uploadReservations: new Map(),
    ownedSizes: new Map(),
    files: new Map(),
    batches: new Map(),
    batchResults: new Map(),
    requestRevisions: new Map(),
    environments: new Map(),
    historyBuckets: new Map(),
    availability: new Map(),
  };
}

/**
 * Locks partitions at these epochs until the transaction ends, like `postgres/hold-epochs.ts`. A takeover waits for the lock.
 *
 * @throws StaleEpoch if a partition has another epoch
 */
export async function holdEpochs(
  tx: Transaction,
  tables: Tables,
  expected: readonly (readonly [partition: number, epoch: number | undefined])[],
): Promise<void> {
  for (const [partition, epoch] of expected) tx.epochs.set(partition, epoch);
  await tx.statement();
  const ids = [...new Set(expected.map(([partition]) => partition))].sort((a, b) => a - b);
  await tx.lock('partition', ids, 'share');
  for (const [partition, epoch] of expected) checkEpoch(tables, partition, epoch);
}

/** @throws StaleEpoch when the partition has another epoch */
export function checkEpoch(tables: Tables, partition: number, epoch: number | undefined): void {
  const current = tables.epochs.get(partition);
  if (current !== epoch)
    throw new StaleEpoch(`Partition ${partition} is at epoch ${current ?? 'none'}; this write came with ${epoch ?? 'none'}.`);
}

/** Whether the shard would have its own lockable row in PostgreSQL. Shards without one are locked together (`UnbegunShards`). */
export function hasRow({ row, started }: Pick<MemoryJob, 'row' | 'started'>, { index }: Pick<ShardUnderChange, 'index'>): boolean {
  return index < started || (row.spec.merge !== undefined && index === mapShardCount(row.spec));
}

export function addAttempt(tx: Transaction, tables: Tables, attempt: MemoryAttempt): void {
  let ofShard = tables.attemptsOfShard.get(attempt.shardId);
  if (ofShard === undefined) tables.attemptsOfShard.set(attempt.shardId, (ofShard = []));
  tx.put(tables.attempts, fenceText(attempt.fence), attempt);
  tx.append(ofShard, attempt);
}

export function attemptsOfShard(tables: Tables, shard: { readonly id: number }): readonly MemoryAttempt[] {
  return tables.attemptsOfShard.get(shard.id) ?? [];
}

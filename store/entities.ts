import { ApiKey, AuditEvent, EnrolmentToken, SignInCode, Tenant } from './entities/access.ts';
import { AttemptLog, AttemptReport } from './entities/attempt-reports.ts';
import { ClusterEntity, ClusterNode, ClusterSecret, ClusterTimer, Coordinator, Partition } from './entities/cluster.ts';
import { Device, FormerKeyEntity } from './entities/devices.ts';
import {
  Checkpoint,
  ChunkAttempt,
  DeletedJob,
  Job,
  JobShard,
  Manifest,
  ManifestLogEntry,
  ObjectOwner,
  RefusedVote,
  ShardAttempt,
  ShardChunk,
  StoredObject,
  Sweep,
  UnbegunShards,
  VoteSignature,
} from './entities/jobs.ts';
import { Audit, DeviceReputation } from './entities/trust.ts';
import { Answer, ApiFile, ApiKeyLimits, Batch, BatchResult, Model, ModelSetting, StoredModel, Usage } from './entities/serving.ts';

/**
 * Every table of the grid, as MikroORM knows it. Times are bigint milliseconds since 1970, given by the caller.
 * A migration brings a database here; a test holds that nothing is missing between the two.
 */
export const entities = [
  Coordinator,
  Partition,
  ClusterNode,
  ClusterEntity,
  ClusterTimer,
  ClusterSecret,
  Tenant,
  ApiKey,
  AuditEvent,
  SignInCode,
  EnrolmentToken,
  Device,
  FormerKeyEntity,
  StoredObject,
  ObjectOwner,
  Sweep,
  Job,
  JobShard,
  UnbegunShards,
  ShardAttempt,
  ShardChunk,
  ChunkAttempt,
  VoteSignature,
  RefusedVote,
  AttemptLog,
  AttemptReport,
  DeletedJob,
  Checkpoint,
  Manifest,
  ManifestLogEntry,
  Model,
  StoredModel,
  ModelSetting,
  Usage,
  Answer,
  ApiKeyLimits,
  ApiFile,
  Batch,
  BatchResult,
  DeviceReputation,
  Audit,
];

import type { EnvironmentStoreMethods } from '#actors/services/environments/resolve-environment.ts';
import type { QuorumArgs } from '#actors/quorum/quorum.actor.ts';
import type { Services } from '#actors/services.ts';
import type { ShardArgs } from '#actors/shard/shard.actor.ts';
import type { BucketMethods } from '#store/buckets.ts';
import type { StorageMethods } from '#store/tenant-policy.ts';

type ChildMethods = keyof QuorumArgs['services']['store'] | keyof ShardArgs['services']['store'];
type StateMethods =
  | 'activateJob'
  | 'findJob'
  | 'findManifest'
  | 'moveJob'
  | 'setPriority'
  | 'setTimeLimit'
  | 'recordUpload'
  | 'recordTiming'
  | 'resolveSpec'
  | 'saveWarnings'
  | 'countInterruptions'
  | 'faultEvidence'
  | 'unblockMerge'
  | 'noteDecided'
  | 'seal';
type ReuseMethods = 'finishedJobsOf' | 'reuseShards' | 'reusedVotes' | 'addCalledModels';
type OpenJobMethods = 'appendShards' | 'closeJob' | 'appendedShards' | 'appendedDigests';
type AccessMethods = 'tenantPolicies' | 'findDevice' | 'listModelServers' | 'findApiKey';
type ReadMethods = 'shardsOf' | 'attemptsOf' | 'votesOf' | 'checkpointsOf' | 'tallyJobs' | 'historyOf' | 'listDevices' | 'formerKeys';
type BucketStoreMethods = keyof BucketMethods | 'ownedObjects' | 'saveChunkList' | 'attemptReports';

/** The store methods that a JobActor and its children call. */
export type JobStoreMethods =
  | StateMethods
  | ReadMethods
  | ReuseMethods
  | OpenJobMethods
  | ChildMethods
  | AccessMethods
  | BucketStoreMethods
  | EnvironmentStoreMethods
  | keyof StorageMethods
  | 'chunkListsOf'
  | 'readLogs'
  | 'shardTimes'
  | 'recordObjects'
  | 'sweepObjects'
  | 'grantObjects';

export type JobServices = Services<JobStoreMethods>;

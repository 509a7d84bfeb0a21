import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { ResourceClaim } from '#actors/services/scheduling/machine-ledger.ts';
import type { DisplaceOrder, FromAgent, ModelDelivery, AttemptSpec } from '#contract/agent/agent-link.ts';
import type { EraseOrder } from '#contract/agent/erasure-link.ts';
import type { CallMessage } from '#contract/agent/lease-link.ts';
import type { StageSpec } from '#contract/agent/stage-link.ts';
import type { WakeOrder } from '#contract/agent/wake.ts';
import type { ResourceUse } from '#contract/api/history.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import type { ExecAnswer, ExecOrder } from '#contract/exec/exec.ts';
import type { MissingObjects } from '#contract/exec/workspace.ts';
import type { SliceDelivery } from '#contract/gguf/range-table.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import type { WorkScope } from '#contract/pools/pool-rules.ts';
import type { Fence, ObjectRef, SignedRequest } from '#contract/primitives.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { LeasedAttempt } from '#store/open-work.ts';
import type { EvictionTerms, Urgency, MemoryClaimant } from '#actors/services/scheduling/memory-rule.ts';

import type { ModelNeed } from '../services/models/model-need.ts';
import type { GrantedLease } from './attempts/awaited-commands.ts';
import type { UpdateOrder } from './device-update.ts';
import type { PoolAssignment } from './pool-watch.ts';
import type { RouteStage, StageClaim, StageCapacity, StageStatus } from './models/stage.protocol.ts';
import type { TunnelRef } from './tunnel.protocol.ts';

export interface LoadOrder extends ModelNeed {
  readonly model: string;
  readonly sha256: string;
  readonly pool: ModelPoolRef;
  readonly file?: ModelDelivery;
  readonly urgency?: Urgency;
}

export interface StopOrder {
  readonly partition: number;
  /** The sender's epoch. */
  readonly epoch: number;
  readonly fence: Fence;
  readonly reason: 'cancelled' | 'superseded' | 'paused';
  /** The agent misbehaved, which counts against the device. */
  readonly failed?: true;
}

export interface VoteOutcome {
  readonly fence: Fence;
  readonly outcome: 'accepted' | 'refused';
  readonly reason?: string;
}

/**
 * One session of one device. The actor starts when the agent's link opens and stops when the link's session is closed permanently, so its
 * watchers learn that the device is gone. It sends commands to the agent and receives votes.
 */
export const DeviceProtocol = protocol('device', {
  /** From placement: these leases occupy slots or queues of the device. The job sends their commands later. */
  leased: tell<readonly GrantedLease[]>(),
  /** From placement: takes back these queued attempts, unless they have started. */
  reclaim: tell<readonly Fence[]>(),
  /** From placement. The attempts of the same jobs that have not started are taken back. */
  displace: tell<DisplaceOrder>(),
  /** From placement: the claims of shards in the session's ledger may have changed. */
  claimsChanged: tell(),
  /** From placement: a waiting shard needs this memory, which models hold. */
  freeForJob: tell<{ claim: ResourceClaim; claimant: MemoryClaimant; servers: readonly string[] }>(),
  /** The job has ended, so no commands will arrive for its pending leases. */
  jobEnded: tell<string>(),
  /** From the periodic scan: this device's stored leases that were also present at the previous scan. */
  onRecord: tell<readonly LeasedAttempt[]>(),
  /** From the periodic scan: the erasures that this device has not confirmed. */
  erase: tell<readonly EraseOrder[]>(),
  run: tell<AttemptSpec[]>(),
  /** From the job, before the attempt's command: it is the lease of a worker, if the agent has that feature. */
  leaseWorker: tell<Fence>(),
  callWorker: tell<Omit<CallMessage, 'type'>>(),
  /** Ends the worker leases among these attempts after their current call, or after their first if they have had none. */
  endLeases: tell<readonly Fence[]>(),
  endSession: tell<{ fence: Fence; restarts?: true }>(),
  /** The changed time limit of an interactive session. */
  timeLimit: tell<{ fence: Fence; seconds: number }>(),
  stopAttempt: tell<StopOrder>(),
  /** The reply is the agent's, or `pending` if that is late. */
  exec: ask<ExecOrder, ExecAnswer>(),
  /** The agent's frames for this session of published ports go to `client`. */
  attachTunnel: tell<{ session: string; client: TunnelRef }>(),
  tunnelFrame: tell<{ session: string; client: TunnelRef; frame: Uint8Array }>(),
  voteSettled: tell<VoteOutcome>(),
  /** Votes that are durable. */
  votesAccepted: tell<Fence[]>(),
  /** Sent to itself, behind the queued messages, so that the commands of one turn are sent together and the feed is notified once. */
  turnEnded: tell(),
  upload: tell<{ fence: Fence; others?: Fence[]; objects: string[]; put?: SignedRequest }>(),
  /** The job accepted the offer of a failed attempt's files. */
  uploadFailedFiles: tell<{ fence: Fence; files: ObjectRef; put?: SignedRequest }>(),
  uploadCheckpoint: tell<{ fence: Fence; sha256: string; put?: SignedRequest; missing?: MissingObjects }>(),
  /** From the link: a validated message. Calling `consumed` returns its flow-control credit to the agent. */
  fromAgent: tell<{ message: FromAgent; consumed: () => void }>(),
  /** From the link: the socket is lost; the session may still be resumed. */
  suspended: tell(),
  resumed: tell(),
  closed: tell<string>(),
  /** From presence: no heartbeat within the lease. */
  leaseExpired: tell(),
  /** Answered with the state of the model: `failed` when no memory can be freed for it. */
  loadModel: tell<LoadOrder>(),
  /** From the pool of a model that was asked to free memory: the model is busy. */
  keepModel: tell<string>(),
  /** From the pool of a loaded model, when its eviction terms have changed. */
  modelStanding: tell<{ model: string; standing: EvictionTerms; isStage: boolean }>(),
  /** Does nothing if the model's name now belongs to another pool. `pool` is absent if the model has none. */
  unloadModel: tell<{ model: string; pool?: ModelPoolRef | undefined }>(),
  /** Has the agent check a loaded model. Its pool receives `tried`. */
  tryModel: tell<{ model: string; template?: string | undefined }>(),
  /** `table`: the hash of the model's range table, if it has one. */
  stageCapacity: ask<{ model: string; table: string | undefined; claimant?: Urgency['claimant'] }, StageCapacity>(),
  /** A request needs a stage of this size here, and shards hold the memory of its plan. Repeated for as long as the request waits. */
  awaitStage: tell<{ model: string; bytes: number }>(),
  /**
   * Reserves memory for a stage, or takes over an equal loaded stage that has no pipeline. Nothing is loaded yet. Refused with CONFLICT.
   */
  reserveStage: ask<
    { spec: StageSpec; pool: ModelPoolRef; pipeline: string; bytes: number; devicePools?: readonly string[]; waits?: boolean | undefined },
    StageStatus
  >(),
  loadStage: tell<StageClaim & { slice: SliceDelivery; readBytes: number }>(),
  /** From now on the stage's frames go to `next`. False if the pipeline has no ready stage here. */
  routeStage: ask<StageClaim & { route: number; next: DeviceRef; stages: readonly RouteStage[] }, boolean>(),
  /** To the head (last stage) of a split model: the route through its stages is broken, so its generations wait. */
  holdStage: tell<StageClaim>(),
  /** Ends a pipeline's claim on a stage. Also releases a stage that belongs to no pipeline. */
  releaseStage: tell<StageClaim & { keepsWeights: boolean }>(),
  /** The reply to the event `evict`: the pipeline of this model is busy. */
  keepStage: tell<string>(),
  /** Renews the claim. Null if the pipeline has no stage here. */
  stageStatus: ask<StageClaim, StageStatus | null>(),
  /** From the device of the previous stage. */
  stageFrame: tell<StageClaim & { route: number; frame: Uint8Array }>(),
  /** With a `note`, the agent keeps the token log, so that another coordinator can resume it when `home`'s coordinator is lost. */
  generate: tell<{
    generation: string;
    model: string;
    request: GenerationRequest;
    owner: GenerationRef;
    /** The tenant of the prompt. */
    tenant: string;
    /** The device pools of the job that sent the prompt. */
    pools?: WorkScope['pools'];
    /** The pool on the client's coordinator. */
    home: ModelPoolRef;
    note?: string;
    receipt: boolean;
    /** The actor `owner` accepts the message `ending`. */
    announceEnd: boolean;
    /** Permits speculative decoding. */
    drafts: boolean;
    followsHang?: boolean;
  }>(),
  compute: tell<{
    generation: string;
    model: string;
    task: ModelTask;
    tenant: string;
    pools?: WorkScope['pools'];
    followsHang?: boolean;
    owner: GenerationRef;
  }>(),
  cancelGeneration: tell<string>(),
  /** Sent to itself: the actor that requested this generation has stopped and has no messages left. */
  orphaned: tell<string>(),
  /** From a restarted job, with its id: the device reports that job's attempts again. */
  reportHeld: tell<string>(),
  /** From a restarted job: leases of this device for which the store has no vote. */
  recall: tell<readonly Fence[]>(),
  /** An admin has stored a drain whose grace period ends at this time, or has ended the drain. */
  drain: tell<{ endsAt?: number | undefined }>(),
  /**
   * An admin has changed the device or the pools. The reply comes when the agent has been told to stop the work that it may no longer have.
   */
  assigned: ask<PoolAssignment>(),
  /** False: an update to another release is in progress. */
  update: ask<UpdateOrder, boolean>(),
  /** Tells the device's agent to send a wake packet to another machine. */
  wake: tell<WakeOrder>(),
  revoke: tell(),
  summary: ask<void, DeviceSummary>(),
  /** The resource use of an attempt, or for null of the whole machine. Null if the attempt has no samples. */
  resources: ask<Fence | null, ResourceUse | null>(),
});
// An interface and not a type alias, because the refs of actors refer to each other, which only interfaces allow.
export interface DeviceRef extends Ref<typeof DeviceProtocol> {}

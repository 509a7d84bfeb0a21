import { z } from 'zod';

import { EnvironmentOrder } from '../environments/built-environment.ts';
import { BuildOrder } from '../environments/environment-request.ts';
import { AdapterPart } from '../inference/adapted-model.ts';
import {
  ComputeMessage,
  GenerateMessage,
  GenerationEndedMessage,
  GenerationEndingMessage,
  GenerationId,
  ReattachedMessage,
  ReattachMessage,
  TokensMessage,
  ValuesMessage,
} from '../inference/generation.ts';
import { MODEL_KINDS } from '../inference/model-kind.ts';
import { LoadPlan } from '../inference/model-settings.ts';
import { ContextSize } from '../inference/models.ts';
import { KernelLaunch } from '../jobs/gpu-kernel.ts';
import { Limits } from '../jobs/job-spec.ts';
import { CheckpointSignal, MAX_BUNDLES, MAX_RUN_ARGUMENTS, OkExitCodes } from '../jobs/process-fields.ts';
import { GpuBackend, JobKind, ModelEngine, SandboxGrade } from '../jobs/requirements.ts';
import {
  Body,
  Bytes,
  DeviceId,
  Fence,
  JobId,
  Label,
  MODEL_LIMIT,
  ObjectRef,
  PublicKey,
  Sha256,
  Signature,
  SignedRequest,
} from '../primitives.ts';
import { MAX_VOTE_BATCH, VoteBatch } from '../receipts/vote-batch.ts';
import { AccessOffer, AccessOrder } from './access-order.ts';
import { Installation, RestartMessage, UpdateMessage, UpdateStateMessage } from './agent-update.ts';
import { AttemptReportMessage, FailureCause, Fault, VoteReport } from './attempt-report.ts';
import { STAGE_COMMANDS, STAGE_REPORTS, StageInventory } from './stage-link.ts';
import { Disturbance, UNKNOWN_VITALS, Vitals } from './vitals.ts';

/**
 * All messages between a coordinator and an agent. The link (runtime/link) provides ordering, resumption and authentication. Both ends
 * parse what they receive, and an invalid message ends the session.
 */

export const Gpu = z.object({
  name: z.string().max(200),
  backend: GpuBackend,
  memoryBytes: z.number().int().nonnegative(),
  /** The GPU shares the machine's main memory. */
  unified: z.boolean().optional(),
  /** The driver version; absent if unknown. */
  driver: z.string().min(1).max(120).optional(),
  uuid: z.string().max(100).optional(),
  /** The engine that runs models on this GPU. If absent, `unused` gives the reason. */
  engine: ModelEngine.optional(),
  unused: z.string().max(500).optional(),
  /** Jobs must not be granted this GPU. */
  withheld: z.boolean().optional(),
});
export type Gpu = z.infer<typeof Gpu>;

/** Indices into `capabilities.gpus`. */
const GpuIndices = z.array(z.number().int().min(0).max(63)).max(64);

/**
 * The capabilities that a machine reports. They are unverified: placement uses them, trust decisions never do. Unknown fields from a newer
 * agent, here and in the rest of the hello, are dropped and do not end the session.
 */
export const Capabilities = z.object({
  agentVersion: z.string().max(40),
  hostname: Label,
  os: z.enum(['linux', 'darwin', 'win32']),
  arch: z.enum(['x64', 'arm64']),
  /** The processor family. Processors of one family compute identical results. Absent if unknown. */
  cpu: z.string().min(1).max(120).optional(),
  cores: z.number().int().min(1).max(4096),
  memoryBytes: z.number().int().positive(),
  /** The number of attempts that the machine runs at once. */
  slots: z.number().int().min(0).max(4096),
  kinds: z.array(JobKind).max(8),
  gpus: z.array(Gpu).max(64),
  /** The local model files that the machine offers to serve. */
  models: z
    .array(
      z.object({
        name: Label,
        sha256: Sha256,
        size: z.number().int().positive(),
        contextSize: z.number().int().positive(),
        /** The number of concurrent completions; omitted by older agents. */
        sequences: z.number().int().min(1).max(4096).optional(),
        /** The estimated memory of the loaded model, including its context; omitted by older agents. */
        needsBytes: z.number().int().nonnegative().optional(),
        /** The number of layers, which limits how finely the model can be split over GPUs. */
        layers: z.number().int().positive().optional(),
        /** The model accepts images on this machine. */
        images: z.boolean().optional(),
        /** Omitted by older agents, and for the model of an upstream. A kind that a later version adds is read as unknown. */
        kind: z.enum(MODEL_KINDS).optional().catch(undefined),
      }),
    )
    .max(256),
  /** The number of concurrent completions for each model from the grid's store. */
  sequences: z.number().int().min(1).max(4096).optional(),
  /** The features that the agent supports beyond the first version of this contract, such as `generation-2` (all of generation.ts). */
  features: z.array(z.string().max(40)).max(64).optional(),
  /** The machine's site, if one is configured. */
  site: Label.optional(),
  /** The sandbox grade that its self-test found; absent if it was not tested. */
  sandbox: SandboxGrade.optional(),
  access: AccessOffer.optional(),
  /** The agent serves only its own models. */
  downloadsModels: z.literal(false).optional(),
  installation: Installation.optional(),
  /** The agent only checks that it can connect, and exits then. It must be given no work. */
  checkOnly: z.literal(true).optional(),
});
export type Capabilities = z.infer<typeof Capabilities>;

/** False if the machine runs no shards of this kind, and so will never vote. Null capabilities are not yet known, and count as true. */
export function takesShards(capabilities: { readonly kinds: readonly JobKind[] } | null, kind: JobKind): boolean {
  return capabilities === null || capabilities.kinds.includes(kind);
}

/** The payload of the link's hello. `held` are the attempts that the agent is still running or has a vote for. */
export const AgentHello = z.object({
  capabilities: Capabilities,
  vitals: Vitals.default(UNKNOWN_VITALS),
  held: z.array(Fence).max(100_000),
  /** The GPUs that running attempts were granted, by the text of their fence, so that a new session charges the same ones. */
  heldGpus: z.record(z.string().max(60), GpuIndices).optional(),
  /** The highest epoch seen for each partition, by index. The coordinator's epochs must not be lower. */
  epochs: z.record(z.string().regex(/^\d{1,3}$/), z.number().int().nonnegative()),
  /** The running or recently ended generations whose logs the agent keeps. A restarted coordinator may reattach to them. */
  generations: z.array(GenerationId).max(10_000).optional(),
  stages: StageInventory.optional(),
});
export type AgentHello = z.infer<typeof AgentHello>;

/** The number of steps that a shard had completed at its last checkpoint. */
const Steps = z.number().int().min(1).max(Number.MAX_SAFE_INTEGER);

/** Sent only to agents with the feature `checkpoints`; others get the command without it. */
const CheckpointOrder = z.strictObject({
  everySeconds: z.number().min(1).max(86_400),
  /** The checkpoint to resume from. The agent verifies it, and starts from the beginning if it is invalid. */
  from: Body.optional(),
  signal: CheckpointSignal.optional(),
});

/** How a shard of `kind: process` runs, for agents with the feature `process-tree`. All placeholders are filled in. */
const ProcessSpec = z.strictObject({
  /**
   * The program and its arguments, in place of the module and `args`. The module then has no bytes; the vote signs its hash. More than
   * 1,024 are sent only to agents with the feature `long-commands`.
   */
  argv: z.array(z.string()).min(1).max(MAX_RUN_ARGUMENTS).optional(),
  env: z.record(z.string(), z.string()),
  /** File sets that all shards of the job share. */
  bundles: z.array(z.strictObject({ body: Body, readOnly: z.boolean() })).max(MAX_BUNDLES),
  /** The built environment to mount. Sent only to agents with the feature that `LAYOUT_FEATURES` lists for its layout. */
  environment: EnvironmentOrder.optional(),
  /** An environment to build instead of running a command. For builders with the feature `environment-builds`. */
  build: BuildOrder.optional(),
  /** The shard's own input: one file, or a file set. */
  file: z.strictObject({ path: z.string(), executable: z.boolean(), body: Body }).optional(),
  fileSet: Body.optional(),
  outputs: z.array(z.string()).optional(),
  okExitCodes: OkExitCodes,
  access: AccessOrder.optional(),
  cores: z.number().positive(),
  gpus: z.number().int().nonnegative(),
});
export type ProcessSpec = z.infer<typeof ProcessSpec>;

/** The feature of an agent that confines an attempt to the GPUs in its command. */
export const GPU_GRANTS = 'gpu-grants';

/** A GPU that placement reserved for an attempt, by its place in `capabilities.gpus`, and the memory that is reserved on it. */
const GpuGrant = z.strictObject({ index: z.number().int().min(0).max(63), memoryMiB: z.number().int().nonnegative() });
export type GpuGrant = z.infer<typeof GpuGrant>;

/** The feature of an agent that queues attempts behind those of the same job, and hands them back on request. */
export const QUEUES = 'queues';

/** One execution of one shard. */
export const AttemptSpec = z.strictObject({
  type: z.literal('run'),
  partition: z.number().int().min(0).max(255),
  fence: Fence,
  job: JobId,
  shard: z.number().int().nonnegative(),
  /** One of the kinds in the agent's capabilities. */
  kind: JobKind.exclude(['inference']),
  module: Body,
  args: z.array(z.string()).max(64),
  /** Standard input: the parts one after the other, each preceded by its length when `framed`. */
  input: z.array(Body).max(100_000),
  /** In place of `input`: an object that lists them (input-list.ts). For agents with the feature `input-lists`. */
  inputList: Body.optional(),
  framed: z.boolean(),
  /** The input digest that the vote signs: SHA-256 over the parts' hashes and the arguments. */
  inputDigest: Sha256,
  limits: Limits,
  /** The launch parameters, for `kind: kernel` only. */
  kernel: KernelLaunch.optional(),
  /** For agents with the feature `gpu-grants`. Left out: the job reserves no GPU. */
  gpus: z.array(GpuGrant).min(1).max(64).optional(),
  process: ProcessSpec.optional(),
  checkpoint: CheckpointOrder.optional(),
  /** The coordinator accepts `attemptReport` messages, and `fault` in `attemptFailed`. For agents with the feature `attempt-reports`. */
  reports: z.literal(true).optional(),
  /** The coordinator accepts `cause` in `attemptFailed`. For agents with the feature `failure-codes`. */
  codes: z.literal(true).optional(),
  /** The coordinator accepts `report` in a vote. For agents with the feature `vote-reports`. */
  voteReports: z.literal(true).optional(),
  /**
   * The slots that are reserved for the job on this machine. The attempt is queued until fewer of the job's attempts run. Absent: it starts
   * at once. For agents with the feature `queues`.
   */
  slots: z.number().int().min(1).max(4096).optional(),
  /**
   * The agent may hand the attempt back when the machine is needed, except for these disturbances. Absent: it may not hand it back. For
   * agents with the feature `gives-way`.
   */
  through: z.array(Disturbance).max(2).optional(),
});
export type AttemptSpec = z.infer<typeof AttemptSpec>;

/**
 * How long the grid waits for an attempt's result before it leases the shard again, in milliseconds. It exceeds the module's time limit, to
 * allow for transfers and suspensions.
 */
export function resultTimeoutMs({ timeoutSeconds }: Limits): number {
  return timeoutSeconds * 1_000 + 300_000;
}

/** The fields that differ between the shards of a job. */
const OF_SHARD = {
  fence: true,
  shard: true,
  args: true,
  input: true,
  inputList: true,
  inputDigest: true,
  gpus: true,
  process: true,
  checkpoint: true,
} as const;

/** Runs many shards of one job, with the shared fields sent once. For agents with the feature `batches`. */
export const AttemptSpecs = z.strictObject({
  ...AttemptSpec.omit(OF_SHARD).shape,
  type: z.literal('runs'),
  shards: z.array(AttemptSpec.pick(OF_SHARD)).max(4096),
});
export type AttemptSpecs = z.infer<typeof AttemptSpecs>;

/** Packs commands that have the shared fields of `first`. */
export function batchOf(first: AttemptSpec, commands: readonly AttemptSpec[]): AttemptSpecs {
  const part = (command: AttemptSpec, isOfShard: boolean): unknown =>
    Object.fromEntries(Object.entries(command).filter(([name]) => name in OF_SHARD === isOfShard));
  return { ...(part(first, false) as object), type: 'runs', shards: commands.map((command) => part(command, true)) } as AttemptSpecs;
}

/** Expands a batch into single commands. */
export function commandsOf({ type: _type, shards, ...shared }: AttemptSpecs): AttemptSpec[] {
  return shards.map((shard) => ({ ...shared, ...shard, type: 'run' }));
}

/** A file in the grid's store, and how to download it. */
const FileDelivery = z.strictObject({
  size: z.number().int().positive().max(MODEL_LIMIT),
  get: SignedRequest,
  /** The SHA-256 of each 8 MiB of the file, 32 bytes each. */
  chunks: Body,
});
export type FileDelivery = z.infer<typeof FileDelivery>;

/** An adapter, and the SHA-256 of the model file that it changes. */
const AdapterDelivery = z.strictObject({ ...AdapterPart.shape, ...FileDelivery.shape, base: Sha256 });
export type AdapterDelivery = z.infer<typeof AdapterDelivery>;

const ProjectorDelivery = z.strictObject({ ...FileDelivery.shape, sha256: Sha256 });
export type ProjectorDelivery = z.infer<typeof ProjectorDelivery>;

/** A model's file, and with `adapter` a second one that changes it. */
export const ModelDelivery = z.strictObject({
  ...FileDelivery.shape,
  contextSize: ContextSize,
  /** For agents with the feature `adapters`. */
  adapter: AdapterDelivery.optional(),
  /** For agents with the feature `projectors`. Absent: the agent loads the model without a projector. */
  projector: ProjectorDelivery.optional(),
});
export type ModelDelivery = z.infer<typeof ModelDelivery>;

/** A day: longer than any attempt may take. */
export const MAX_GRACE_SECONDS = 86_400;

/** Coordinator to agent. */
export const ToAgent = z.discriminatedUnion('type', [
  AttemptSpec,
  AttemptSpecs,
  z.strictObject({
    type: z.literal('stop'),
    partition: z.number().int().min(0).max(255),
    fence: Fence,
    /** The sender's epoch, which is higher than the lease's after a takeover. For agents with the feature `stop-epochs`. */
    epoch: Fence.shape.epoch.optional(),
    reason: z.enum(['cancelled', 'superseded', 'paused']),
  }),
  /** Asks for those of the attempts that have not started. The reply is `reclaimed`. For agents with the feature `queues`. */
  z.strictObject({ type: z.literal('reclaim'), fences: z.array(Fence).max(MAX_VOTE_BATCH) }),
  /** The vote is durable, or finally refused. The agent stops sending it, unless it is recalled. */
  z.strictObject({
    type: z.literal('voteSettled'),
    fence: Fence,
    outcome: z.enum(['accepted', 'refused']),
    reason: z.string().max(500).optional(),
  }),
  /** Votes that are durable, many at once. For agents with the feature `batches`. */
  z.strictObject({ type: z.literal('votesAccepted'), fences: z.array(Fence).max(MAX_VOTE_BATCH) }),
  /**
   * The store has these leases but no votes for them, as after a failover that lost commits. The agent resends the votes that it has. For
   * agents with the feature `recall`.
   */
  z.strictObject({ type: z.literal('recall'), fences: z.array(Fence).max(MAX_VOTE_BATCH) }),
  z.strictObject({ type: z.literal('upload'), fence: Fence, put: SignedRequest.optional() }),
  /** Permission to upload an offered checkpoint. Without `put`, the store already has it. */
  z.strictObject({ type: z.literal('uploadCheckpoint'), fence: Fence, sha256: Sha256, put: SignedRequest.optional() }),
  /**
   * `sha256` is the result of `modelIdentityOf`. With `file`, an agent that lacks the model's files downloads them first. `gpus` is sent to
   * agents that report an engine for a GPU; an empty list means the CPU.
   */
  z.strictObject({
    type: z.literal('loadModel'),
    model: Label,
    sha256: Sha256,
    file: ModelDelivery.optional(),
    /** For agents with the feature `load-plans`. */
    plan: LoadPlan.optional(),
    gpus: GpuIndices.optional(),
  }),
  z.strictObject({ type: z.literal('unloadModel'), model: Label }),
  GenerateMessage,
  ComputeMessage,
  ReattachMessage,
  UpdateMessage,
  RestartMessage,
  ...STAGE_COMMANDS,
  z.strictObject({ type: z.literal('cancelGeneration'), generation: GenerationId }),
  /** `graceSeconds` goes to agents with the feature `drain`, which answer `drained`. */
  z.strictObject({ type: z.literal('drain'), on: z.boolean(), graceSeconds: z.number().int().min(0).max(MAX_GRACE_SECONDS).optional() }),
]);
export type ToAgent = z.infer<typeof ToAgent>;

/** A signed result. `signature` covers `voteBytes` (receipt.ts); its hash is checked before the signature is. */
export const VoteMessage = z.strictObject({
  type: z.literal('vote'),
  fence: Fence,
  job: JobId,
  shard: z.number().int().nonnegative(),
  output: ObjectRef,
  /** The output itself when it is small; a larger one was uploaded before. */
  bytes: Bytes.optional(),
  seconds: z.number().nonnegative(),
  signature: Signature,
  /** The vote's position in its batch, if the signature covers a batch. */
  batch: VoteBatch.optional(),
  report: VoteReport.optional(),
});
export type VoteMessage = z.infer<typeof VoteMessage>;

/**
 * A whole batch of votes on one job under one signature, in leaf order, so no Merkle paths are needed. Sent only to a coordinator that has
 * sent `runs`, and therefore understands it.
 */
export const VotesMessage = z.strictObject({
  type: z.literal('votes'),
  job: JobId,
  signature: Signature,
  votes: z
    .array(z.strictObject(VoteMessage.pick({ fence: true, shard: true, output: true, bytes: true, seconds: true, report: true }).shape))
    .min(2)
    .max(MAX_VOTE_BATCH),
});
export type VotesMessage = z.infer<typeof VotesMessage>;

/**
 * Asks for permission to upload a checkpoint (`offered`), confirms the upload (`stored`), or reports that the checkpoint to resume from is
 * invalid (`refused`). Sent only if the command asked for checkpoints.
 */
export const CheckpointMessage = z.strictObject({
  type: z.literal('checkpoint'),
  fence: Fence,
  event: z.enum(['offered', 'stored', 'refused']),
  checkpoint: ObjectRef,
  /** The completed steps; 1 for a refused checkpoint. */
  steps: Steps,
  reason: z.string().max(2000).optional(),
});
export type CheckpointMessage = z.infer<typeof CheckpointMessage>;

/** Agent to coordinator. */
export const FromAgent = z.discriminatedUnion('type', [
  z.strictObject({
    type: z.literal('beat'),
    load: z.number().nonnegative(),
    memoryFreeBytes: z.number().int().nonnegative(),
    running: z.number().int().nonnegative(),
    /** Absent if unchanged. */
    vitals: Vitals.optional(),
  }),
  VoteMessage,
  VotesMessage,
  z.strictObject({
    type: z.literal('attemptFailed'),
    fence: Fence,
    job: JobId,
    shard: z.number().int().nonnegative(),
    reason: z.string().max(2000),
    /** Left out: the cause is unknown, and the failure counts against both the shard and the machine. */
    fault: Fault.optional(),
    cause: FailureCause.optional(),
  }),
  AttemptReportMessage,
  UpdateStateMessage,
  /**
   * Hands back an unfinished attempt, because the machine is draining or is needed by its user. Sent only to a coordinator that has sent
   * `graceSeconds` or `through`.
   */
  z.strictObject({
    type: z.literal('attemptReleased'),
    fence: Fence,
    job: JobId,
    shard: z.number().int().nonnegative(),
    reason: z.string().max(2000),
  }),
  /** These attempts were removed from the queue, and never started. */
  z.strictObject({ type: z.literal('reclaimed'), fences: z.array(Fence).max(MAX_VOTE_BATCH) }),
  /** Nothing runs here and no vote is unsettled. */
  z.strictObject({ type: z.literal('drained') }),
  /** Asks for permission to upload a large output. The reply is `upload`, without `put` if the store already has it. */
  z.strictObject({ type: z.literal('offer'), fence: Fence, job: JobId, shard: z.number().int().nonnegative(), output: ObjectRef }),
  CheckpointMessage,
  z.strictObject({
    type: z.literal('modelState'),
    model: Label,
    state: z.enum(['downloading', 'loading', 'ready', 'unloaded', 'failed']),
    memoryBytes: z.number().int().nonnegative(),
    /** The GPUs that hold the ready model; omitted by agents without GPUs. */
    gpus: GpuIndices.optional(),
    /** For a ready model that was loaded with a plan in this session: its parallel sequences, and the main memory used besides its GPUs. */
    sequences: z.number().int().min(1).max(4096).optional(),
    cpuBytes: z.number().int().positive().optional(),
    /** The bytes of the file that the agent has downloaded, or in state `loading`, that the engine has read. */
    receivedBytes: z.number().int().nonnegative().optional(),
    reason: z.string().max(2000).optional(),
  }),
  TokensMessage,
  ValuesMessage,
  ReattachedMessage,
  GenerationEndedMessage,
  GenerationEndingMessage,
  ...STAGE_REPORTS,
]);
export type FromAgent = z.infer<typeof FromAgent>;

/** Enrolment: a machine exchanges a token for its identity in this grid. */
export const EnrolRequest = z.strictObject({ token: z.string().min(1).max(200), publicKey: PublicKey, name: Label, proof: Signature });
export const EnrolReply = z.strictObject({ device: DeviceId, gridKey: PublicKey });
export type EnrolRequest = z.infer<typeof EnrolRequest>;
export type EnrolReply = z.infer<typeof EnrolReply>;

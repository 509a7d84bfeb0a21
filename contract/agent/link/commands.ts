import { z } from 'zod';

import { InputLinks } from '../../data/input-links.ts';
import { EnvironmentOrder } from '../../environments/built-environment.ts';
import { BuildOrder } from '../../environments/environment-request.ts';
import { ExecMessage } from '../../exec/exec.ts';
import { TunnelMessage } from '../../exec/publish.ts';
import { EndSessionMessage, IdleSeconds, TimeLimitMessage } from '../../exec/session.ts';
import { MissingObjects, WorkspaceOrder } from '../../exec/workspace.ts';
import { AdapterPart } from '../../inference/adapted-model.ts';
import { GenerateMessage, GenerationId, ReattachMessage } from '../../inference/generation.ts';
import { NO_TIME_LIMIT, ServerOrder } from '../../inference/model-server.ts';
import { ComputeMessage } from '../../inference/model-task.ts';
import { LoadPlan } from '../../inference/model-settings.ts';
import { ContextSize } from '../../inference/models.ts';
import { KernelLaunch } from '../../jobs/kernels/gpu-kernel.ts';
import { Limits } from '../../jobs/spec/limits.ts';
import { CheckpointSignal, MAX_BUNDLES, MAX_RUN_ARGUMENTS, OkExitCodes } from '../../jobs/process-fields.ts';
import { JobKind } from '../../jobs/requirements.ts';
import { WorkerSettings } from '../../jobs/worker.ts';
import { Body, Fence, JobId, Label, OBJECT_LIMIT, Sha256, SignedRequest } from '../../primitives.ts';
import { MAX_VOTE_BATCH } from '../../receipts/vote-batch.ts';
import { AccessOrder } from '../access-order.ts';
import { RestartMessage, UpdateMessage } from '../agent-update.ts';
import { CallMessage, EndLeaseMessage, LeaseTerms } from '../lease-link.ts';
import { LimitSets } from '../machine-limits.ts';
import { ListedObject, MAX_LISTED_OBJECTS, PEER_COMMANDS } from '../peer-link.ts';
import { STAGE_COMMANDS } from '../stage-link.ts';
import { Disturbance } from '../vitals.ts';
import { WakeMessage } from '../wake.ts';
import { GpuIndices } from './hello.ts';
import { DataTerms, EraseMessage } from '../erasure-link.ts';

/** The messages from a coordinator to an agent. */

const CheckpointOrder = z.strictObject({
  everySeconds: z.number().min(1).max(86_400),
  /** The checkpoint to resume from. The agent verifies it, and starts from the beginning if it is invalid. */
  from: Body.optional(),
  signal: CheckpointSignal.optional(),
});

/** How a shard of `kind: process` runs. All placeholders are filled in. */
const ProcessSpec = z.strictObject({
  /** The program and its arguments, in place of the module and `args`. The module then has no bytes; the vote signs its hash. */
  argv: z.array(z.string()).min(1).max(MAX_RUN_ARGUMENTS).optional(),
  env: z.record(z.string(), z.string()),
  /** File sets that all shards of the job share. With a `PartList`, `body` has no URL. */
  bundles: z.array(z.strictObject({ body: Body, partList: Body.optional(), readOnly: z.boolean() })).max(MAX_BUNDLES),
  /**
   * The times are those of the first `bundles` bundles, and with `own` of the shard's own input.
   * The other files are outputs of earlier jobs, and count as newer.
   */
  fileTimes: z.strictObject({ body: Body, bundles: z.number().int().nonnegative(), own: z.boolean() }).optional(),
  /** As in `Capture`. */
  settingFiles: Body.optional(),
  /** The built environment to mount. Sent only to agents with the feature that `LAYOUT_FEATURES` lists for its layout. */
  environment: EnvironmentOrder.optional(),
  /** An environment to build instead of running a command. Sent only to builders. */
  build: BuildOrder.optional(),
  /** The shard's own input: one file, or a file set. */
  file: z
    .strictObject({
      path: z.string(),
      executable: z.boolean(),
      mode: z.int().optional(),
      folderModes: z.array(z.int()).optional(),
      body: Body,
    })
    .optional(),
  fileSet: Body.optional(),
  links: InputLinks.optional(),
  /** The output is the file set of the matching files, and the attachment is stdout. */
  outputs: z.array(z.string()).optional(),
  /** Never with `outputs`. The output is stdout, and the attachment is the file set of all changes in the working directory. */
  changes: z.literal(true).optional(),
  okExitCodes: OkExitCodes,
  /** `workspace` is added together with `checkpoint`, so every session that an agent gets has both. */
  session: z.strictObject({ idleSeconds: IdleSeconds, workspace: WorkspaceOrder.optional() }).optional(),
  /** The first `sharedBundles` bundles are the job's, and the others the shard's own. */
  worker: WorkerSettings.extend({
    sharedBundles: z.number().int().nonnegative(),
    values: z.array(z.tuple([z.string(), z.string()])),
    /** The worker, the job's bundles and its environment belong to this group of jobs, and outlive the job and its erasure. */
    group: Sha256.optional(),
    /** The attempt serves calls, and its own input is not run. */
    lease: LeaseTerms.optional(),
  }).optional(),
  /** Only such a command has a longer time limit than `Limits` allows. */
  server: ServerOrder.optional(),
  access: AccessOrder.optional(),
  cores: z.number().positive(),
  gpus: z.number().int().nonnegative(),
});
export type ProcessSpec = z.infer<typeof ProcessSpec>;

/** A GPU that placement reserved for an attempt, by its place in `capabilities.gpus`, and the memory that is reserved on it. */
const GpuGrant = z.strictObject({ index: z.number().int().min(0).max(63), memoryMiB: z.number().int().nonnegative() });
export type GpuGrant = z.infer<typeof GpuGrant>;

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
  /** In place of `input`: an object that lists them (input-list.ts). */
  inputList: Body.optional(),
  /** The chunk lists of the command's large objects. */
  chunkLists: z.array(ListedObject).max(MAX_LISTED_OBJECTS).optional(),
  framed: z.boolean(),
  /** The input digest that the vote signs: SHA-256 over the parts' hashes and the arguments. */
  inputDigest: Sha256,
  limits: Limits.extend({ timeoutSeconds: Limits.shape.timeoutSeconds.or(z.literal(NO_TIME_LIMIT)) }),
  /** The launch parameters, for `kind: kernel` only. */
  kernel: KernelLaunch.optional(),
  /** Left out: the job reserves no GPU. */
  gpus: z.array(GpuGrant).min(1).max(64).optional(),
  process: ProcessSpec.optional(),
  checkpoint: CheckpointOrder.optional(),
  /** The coordinator wants `record` in the attempt's last report. */
  watch: z.literal(true).optional(),
  /** The result is compared with those of other machines, so the program must count only the job's cores. */
  exactCores: z.literal(true).optional(),
  /** The program's process ids must not start at the same number in every sandbox. */
  randomIds: z.literal(true).optional(),
  /** Callers wait for the attempt, so it is released at once when the machine is wanted back, instead of being suspended. */
  leavesAtOnce: z.literal(true).optional(),
  /** A person works in the attempt, so it is not released for exceeding its reservation, and its result is urgent. */
  isAttended: z.literal(true).optional(),
  /** The attempt takes no slot, and shares its cores with the attempts that call models. */
  servesModel: z.literal(true).optional(),
  /** A session or a model server may exceed its memory limit while its machine has memory. */
  growsMemory: z.literal(true).optional(),
  /** The attempt holds counted resources, so the agent answers a stop with `stopped`. */
  confirmsStop: z.literal(true).optional(),
  terms: DataTerms,
  /**
   * The slots that are reserved for the job on this machine. The attempt is queued until fewer of the job's attempts run. Absent: it starts
   * at once.
   */
  slots: z.number().int().min(1).max(4096).optional(),
  /** The agent suspends the attempt or hands it back when the machine is needed, except for these disturbances. */
  through: z.array(Disturbance).max(2),
  /** Whose work it is, for the machine's user, and what placement has reserved for it. */
  about: z.object({
    name: z.string(),
    tenant: z.string(),
    submittedBy: z.string(),
    cores: z.number().positive(),
    memoryMiB: z.number().positive(),
  }),
});
export type AttemptSpec = z.infer<typeof AttemptSpec>;

/** The objects of a command that may have chunk lists: those that shards share, and the shard's own input. */
export function objectsOfAttempt({ input, framed, process }: AttemptSpec): { readonly shared: Body[]; readonly own: Body[] } {
  const shared = [...(process?.bundles ?? []).map(({ body }) => body), process?.environment?.archive];
  const own = [framed || input.length > 1 ? undefined : input[0], process?.file?.body, process?.fileSet];
  return { shared: shared.filter((body) => body !== undefined), own: own.filter((body) => body !== undefined) };
}

/**
 * How long the grid waits for an attempt's result before it leases the shard again, in milliseconds. It exceeds the module's time limit, to
 * allow for transfers.
 */
export function resultTimeoutMs({ timeoutSeconds }: Limits, worker?: WorkerSettings): number {
  return (timeoutSeconds + (worker?.startSeconds ?? 0)) * 1_000 + 300_000;
}

/** No suspension lasts longer. A machine whose hours are one night in a week still continues its attempts. */
export const MAX_SUSPENSION_MS = 7 * 24 * 3_600_000;

/** The fields that differ between the shards of a job. */
const PER_SHARD_FIELDS = {
  fence: true,
  shard: true,
  args: true,
  input: true,
  inputList: true,
  chunkLists: true,
  inputDigest: true,
  gpus: true,
  process: true,
  checkpoint: true,
} as const;

/** Runs many shards of one job, with the shared fields sent once. */
export const AttemptSpecs = z.strictObject({
  ...AttemptSpec.omit(PER_SHARD_FIELDS).shape,
  type: z.literal('runs'),
  shards: z.array(AttemptSpec.pick(PER_SHARD_FIELDS)).max(4096),
});
export type AttemptSpecs = z.infer<typeof AttemptSpecs>;

/** Packs commands that have the shared fields of `first`. */
export function batchOf(first: AttemptSpec, commands: readonly AttemptSpec[]): AttemptSpecs {
  const part = (command: AttemptSpec, isOfShard: boolean): unknown =>
    Object.fromEntries(Object.entries(command).filter(([name]) => name in PER_SHARD_FIELDS === isOfShard));
  return { ...(part(first, false) as object), type: 'runs', shards: commands.map((command) => part(command, true)) } as AttemptSpecs;
}

/** Expands a batch into single commands. */
export function commandsOf({ type: _type, shards, ...shared }: AttemptSpecs): AttemptSpec[] {
  return shards.map((shard) => ({ ...shared, ...shard, type: 'run' }));
}

/** A file in the grid's store, and how to download it. */
const FileDelivery = z.strictObject({
  size: z.number().int().positive().max(OBJECT_LIMIT),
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
  adapter: AdapterDelivery.optional(),
  /** For agents with the feature `projectors`. Absent: the agent loads the model without a projector. */
  projector: ProjectorDelivery.optional(),
});
export type ModelDelivery = z.infer<typeof ModelDelivery>;

/** The most time that a draining machine can be given to finish its attempts: one day. */
export const MAX_GRACE_SECONDS = 86_400;

/** The complete lists of a machine's attempts that make room for other work, or whose job is paused. */
const DisplaceOrder = z.strictObject({
  /** These attempts give up their slots and cores, until an order omits them. Those for which callers wait are released instead. */
  suspended: z.array(Fence).max(8192).readonly(),
  /** These attempts are released after a last checkpoint, whatever later orders say. */
  released: z.array(Fence).max(8192).readonly(),
});
export type DisplaceOrder = z.infer<typeof DisplaceOrder>;

/** Coordinator to agent. */
export const ToAgent = z.discriminatedUnion('type', [
  AttemptSpec,
  AttemptSpecs,
  z.strictObject({
    type: z.literal('stop'),
    partition: z.number().int().min(0).max(255),
    fence: Fence,
    /** The sender's epoch, which is higher than the lease's after a takeover. */
    epoch: Fence.shape.epoch,
    reason: z.enum(['cancelled', 'superseded', 'paused']),
  }),
  /** Asks for those of the attempts that have not started. The reply is `reclaimed`. */
  z.strictObject({ type: z.literal('reclaim'), fences: z.array(Fence).max(MAX_VOTE_BATCH) }),
  DisplaceOrder.extend({ type: z.literal('displace') }),
  /** The job has ended, or the device may no longer have it. */
  z.strictObject({ type: z.literal('endWorkers'), job: JobId }),
  CallMessage,
  EndLeaseMessage,
  EndSessionMessage,
  TimeLimitMessage,
  /** The vote is durable, or finally refused. The agent stops sending it, unless it is recalled. */
  z.strictObject({
    type: z.literal('voteSettled'),
    fence: Fence,
    outcome: z.enum(['accepted', 'refused']),
    reason: z.string().max(500).optional(),
  }),
  /** Votes that are durable, many at once. */
  z.strictObject({ type: z.literal('votesAccepted'), fences: z.array(Fence).max(MAX_VOTE_BATCH) }),
  /**
   * The store has these leases but no votes for them, as after a failover that lost commits. The agent resends the votes that it has.
   */
  z.strictObject({ type: z.literal('recall'), fences: z.array(Fence).max(MAX_VOTE_BATCH) }),
  /** The reply to an `offer`. With `others`, `put` takes one batch with the outputs of `fence` and of those, in this order. */
  z.strictObject({
    type: z.literal('upload'),
    fence: Fence,
    others: z.array(Fence).max(MAX_VOTE_BATCH).optional(),
    /** The hashes of the offered objects. A vote offers its output and its attachment in turn, and a reply may be repeated. */
    objects: z.array(Sha256).max(MAX_VOTE_BATCH + 1),
    put: SignedRequest.optional(),
  }),
  /** Permission to upload an offered checkpoint, or the files of a failed attempt. Without `put`, the store already has it. */
  z.strictObject({
    type: z.literal('uploadCheckpoint'),
    fence: Fence,
    sha256: Sha256,
    put: SignedRequest.optional(),
    /** In place of `put`, for a workspace. */
    missing: MissingObjects.optional(),
  }),
  /**
   * `sha256` is the result of `modelIdentityOf`. With `file`, an agent that lacks the model's files downloads them first. `gpus` is sent to
   * agents that report an engine for a GPU; an empty list means the CPU.
   */
  z.strictObject({
    type: z.literal('loadModel'),
    model: Label,
    sha256: Sha256,
    file: ModelDelivery.optional(),
    plan: LoadPlan,
    gpus: GpuIndices.optional(),
  }),
  z.strictObject({ type: z.literal('unloadModel'), model: Label }),
  /** The reply is `modelTried`. */
  z.strictObject({ type: z.literal('tryModel'), model: Label, template: GenerateMessage.shape.template }),
  GenerateMessage,
  ComputeMessage,
  ReattachMessage,
  UpdateMessage,
  RestartMessage,
  EraseMessage,
  ExecMessage,
  TunnelMessage,
  WakeMessage,
  ...STAGE_COMMANDS,
  ...PEER_COMMANDS,
  z.strictObject({ type: z.literal('cancelGeneration'), generation: GenerationId }),
  /** The policies of the machine's pools; they replace those sent before. */
  z.strictObject({ type: z.literal('limits'), limits: LimitSets }),
  /** With `graceSeconds`, the agent releases its work in that time and replies `drained`. Without it, the grid only sends no work. */
  z.strictObject({ type: z.literal('drain'), on: z.boolean(), graceSeconds: z.number().int().min(0).max(MAX_GRACE_SECONDS).optional() }),
]);
export type ToAgent = z.infer<typeof ToAgent>;

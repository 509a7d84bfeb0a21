import { z } from 'zod';

import { ExecReplyMessage } from '../../exec/exec.ts';
import { TunnelMessage } from '../../exec/publish.ts';
import { MAX_WORKSPACE_OBJECTS } from '../../exec/workspace.ts';
import { GenerationEndedMessage, GenerationEndingMessage } from '../../inference/generation-end.ts';
import { ReattachedMessage, TokensMessage } from '../../inference/generation.ts';
import { ValuesMessage } from '../../inference/model-task.ts';
import { TrialResult } from '../../inference/model-trial.ts';
import { ReplicaPlacement } from '../../inference/replica-placement.ts';
import { Bytes, Fence, JobId, Label, ObjectRef, Signature } from '../../primitives.ts';
import { MAX_VOTE_BATCH, VoteBatch } from '../../receipts/vote-batch.ts';
import { UpdateStateMessage } from '../agent-update.ts';
import { AttemptReportMessage, FailureCause, Fault, VoteReport } from '../attempt-report.ts';
import { LeaseOpenedMessage, ReplyMessage } from '../lease-link.ts';
import { PEER_REPORTS } from '../peer-link.ts';
import { STAGE_REPORTS } from '../stage-link.ts';
import { Vitals } from '../vitals.ts';
import { GpuIndices } from './hello.ts';
import { ErasedMessage } from '../erasure-link.ts';

/** The messages from an agent to a coordinator. */

/** The number of steps that a shard had completed at its last checkpoint. */
const Steps = z.number().int().min(1).max(Number.MAX_SAFE_INTEGER);

/** A signed result. `signature` covers `voteBytes` (receipt.ts); its hash is checked before the signature is. */
export const VoteMessage = z.strictObject({
  type: z.literal('vote'),
  fence: Fence,
  job: JobId,
  shard: z.number().int().nonnegative(),
  output: ObjectRef,
  /** The output itself when it is small; a larger one was uploaded before. */
  bytes: Bytes.optional(),
  /** The result's second object, which is never empty. Votes are not compared on it. */
  attachment: ObjectRef.optional(),
  /** Like `bytes`, for the attachment. */
  attachmentBytes: Bytes.optional(),
  seconds: z.number().nonnegative(),
  signature: Signature,
  /** The vote's position in its batch, if the signature covers a batch. */
  batch: VoteBatch.optional(),
  report: VoteReport.optional(),
});
export type VoteMessage = z.infer<typeof VoteMessage>;

/** A whole batch of votes on one job under one signature, in leaf order, so no Merkle paths are needed. */
export const VotesMessage = z.strictObject({
  type: z.literal('votes'),
  job: JobId,
  signature: Signature,
  votes: z
    .array(VoteMessage.omit({ type: true, job: true, signature: true, batch: true }))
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
  /** In the offer of a workspace, whose change list is `checkpoint`: its other objects. */
  parts: z
    .array(ObjectRef)
    .max(MAX_WORKSPACE_OBJECTS - 2)
    .optional(),
  /** The completed steps; 1 for a refused checkpoint. */
  steps: Steps,
  reason: z.string().max(2000).optional(),
});
export type CheckpointMessage = z.infer<typeof CheckpointMessage>;

/** Asks for permission to upload the declared outputs of an attempt that is about to fail. The reply is `uploadCheckpoint`. */
export const FailedFilesOffer = z.strictObject({ type: z.literal('offerFailedFiles'), fence: Fence, files: ObjectRef });
export type FailedFilesOffer = z.infer<typeof FailedFilesOffer>;

const OfferedOutput = z.strictObject({ fence: Fence, shard: z.number().int().nonnegative(), output: ObjectRef });

export const Beat = z.strictObject({
  type: z.literal('beat'),
  load: z.number().nonnegative(),
  memoryFreeBytes: z.number().int().nonnegative(),
  running: z.number().int().nonnegative(),
  /** Absent if unchanged. */
  vitals: Vitals.optional(),
});

/** Agent to coordinator. */
export const FromAgent = z.discriminatedUnion('type', [
  Beat,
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
    cause: FailureCause,
  }),
  AttemptReportMessage,
  LeaseOpenedMessage,
  ReplyMessage,
  UpdateStateMessage,
  ErasedMessage,
  ExecReplyMessage,
  TunnelMessage,
  /** Hands back an unfinished attempt, because the machine is draining or is needed by its user. */
  z.strictObject({
    type: z.literal('attemptReleased'),
    fence: Fence,
    job: JobId,
    shard: z.number().int().nonnegative(),
    reason: z.string().max(2000),
  }),
  /** These attempts were removed from the queue, and never started. */
  z.strictObject({ type: z.literal('reclaimed'), fences: z.array(Fence).max(MAX_VOTE_BATCH) }),
  /** No process is left of a stopped attempt whose command had `confirmsStop`. */
  z.strictObject({ type: z.literal('stopped'), fence: Fence }),
  /** Nothing runs here and no vote is unsettled. */
  z.strictObject({ type: z.literal('drained') }),
  /** Asks for permission to upload a large output or attachment. The reply is `upload`, without `put` if the store already has it. */
  OfferedOutput.extend({
    type: z.literal('offer'),
    job: JobId,
    /** Asks for one batch with this output and these, which may be none. */
    others: z.array(OfferedOutput).max(MAX_VOTE_BATCH).optional(),
  }),
  CheckpointMessage,
  FailedFilesOffer,
  z.strictObject({
    type: z.literal('modelState'),
    model: Label,
    state: z.enum(['downloading', 'loading', 'ready', 'unloaded', 'failed']),
    memoryBytes: z.number().int().nonnegative(),
    /** The GPUs that hold the ready model; omitted by agents without GPUs. */
    gpus: GpuIndices.optional(),
    /** For a ready model: its parallel sequences, and the main memory used besides its GPUs. */
    sequences: z.number().int().min(1).max(4096).optional(),
    cpuBytes: z.number().int().positive().optional(),
    placement: ReplicaPlacement.optional(),
    /** The bytes of the file that the agent has downloaded, or in state `loading`, that the engine has read. */
    receivedBytes: z.number().int().nonnegative().optional(),
    reason: z.string().max(2000).optional(),
  }),
  /** All results so far of the trial that `tryModel` has ordered in this session. */
  z.strictObject({ type: z.literal('modelTried'), model: Label, results: z.array(TrialResult).max(8), isComplete: z.boolean() }),
  TokensMessage,
  ValuesMessage,
  ReattachedMessage,
  GenerationEndedMessage,
  GenerationEndingMessage,
  ...STAGE_REPORTS,
  ...PEER_REPORTS,
]);
export type FromAgent = z.infer<typeof FromAgent>;

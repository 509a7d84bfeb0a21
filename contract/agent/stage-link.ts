import { z } from 'zod';

import { SliceDelivery } from '../gguf/range-table.ts';
import { KvCache, Sequences } from '../inference/model-settings.ts';
import { ContextSize } from '../inference/models.ts';
import { Layer, MAX_STAGES, StagePart } from '../inference/split-plan.ts';
import { MAX_FRAME_BYTES, MAX_ROUTE } from '../inference/stage-frame.ts';
import { Bytes, Count, Label, Sha256 } from '../primitives.ts';

/**
 * The link messages of split models. A coordinator sends them only to agents with the feature `stages`, and an agent sends them only about
 * a stage that a command of the same session has numbered. A machine holds at most one stage of a model. The head is the last stage, and a
 * route is one numbered chain of all stages.
 */

export const STAGES = 'stages';

export const MAX_LISTED_SLICES = 64;

/** Identifies one load of a stage within a session. It is shorter than the model's name, which matters in every frame. */
const StageId = z.number().int().nonnegative();
const Route = z.number().int().min(0).max(MAX_ROUTE);
const Gpus = z.array(z.number().int().min(0).max(63)).max(64);
const Reason = z.string().max(2000);
const Speed = z.number().positive();

/** Two stages with equal specifications are interchangeable. */
export const StageSpec = z.object({
  model: Label,
  /** The hash of the whole model file. */
  sha256: Sha256,
  from: Layer,
  to: Layer,
  isHead: z.boolean(),
  contextSize: ContextSize,
  sequences: Sequences,
  kvCache: KvCache,
});
export type StageSpec = z.infer<typeof StageSpec>;

export function isSameStage(a: StageSpec, b: StageSpec): boolean {
  return StageSpec.keyof().options.every((key) => a[key] === b[key]);
}

/** A slice on an agent's disk. `table` is the hash of the model's range table. */
export const CachedSlice = z.object({ table: Sha256, from: Layer, to: Layer });
export type CachedSlice = z.infer<typeof CachedSlice>;

/** What an agent has from earlier sessions. It is a part of the hello. */
export const StageInventory = z.object({
  /** `route` is the highest route that the stage has seen. */
  loaded: z.array(z.object({ spec: StageSpec, memoryBytes: Count, gpus: Gpus, route: Route })).max(256),
  /** The most recently used first. */
  cached: z.array(CachedSlice).max(MAX_LISTED_SLICES),
  /** The measured bytes of weights per second, on its GPUs and on its CPU. */
  speeds: z.object({ gpu: Speed.optional(), cpu: Speed.optional() }),
});
export type StageInventory = z.infer<typeof StageInventory>;

/** Hidden states: to an agent from the stage before it, and from an agent for the stage after it. */
const StageFrame = z.strictObject({
  type: z.literal('frame'),
  stage: StageId,
  frame: Bytes.refine(({ length }) => length <= MAX_FRAME_BYTES, 'the frame is too large'),
});

export const STAGE_COMMANDS = [
  /** An agent that has this stage loaded only reports it as ready. `readBytes` are the weights that it reads per token. */
  z.strictObject({ type: z.literal('loadStage'), stage: StageId, spec: StageSpec, slice: SliceDelivery, gpus: Gpus, readBytes: Count }),
  /** Answered with the state `unloaded`. */
  z.strictObject({ type: z.literal('unloadStage'), stage: StageId, model: Label }),
  /** The stage keeps its weights for another pipeline. A head ends its generations. */
  z.strictObject({ type: z.literal('releaseStage'), model: Label }),
  /** To the head: all stages are ready. The head evaluates its sequences again through them, and continues. */
  z.strictObject({ type: z.literal('routeStages'), model: Label, route: Route, stages: z.array(StagePart).min(2).max(MAX_STAGES) }),
  /** To the head: a stage is being replaced, so its generations wait. */
  z.strictObject({ type: z.literal('holdStages'), model: Label }),
  StageFrame,
] as const;
export type StageCommand = z.infer<(typeof STAGE_COMMANDS)[number]>;

export const STAGE_REPORTS = [
  z.strictObject({
    type: z.literal('stageState'),
    stage: StageId,
    state: z.enum(['downloading', 'loading', 'ready', 'unloaded', 'failed']),
    memoryBytes: Count,
    gpus: Gpus.optional(),
    /** The finished share of the download. */
    progress: z.number().min(0).max(1).optional(),
    reason: Reason.optional(),
  }),
  /** `BAD_FRAME`: the stage before this one sent an invalid frame. `ROUTE_SILENT`: the head's frames did not come back. */
  z.strictObject({
    type: z.literal('routeFailed'),
    stage: StageId,
    route: Route,
    code: z.enum(['BAD_FRAME', 'ROUTE_SILENT']),
    reason: Reason,
  }),
  z.strictObject({ type: z.literal('stageSpeed'), stage: StageId, bytesPerSecond: Speed }),
  StageFrame,
] as const;
export type StageMessage = z.infer<(typeof STAGE_REPORTS)[number]>;

const REPORT_TYPES: ReadonlySet<string> = new Set(STAGE_REPORTS.map(({ shape }) => shape.type.value));

export function isStageMessage(message: { readonly type: string }): message is StageMessage {
  return REPORT_TYPES.has(message.type);
}

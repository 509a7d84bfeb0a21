import { z } from 'zod';

import type { ModelUse } from '#contract/gguf/memory-estimate.ts';
import { DraftCounts } from '#contract/inference/drafts.ts';
import { GenerationEndingMessage, GenerationFailure, ServerSigns } from '#contract/inference/generation-end.ts';
import { type GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import { type ModelTask, ValuesMessage } from '#contract/inference/model-task.ts';
import { SavedUse } from '#contract/inference/saved-states.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';
import { AnswerStatement } from '#contract/receipts/answer-receipt.ts';
import { messageOf } from '#runtime/errors.ts';

import type { Offload } from './offload.ts';

/**
 * The messages between an agent and its inference host. The agent validates everything it receives, because a malicious model file might
 * have compromised the host.
 */

export interface LoadOptions extends ModelUse {
  readonly modelPath: string;
  /** Undefined: the whole model is on its GPUs, or in main memory. */
  readonly offload?: Offload | undefined;
  /** The most rows of the built-in engine's batches. Default: `BATCH_SIZE`. */
  readonly batchSize?: number | undefined;
  readonly threads: number;
  readonly gpu: ModelEngine | false;
  readonly isDedicated?: boolean | undefined;
  readonly adapter?: { readonly path: string; readonly size: number; readonly scale: number } | undefined;
  /** Set only for llama-server. */
  readonly projector?: { readonly path: string; readonly size: number } | undefined;
  /** The memory that the process may use besides the model's estimated size. */
  readonly overheadBytes: number;
}

export interface GenerateCommand {
  readonly id: string;
  readonly request: GenerationRequest;
  /** The owner of the prompt. Cached prompt prefixes are reused only within a tenant. */
  readonly tenant?: string | undefined;
  /** Whether the proof includes the likelihoods after the last token, which costs one more token of computation. */
  readonly likelihoods?: boolean | undefined;
  /** Permits speculative decoding. An engine may do without it. */
  readonly drafts?: boolean | undefined;
  /** A server has hung with this request. */
  readonly followsHang?: true | undefined;
  /** The number of tokens that the host may send before it needs more credit. */
  readonly credit: number;
}

export interface ComputeCommand {
  readonly id: string;
  readonly task: ModelTask;
  readonly tenant?: string | undefined;
  readonly followsHang?: true | undefined;
}

/** A batch of a task's results; see contract/inference/model-task.ts. `from` is the index of the first result. */
export const TaskValues = ValuesMessage.omit({ type: true, generation: true });
export type TaskValues = z.infer<typeof TaskValues>;

export type ToHost =
  | { readonly type: 'load'; readonly options: LoadOptions }
  | ({ readonly type: 'generate' } & GenerateCommand)
  | ({ readonly type: 'compute' } & ComputeCommand)
  | { readonly type: 'cancel'; readonly id: string }
  | { readonly type: 'credit'; readonly id: string; readonly tokens: number }
  /** Sets the number of CPU threads from the next batch on, up to the number that the model was loaded with. */
  | { readonly type: 'threads'; readonly threads: number }
  /** Sets the budget for the states of conversations that have lost their sequences. Only for a host with `savesStates`. */
  | { readonly type: 'savedBudget'; readonly bytes: number }
  | { readonly type: 'unload' };

const Count = z.number().int().nonnegative();
const Reason = z.string().max(2000);

const Counts = { promptTokens: Count, completionTokens: Count, cachedTokens: Count.optional() };

/** The receipt fields that only the engine knows; see contract/receipts/answer-receipt.ts. Not every engine reports them. */
const AnswerProof = AnswerStatement.pick({ prompt: true, template: true, engine: true, likelihoods: true });
export type AnswerProof = z.infer<typeof AnswerProof>;

/** Reports that a completion's text is finished, while the engine still computes the likelihoods for its receipt. */
const Ending = GenerationEndingMessage.omit({ type: true, generation: true });
export type Ending = z.infer<typeof Ending>;

/** How a generation ended. */
export const GenerationEnd = z.discriminatedUnion('outcome', [
  z.strictObject({
    outcome: z.enum(['stop', 'length', 'cancelled']),
    ...Counts,
    drafts: DraftCounts.optional(),
    proof: AnswerProof.optional(),
    signs: ServerSigns.optional(),
  }),
  z.strictObject({
    outcome: z.literal('failed'),
    ...Counts,
    code: GenerationFailure,
    reason: Reason,
    /** With `BUSY`: how long to wait before a retry. */
    retryAfterMs: Count.optional(),
  }),
]);
export type GenerationEnd = z.infer<typeof GenerationEnd>;

export const FromHost = z.discriminatedUnion('type', [
  /** The estimated memory of the model, sent before loading begins. */
  z.strictObject({ type: z.literal('estimated'), memoryBytes: Count }),
  /** The share of the weights that the engine has read. */
  z.strictObject({ type: z.literal('loadProgress'), share: z.number().min(0).max(1) }),
  z.strictObject({
    type: z.literal('loaded'),
    memoryBytes: Count,
    contextSize: z.number().int().positive(),
    savesStates: z.boolean().optional(),
  }),
  z.strictObject({ type: z.literal('loadFailed'), reason: Reason }),
  /** The model's memory has grown, because the first task of some kind needed its own context. */
  z.strictObject({ type: z.literal('grown'), memoryBytes: Count }),
  /** The saved states of conversations have changed. `ownBytes` is the part that the host's memory limit measures. */
  z.strictObject({ type: z.literal('saved'), use: SavedUse, ownBytes: Count }),
  /** The command arrived, whether or not there is a free sequence for it. */
  z.strictObject({ type: z.literal('accepted'), id: z.uuid() }),
  /** `from` is the index of the first token. The text may lag behind the tokens by a partial character or a possible stop string. */
  z.strictObject({
    type: z.literal('tokens'),
    id: z.uuid(),
    from: Count,
    ids: z.array(Count).max(10_000),
    text: z.string().max(1_000_000),
    logprobs: z.array(TokenLogprob).max(10_000).optional(),
    /** With the first token, if the engine knows the length of the prompt by then. */
    promptTokens: Count.optional(),
  }),
  z.strictObject({ type: z.literal('values'), id: z.uuid(), values: TaskValues }),
  z.strictObject({ type: z.literal('ending'), id: z.uuid(), ending: Ending }),
  z.strictObject({ type: z.literal('ended'), id: z.uuid(), end: GenerationEnd }),
  /**
   * Sent at most every 250 ms while batches are computed, and after the last one. `computes` is true if the engine has produced output or
   * begun another batch since the previous tick.
   */
  z.strictObject({ type: z.literal('tick'), evaluating: Count, computes: z.boolean() }),
  /** A heartbeat, sent every 5 s while the engine computes, even during a long batch. `computes`: that batch gains CPU time. */
  z.strictObject({ type: z.literal('alive'), computes: z.boolean().optional() }),
  z.strictObject({ type: z.literal('log'), level: z.enum(['info', 'warn']), text: Reason }),
  z.strictObject({ type: z.literal('unloaded') }),
  /** The host has exceeded its memory limit, and exits after this message. */
  z.strictObject({ type: z.literal('outgrown'), usedBytes: Count, allowedBytes: Count }),
  /** The host had an uncaught error, and exits after this message. */
  z.strictObject({ type: z.literal('defect'), reason: Reason }),
]);
export type FromHost = z.infer<typeof FromHost>;

export function shortReason(error: unknown): string {
  return messageOf(error).slice(0, 2000);
}

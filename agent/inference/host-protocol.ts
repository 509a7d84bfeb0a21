import { z } from 'zod';

import type { KvCacheType } from '#contract/gguf/memory-estimate.ts';
import type { Offload } from './offload.ts';
import { GenerationFailure, type GenerationRequest, type ModelTask, TokenLogprob, ValuesMessage } from '#contract/inference/generation.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';
import { AnswerStatement } from '#contract/receipts/answer-receipt.ts';

/**
 * What an agent and its inference host say to each other. The agent parses everything it hears: the host works on model
 * files from anywhere and might have been taken over by one.
 */

export interface LoadOptions {
  readonly modelPath: string;
  /** Tokens that each sequence can hold. */
  readonly contextSize: number;
  /** Generations at once. */
  readonly sequences: number;
  /** Default: `f16`. */
  readonly kvCache?: KvCacheType | undefined;
  /** Left out: all of the model is on its GPUs, or in main memory. */
  readonly offload?: Offload | undefined;
  readonly threads: number;
  readonly gpu: ModelEngine | false;
  readonly adapter?: { readonly path: string; readonly size: number; readonly scale: number } | undefined;
  /** Only a llama-server gets one. */
  readonly projector?: { readonly path: string; readonly size: number } | undefined;
  /** What the process may take of the machine's memory beside what the model is reckoned to need. */
  readonly overheadBytes: number;
}

export interface GenerateCommand {
  readonly id: string;
  readonly request: GenerationRequest;
  /** Whose prompt it is: what was computed of it is used again for the same one only. */
  readonly tenant?: string | undefined;
  /** Its end tells how likely other tokens were behind it: one token more to compute. */
  readonly likelihoods?: boolean | undefined;
  /** Tokens that may be sent before more credit comes. */
  readonly credit: number;
}

export interface ComputeCommand {
  readonly id: string;
  readonly task: ModelTask;
  readonly tenant?: string | undefined;
}

/** What a task computed: see contract/inference/generation.ts. `from` is the index of the first. */
export const TaskValues = ValuesMessage.omit({ type: true, generation: true });
export type TaskValues = z.infer<typeof TaskValues>;

export type ToHost =
  | { readonly type: 'load'; readonly options: LoadOptions }
  | ({ readonly type: 'generate' } & GenerateCommand)
  | ({ readonly type: 'compute' } & ComputeCommand)
  | { readonly type: 'cancel'; readonly id: string }
  | { readonly type: 'credit'; readonly id: string; readonly tokens: number }
  /** So many of the processor's, from the next batch on; never more than it was loaded with. */
  | { readonly type: 'threads'; readonly threads: number }
  | { readonly type: 'unload' };

const Count = z.number().int().nonnegative();
const Reason = z.string().max(2000);

const Counts = { promptTokens: Count, completionTokens: Count, cachedTokens: Count.optional() };

/** What is signed about an answer besides what everybody sees: see contract/receipts/answer-receipt.ts. Only engines that know it say it. */
const AnswerProof = AnswerStatement.pick({ prompt: true, template: true, engine: true, likelihoods: true });
export type AnswerProof = z.infer<typeof AnswerProof>;

/** How a generation ended. */
export const GenerationEnd = z.discriminatedUnion('outcome', [
  z.strictObject({
    outcome: z.enum(['stop', 'length', 'cancelled']),
    ...Counts,
    proof: AnswerProof.optional(),
  }),
  z.strictObject({
    outcome: z.literal('failed'),
    ...Counts,
    code: GenerationFailure,
    reason: Reason,
    /** With `BUSY`: how long to stay away. */
    retryAfterMs: Count.optional(),
  }),
]);
export type GenerationEnd = z.infer<typeof GenerationEnd>;

export const FromHost = z.discriminatedUnion('type', [
  /** What loading will take, before it begins. */
  z.strictObject({ type: z.literal('estimated'), memoryBytes: Count }),
  /** The share of the weights that the engine has read. */
  z.strictObject({ type: z.literal('loadProgress'), share: z.number().min(0).max(1) }),
  z.strictObject({ type: z.literal('loaded'), memoryBytes: Count, contextSize: z.number().int().positive() }),
  z.strictObject({ type: z.literal('loadFailed'), reason: Reason }),
  /** The loaded model takes more than it did: what it was asked for the first time needed a context of its own. */
  z.strictObject({ type: z.literal('grown'), memoryBytes: Count }),
  /** The command arrived, whether or not there is a free sequence for it. */
  z.strictObject({ type: z.literal('accepted'), id: z.uuid() }),
  /** `from` counts the generation's tokens; text may lag behind them by the rest of a character or of a possible stop string. */
  z.strictObject({
    type: z.literal('tokens'),
    id: z.uuid(),
    from: Count,
    ids: z.array(Count).max(10_000),
    text: z.string().max(1_000_000),
    logprobs: z.array(TokenLogprob).max(10_000).optional(),
  }),
  z.strictObject({ type: z.literal('values'), id: z.uuid(), values: TaskValues }),
  z.strictObject({ type: z.literal('ended'), id: z.uuid(), end: GenerationEnd }),
  /**
   * Sent at most every 250 ms while batches are computed, and whenever the last one is done. `computes`: since the last one the engine has said
   * something, or begun another batch.
   */
  z.strictObject({ type: z.literal('tick'), evaluating: Count, computes: z.boolean() }),
  /** Every 5 s while the engine computes, however long one batch takes. */
  z.strictObject({ type: z.literal('alive') }),
  z.strictObject({ type: z.literal('log'), level: z.enum(['info', 'warn']), text: Reason }),
  z.strictObject({ type: z.literal('unloaded') }),
  /** It takes more memory than it may. The host ends itself after it. */
  z.strictObject({ type: z.literal('outgrown'), usedBytes: Count, allowedBytes: Count }),
  /** An error that nobody caught. The host ends itself after it. */
  z.strictObject({ type: z.literal('defect'), reason: Reason }),
]);
export type FromHost = z.infer<typeof FromHost>;

export function shortReason(error: unknown): string {
  return (error instanceof Error ? error.message : String(error)).slice(0, 2000);
}

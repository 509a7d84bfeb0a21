import { z } from 'zod';

import { SignedAnswer } from '../receipts/answer-receipt.ts';
import { DraftCounts } from './drafts.ts';
import { GenerationId } from './generation.ts';
import { Count } from './token-fields.ts';

/**
 * Why a generation failed.
 *
 * The request would fail on any device:
 * - `CONTEXT_LENGTH`: it does not fit the context
 * - `PROMPT`: the chat template refuses the messages
 * - `GRAMMAR`: the grammar cannot be compiled
 * - `UNSUPPORTED`: the engine does not support a field
 * - `CONTENT_FILTER`: an upstream refuses the content
 *
 * A retry may succeed:
 * - `ENGINE`: the engine failed
 * - `BUSY`: too many requests are queued (see `retryAfterMs`)
 * - `NOT_READY`, `UNLOADED`: the model is not loaded, or was unloaded meanwhile
 * - `OUT_OF_MEMORY`: the model exceeded its memory limit
 * - `HOST_LOST`, `HOST_SILENT`: the model's process exited, or stopped responding
 * - `UPSTREAM`: an upstream ended its response early
 * - `DEVICE_LOST`: the coordinator lost the device
 */
export const GenerationFailure = z.enum([
  'CONTEXT_LENGTH',
  'PROMPT',
  'GRAMMAR',
  'UNSUPPORTED',
  'CONTENT_FILTER',
  'ENGINE',
  'BUSY',
  'NOT_READY',
  'UNLOADED',
  'OUT_OF_MEMORY',
  'HOST_LOST',
  'HOST_SILENT',
  'UPSTREAM',
  'DEVICE_LOST',
]);
export type GenerationFailure = z.infer<typeof GenerationFailure>;

const PERMANENT_FAILURES: ReadonlySet<GenerationFailure> = new Set([
  'CONTEXT_LENGTH',
  'PROMPT',
  'GRAMMAR',
  'UNSUPPORTED',
  'CONTENT_FILTER',
]);

/** Whether the same generation may succeed when it is tried again, there or on another device. */
export function isRetryable(code: GenerationFailure): boolean {
  return !PERMANENT_FAILURES.has(code);
}

/** The bound is a task of 2,048 texts that each fill the largest context. */
const UsedTokens = Count.max(0x8000_0000);

const FileStamp = z.strictObject({
  /** Comparable on one machine, also after a restart: a stamp of a model server's files, or else a hash of the weights' path. */
  source: z.string().max(100).optional(),
  /** Comparable between machines: a hash of the contents of a model server's weights. */
  contents: z.string().max(100).optional(),
  /** The server may have loaded weights or options that this hash does not cover. */
  isPartial: z.literal(true).optional(),
});
export type FileStamp = z.infer<typeof FileStamp>;

/** What a model's server has shown of its weights during a request of a batch. */
export const ServerSigns = z.strictObject({
  /** The digest or the size in its list of models. */
  weights: z.string().max(200).optional(),
  /** After a change of these texts, or a stop, the weights may be the same or not. */
  instance: z
    .strictObject({
      /** Comparable on one machine: the `system_fingerprint` and the `model` of its answer, and whether its files have a stamp. */
      local: z.string().max(300),
      /** Comparable on one machine: a hash of an upstream's URL. */
      address: z.string().max(100).optional(),
      ...FileStamp.shape,
      /** Comparable between machines: the server's program, the hashes of its chat template and of a prompt, and its own sampling. */
      kind: z.string().max(100).optional(),
      template: z.string().max(100).optional(),
      prompt: z.string().max(100).optional(),
      sampling: z.string().max(500).optional(),
      /** Comparable between machines: the base names of the weights and their adapters. */
      file: z.string().max(1000).optional(),
      /** Comparable between machines: the `model` without its folder, and the `system_fingerprint` unless it names a build. */
      model: z.string().max(100).optional(),
      fingerprint: z.string().max(100).optional(),
      /** By the agent's wall clock, in ms: the start of this request, and the last stop that the agent had noticed by then, or 0. */
      seenAt: z.number(),
      stoppedAt: z.number(),
    })
    .optional(),
});
export type ServerSigns = z.infer<typeof ServerSigns>;

/** The completion is whole. The engine now computes its likelihoods, and `generationEnded` follows with the statement. */
export const GenerationEndingMessage = z.strictObject({
  type: z.literal('generationEnding'),
  generation: GenerationId,
  outcome: z.enum(['stop', 'length']),
  promptTokens: UsedTokens,
  completionTokens: UsedTokens,
  cachedTokens: UsedTokens,
  drafts: DraftCounts.optional(),
});

/** The last message of a generation or task, sent exactly once. Its counts cover the whole completion. */
export const GenerationEndedMessage = z.strictObject({
  type: z.literal('generationEnded'),
  generation: GenerationId,
  outcome: z.enum(['stop', 'length', 'cancelled', 'failed']),
  promptTokens: UsedTokens,
  completionTokens: UsedTokens,
  /** How many of `promptTokens` came from the prompt cache. */
  cachedTokens: UsedTokens.optional(),
  /** Present if this device verified drafts, unless the session that permitted them has ended. */
  drafts: DraftCounts.optional(),
  signs: ServerSigns.optional(),
  /** Set if the outcome is `failed`. */
  code: GenerationFailure.optional(),
  reason: z.string().max(2000).optional(),
  /** With `BUSY`: milliseconds. */
  retryAfterMs: Count.optional(),
  retryable: z.boolean(),
  /** Present if a receipt was requested, the completion ended normally, and the engine reports what it computed. */
  receipt: SignedAnswer.optional(),
});

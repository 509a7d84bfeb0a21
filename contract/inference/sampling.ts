import { z } from 'zod';

import { Count, Token } from './token-fields.ts';

/** The `maxTokens` of a completion that runs until the model stops or the context is full. */
export const NO_TOKEN_LIMIT = 1_000_000;
/** A server may end an answer this many tokens before the end of its context. */
export const CONTEXT_MARGIN = 8;

/** OpenAI's default for the `max_tokens` of a text completion. */
export const DEFAULT_TEXT_TOKENS = 16;

/** Code completion clients send about a dozen stop strings. */
export const MAX_STOPS = 32;

/** The default window of a repetition penalty in tokens, as in llama.cpp. */
export const REPETITION_WINDOW = 64;

export const SamplingOptions = z.strictObject({
  /** Counts the tokens of the whole completion, including those of `resume`. */
  maxTokens: z.number().int().min(1).max(NO_TOKEN_LIMIT),
  /** 0: always the likeliest token. */
  temperature: z.number().min(0).max(2),
  topP: z.number().gt(0).max(1),
  seed: z.number().int().min(0).max(0xffff_ffff),
  stop: z.array(z.string().min(1).max(200)).max(MAX_STOPS),
  /** The text ends with the stop string that ended it, so that the reader can tell which one did. */
  includeStop: z.boolean().optional(),
  /** 0 or left out: all tokens. */
  topK: Count.max(1_000_000).optional(),
  minP: z.number().min(0).max(1).optional(),
  /** OpenAI's penalties: subtracted from a token's logit for each occurrence in the completion (not the prompt), or once. */
  frequencyPenalty: z.number().min(-2).max(2).optional(),
  presencePenalty: z.number().min(-2).max(2).optional(),
  /**
   * llama.cpp's repetition penalty: the logit of each token among the last `window` of prompt and completion is divided by `penalty`, or
   * multiplied if it is negative. The frequency and presence penalties then count in that window too.
   */
  repetition: z.strictObject({ penalty: z.number().min(0.01).max(100), window: Count.min(1).max(NO_TOKEN_LIMIT) }).optional(),
  /** Added to the logits first. -100 bans a token unless a grammar allows no other, and 100 almost forces it. */
  logitBias: z
    .array(z.strictObject({ token: Token, bias: z.number().min(-100).max(100) }))
    .max(1024)
    .optional(),
  /** The number of alternatives to report with each token (0: only the token itself). Absent: no log-probabilities. */
  logprobs: Count.max(20).optional(),
  /** For these two fields, see `withRevisionMarks`. */
  seedPerPosition: z.boolean().optional(),
  unsortedDraws: z.boolean().optional(),
});
export type SamplingOptions = z.infer<typeof SamplingOptions>;

/**
 * The seed of one position. Each token is sampled with its own, so that a completion that moves to another device samples the same tokens.
 * splitmix32 mixes both inputs, so that neighbouring positions and seeds are uncorrelated.
 *
 * @param seed 0 to 2^32 - 1
 * @param position the token's position in the completion
 */
export function positionSeed(seed: number, position: number): number {
  let z = (Math.imul(seed, 0x9e37_79b9) + Math.imul(position + 1, 0x85eb_ca6b)) | 0;
  z = Math.imul(z ^ (z >>> 16), 0x21f0_aaad);
  z = Math.imul(z ^ (z >>> 15), 0x735a_2d97);
  return (z ^ (z >>> 15)) >>> 0;
}

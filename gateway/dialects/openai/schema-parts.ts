import { z } from 'zod';

import type { SamplingOptions } from '#contract/inference/generation.ts';
import { MOST_STOPS } from '#contract/inference/generation.ts';

import { ServiceTier } from './service-tier.ts';

/** What the requests of several endpoints have in common. */

/** JSON clients write null for "not given". */
export const optional = <T extends z.ZodType>(schema: T) => schema.nullish();

/** Text of bounded length. An unpaired surrogate has no UTF-8 encoding, so it could not be signed or stored unchanged. */
export const textWithin = (least: number, most: number) =>
  z
    .string()
    .min(least)
    .max(most)
    .refine((text) => text.isWellFormed(), 'must be well-formed Unicode');
export const Text = textWithin(0, 1_000_000);
export const ModelName = textWithin(1, 120);
export const Description = textWithin(0, 20_000);
export const JsonSchema = z.record(z.string(), z.unknown());
export const CallId = textWithin(1, 100);
const Stop = textWithin(1, 200);
export const TokenLimit = z.int().min(1).max(1_000_000);
export const Token = z.int().min(0).max(0x7fff_ffff);

/** The author of an answer, and two more. */
const MOST_QUORUM = 3;

/** Where a prompt may be cached. Engines see by themselves what they have read before, and the answer is the same. */
const CacheHint = optional(z.record(textWithin(0, 64), z.unknown()));
/** Of a message or a part of one: Anthropic's, GitHub Copilot's and OpenAI's. */
export const CacheHints = { cache_control: CacheHint, copilot_cache_control: CacheHint, prompt_cache_breakpoint: CacheHint };

/** Fields that describe the request to its sender, or give a server hints, and change nothing about what is right in the answer. */
export const Harmless = {
  user: optional(textWithin(0, 512)),
  safety_identifier: optional(textWithin(0, 512)),
  prompt_cache_key: optional(textWithin(0, 512)),
  prompt_cache_retention: optional(textWithin(0, 40)),
  prompt_cache_options: CacheHint,
  metadata: optional(
    z.record(textWithin(0, 64), textWithin(0, 512)).refine((record) => Object.keys(record).length <= 16, 'has more than 16 entries'),
  ),
};
export const Verbosity = optional(z.enum(['low', 'medium', 'high']));

/** How tokens are chosen. `top_k` and `min_p` are llama.cpp's and vLLM's, not OpenAI's. */
export const SamplingFields = {
  temperature: optional(z.number().min(0).max(2)),
  top_p: optional(z.number().min(0).max(1)),
  // Both 0 and -1 are all tokens.
  top_k: optional(z.int().min(-1).max(1_000_000)),
  min_p: optional(z.number().min(0).max(1)),
  seed: optional(z.int()),
  stop: optional(z.union([Stop, z.array(Stop).max(MOST_STOPS)])),
  frequency_penalty: optional(z.number().min(-2).max(2)),
  presence_penalty: optional(z.number().min(-2).max(2)),
  logit_bias: optional(
    z
      .record(z.string().regex(/^\d{1,10}$/, 'expected token ids'), z.number().min(-100).max(100))
      .refine((record) => Object.keys(record).length <= 1024, 'has more than 1024 entries'),
  ),
};

export const StreamFields = {
  stream: optional(z.boolean()),
  stream_options: optional(z.strictObject({ include_usage: optional(z.boolean()), include_obfuscation: optional(z.literal(false)) })),
};

/** How it is computed. All but the tier is ours alone. */
export const RunFields = {
  /** Alone in its batch: the same request gives the same bytes on the same build, also when it has to go on elsewhere. */
  deterministic: optional(z.boolean()),
  /** So many devices must agree on the answer, the one that gave it among them. */
  quorum: optional(z.int().min(1).max(MOST_QUORUM)),
  service_tier: ServiceTier,
};

/** Why a quorum and a stream do not go together; null: they do. */
export function quorumProblem({
  quorum,
  stream,
}: {
  readonly quorum?: number | null | undefined;
  readonly stream?: boolean | null | undefined;
}): string | null {
  return (quorum ?? 1) > 1 && stream === true ? 'is not supported with streaming: streamed text cannot be retracted' : null;
}

export function runOf({ deterministic }: { readonly deterministic?: boolean | null | undefined }): { deterministic?: true } {
  return deterministic === true ? { deterministic } : {};
}

type SamplingBody = { readonly [K in keyof typeof SamplingFields]?: z.output<(typeof SamplingFields)[K]> };

/**
 * @param randomSeed gives the seed, 0 to 2^32 - 1, of a request that brings none
 * @param logprobs alternatives to report with each token; undefined: no log-probabilities
 */
export function samplingOf(
  body: SamplingBody,
  { maxTokens, logprobs, randomSeed }: { maxTokens: number; logprobs: number | undefined; randomSeed: () => number },
): SamplingOptions {
  const stop = body.stop ?? [];
  const temperature = body.temperature ?? 1;
  const bias = Object.entries(body.logit_bias ?? {}).map(([token, value]) => ({ token: Number(token), bias: value }));
  return {
    maxTokens,
    temperature,
    // 0 means: only the likeliest token. The engine always keeps one.
    topP: Math.max(body.top_p ?? 1, 1e-9),
    // OpenAI's seeds are 64 bits wide and may be negative; the engine's are 32.
    seed: body.seed == null ? randomSeed() : Number(BigInt.asUintN(32, BigInt(body.seed))),
    stop: typeof stop === 'string' ? [stop] : stop,
    ...(body.top_k == null || body.top_k <= 0 ? {} : { topK: body.top_k }),
    ...(body.min_p == null || body.min_p === 0 ? {} : { minP: body.min_p }),
    ...(body.frequency_penalty == null || body.frequency_penalty === 0 ? {} : { frequencyPenalty: body.frequency_penalty }),
    ...(body.presence_penalty == null || body.presence_penalty === 0 ? {} : { presencePenalty: body.presence_penalty }),
    ...(bias.length === 0 ? {} : { logitBias: bias }),
    ...(logprobs === undefined ? {} : { logprobs }),
    // So that an answer whose machine goes away draws elsewhere what it would have drawn there.
    ...(temperature > 0 ? { seedPerPosition: true, unsortedDraws: true } : {}),
  };
}

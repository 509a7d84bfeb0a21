import { z } from 'zod';

import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { MAX_TOOL_NAME } from '#contract/inference/generation.ts';
import { MAX_STOPS, NO_TOKEN_LIMIT, REPETITION_WINDOW } from '#contract/inference/sampling.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { refuse } from './bad-request.ts';

/** What the requests of several endpoints have in common. */

/** JSON clients write null for "not given". */
export const optional = <T extends z.ZodType>(schema: T) => schema.nullish();

/**
 * `known`, or an object of any other type, which becomes `{ ignoredType, sent }`. Providers add types of tools, items and blocks all the time. For
 * a known type the fallback fails as a whole, so that the error names the field at fault in `known`.
 */
export function orIgnored<Known extends z.ZodType>(known: Known, types: readonly string[]) {
  const other = z.looseObject({ type: z.string() }).transform((sent, { issues }) => {
    if (types.includes(sent.type)) issues.push({ code: 'invalid_type', expected: 'object', input: sent.type });
    return { ignoredType: sent.type, sent };
  });
  return z.union([known, other]);
}

/** Text of bounded length. An unpaired surrogate has no UTF-8 encoding, so it could not be signed or stored unchanged. */
export const textWithin = (least: number, max: number) =>
  z
    .string()
    .min(least)
    .max(max)
    .refine((text) => text.isWellFormed(), 'must be well-formed Unicode');
/** Text for the model. Clients truncate tool results in the middle of a character, so an unpaired surrogate becomes U+FFFD. */
const contentWithin = (max: number) =>
  z
    .string()
    .max(max)
    .overwrite((text) => text.toWellFormed());
export const Text = contentWithin(1_000_000);
export const ModelName = textWithin(1, 120);
export const ToolName = z
  .string()
  .regex(new RegExp(`^[\\w.-]{1,${MAX_TOOL_NAME}}$`), `must be 1 to ${MAX_TOOL_NAME} letters, digits, dots, dashes or underscores`);
/** In tokens. */
export const ReasoningBudget = optional(z.int().min(-1));
export const JsonSchema = z.record(z.string(), z.unknown());
/** An id only pairs a call with its result. One that agents would not accept, such as none or one with a signature in it, is replaced by its hash. */
export const CallId = optional(Text).transform((given) => {
  const id = given ?? '';
  return id === '' || id.length > 100 ? `call_${sha256Hex(Buffer.from(id)).slice(0, 24)}` : id;
});
const Stop = textWithin(0, 200);
/** -1 means no limit, as in llama.cpp, and so does Ollama's -2. */
export const TokenLimit = z.int().refine((limit) => limit > 0 || limit === -1 || limit === -2, 'expected at least 1, or -1 for no limit');
export const Token = z.int().min(0).max(0x7fff_ffff);

const RepetitionPenalty = optional(z.number().refine((value) => value === 0 || (value >= 0.01 && value <= 100), 'expected 0.01 to 100'));

/** How tokens are chosen. `top_k`, `min_p` and the repetition penalty are llama.cpp's and vLLM's, not OpenAI's. */
export const SamplingFields = {
  temperature: optional(z.number().min(0).max(2)),
  top_p: optional(z.number().min(0).max(1)),
  // Both 0 and -1 mean all tokens.
  top_k: optional(z.int().min(-1).max(1_000_000)),
  min_p: optional(z.number().min(0).max(1)),
  // Python draws seeds of 64 bits, which JSON parsing rounds.
  seed: optional(z.number().refine(Number.isInteger, 'expected an integer')),
  stop: optional(z.union([Stop, z.array(Stop).max(MAX_STOPS)])),
  frequency_penalty: optional(z.number().min(-2).max(2)),
  presence_penalty: optional(z.number().min(-2).max(2)),
  repeat_penalty: RepetitionPenalty,
  repetition_penalty: RepetitionPenalty,
  // -1 is the whole context, and 0 turns the penalty off.
  repeat_last_n: optional(z.int().min(-1)),
  logit_bias: optional(
    z
      .record(z.string().regex(/^\d{1,10}$/, 'expected token ids'), z.number().min(-100).max(100))
      .refine((record) => Object.keys(record).length <= 1024, 'has more than 1024 entries'),
  ),
};

type SamplingBody = { readonly [K in keyof typeof SamplingFields]?: z.output<(typeof SamplingFields)[K]> };

function repetitionOf(body: SamplingBody): Pick<SamplingOptions, 'repetition'> {
  // 1 changes nothing, and settings pages send 0 for "off".
  const [penalty, other = penalty] = [body.repeat_penalty, body.repetition_penalty].filter(
    (value) => value != null && value !== 0 && value !== 1,
  );
  if (penalty !== other) refuse('repetition_penalty', "conflicts with 'repeat_penalty'");
  const window = body.repeat_last_n ?? REPETITION_WINDOW;
  return penalty == null || window === 0 ? {} : { repetition: { penalty, window: withinLimit(window) } };
}

export function withinLimit(tokens: number): number {
  return tokens < 0 ? NO_TOKEN_LIMIT : Math.min(tokens, NO_TOKEN_LIMIT);
}

/**
 * @param randomSeed gives the seed, 0 to 2^32 - 1, of a request that has none
 * @param logprobs alternatives to report with each token; undefined: no log-probabilities
 */
export function samplingOf(
  body: SamplingBody,
  { maxTokens, logprobs, randomSeed }: { maxTokens: number; logprobs: number | undefined; randomSeed: () => number },
): SamplingOptions {
  const temperature = body.temperature ?? 1;
  const bias = Object.entries(body.logit_bias ?? {}).map(([token, value]) => ({ token: Number(token), bias: value }));
  return {
    maxTokens: withinLimit(maxTokens),
    temperature,
    // 0 means: only the likeliest token. The engine always keeps one.
    topP: Math.max(body.top_p ?? 1, 1e-9),
    // OpenAI's seeds are 64 bits wide and may be negative; the engine's are 32. To model servers, -1 means a random one.
    seed: body.seed == null || body.seed === -1 ? randomSeed() : Number(BigInt.asUintN(32, BigInt(body.seed))),
    stop: [body.stop ?? []].flat().filter((text) => text !== ''),
    ...(body.top_k == null || body.top_k <= 0 ? {} : { topK: body.top_k }),
    ...(body.min_p == null || body.min_p === 0 ? {} : { minP: body.min_p }),
    ...(body.frequency_penalty == null || body.frequency_penalty === 0 ? {} : { frequencyPenalty: body.frequency_penalty }),
    ...(body.presence_penalty == null || body.presence_penalty === 0 ? {} : { presencePenalty: body.presence_penalty }),
    ...repetitionOf(body),
    ...(bias.length === 0 ? {} : { logitBias: bias }),
    ...(logprobs === undefined ? {} : { logprobs }),
  };
}

/** Matches likely names of control tokens: `<|im_end|>`, `<｜fim▁begin｜>`, `<fim_prefix>`, `<PRE>`, `<s>`, `[INST]`. */
const MAY_NAME_TOKENS = /<[|｜]|<\/?(?:s|bos|eos|[A-Z]{3}|\w+_\w+)>|\[\/?[A-Z_]{3,}\]/;

export function controlTokensOf(prompt: string): { controlTokens?: true } {
  return MAY_NAME_TOKENS.test(prompt) ? { controlTokens: true } : {};
}

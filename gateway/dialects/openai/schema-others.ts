import { z } from 'zod';

import { GenerationRequest } from '#contract/inference/generation.ts';
import { DEFAULT_TEXT_TOKENS } from '#contract/inference/sampling.ts';
import type { PromptScoring } from '#gateway/inference/dialect.ts';
import { checkFinal } from '#gateway/inference/request/final-check.ts';
import { refusing } from '#gateway/inference/request/refused-fields.ts';
import { controlTokensOf, ModelName, optional, SamplingFields, samplingOf, Text, Token } from '#gateway/inference/request/schema-parts.ts';

import { refuse } from './errors.ts';
import { bodyParser } from './request-body.ts';
import { RunFields, runOf, StreamFields, streamOf } from './schema-run.ts';
import type { ReplySettings } from './schema.ts';
import { tierOf } from './service-tier.ts';

/** The request of `/v1/completions`. */

export const Tokens = z.array(Token).min(1).max(100_000);
/** The most choices over all prompts of a request. Each needs its own slot at the model. */
export const MAX_CHOICES_PER_REQUEST = 1_024;

export const CompletionBody = z.strictObject({
  model: ModelName,
  prompt: z.union([Text, Tokens, z.array(Text).min(1).max(128), z.array(Tokens).min(1).max(128)]),
  ...StreamFields,
  max_tokens: optional(z.int().refine((limit) => limit >= -2, 'expected at least 1, or -1 for no limit')),
  ...SamplingFields,
  n: optional(z.int().min(1).max(128)),
  best_of: optional(z.int().min(1)),
  echo: optional(z.boolean()),
  logprobs: optional(z.int().min(0).max(20)),
  suffix: optional(Text),
  ...RunFields,
});
const parseCompletion = bodyParser(CompletionBody, {
  response_format: ['Send the request to /v1/chat/completions.'],
  ...refusing('thinking_token_budget reasoning_budget_tokens', 'Send the request to /v1/chat/completions.', [-1]),
  system: ["Put it into 'prompt'."],
  stop_sequences: ["Use 'stop'."],
  max_completion_tokens: ["Use 'max_tokens'."],
  add_special_tokens: ['Send the prompt as tokens.', [true]],
});

export interface CompletionRequest extends ReplySettings {
  /** One for each prompt; its choices come one after the other. */
  readonly requests: readonly GenerationRequest[];
  /** The prefix of each prompt's choices: the prompt itself with `echo`, unless it is scored. */
  readonly echoes: readonly string[];
  /** Set if the model has to read the prompts for `echo`. */
  readonly scoring: PromptScoring | undefined;
}

export const isTokens = (value: readonly unknown[]): value is number[] => typeof value[0] === 'number';

/** The client's name for a field of the translated request. */
function nameOf([field, part]: readonly PropertyKey[]): string {
  if (field !== 'sampling') return String(field);
  return part === 'logitBias' ? 'logit_bias' : String(part);
}

/** @throws BadChatRequest that names the first field that is invalid or not supported */
export function parseCompletionRequest(body: unknown, randomSeed: () => number): CompletionRequest {
  const { data, ignored } = parseCompletion(body);
  const streaming = streamOf(data, ignored);
  if ((data.best_of ?? 1) > (data.n ?? 1)) refuse('best_of', "may not exceed 'n': the grid does not rank choices");
  const { prompt } = data;
  const prompts: readonly (string | number[])[] = typeof prompt === 'string' || isTokens(prompt) ? [prompt] : prompt;
  const answers = prompts.length * (data.n ?? 1);
  if (answers > MAX_CHOICES_PER_REQUEST)
    refuse('n', `${prompts.length} prompts make ${answers} choices, and the limit of a request is ${MAX_CHOICES_PER_REQUEST}`);
  const echo = data.echo ?? false;
  const hasTokens = prompts.some((each) => typeof each !== 'string');
  const generates = data.max_tokens !== 0;
  if (!generates && !echo) refuse('max_tokens', "expected at least 1, or -1 for no limit; 0 needs 'echo'");
  const isScored = echo && (data.logprobs != null || hasTokens || !generates);
  if (isScored && (data.quorum ?? 1) > 1) refuse('quorum', "no other device checks the prompt that 'echo' returns");
  // Every choice would repeat the prompt's log-probabilities, which are charged only once.
  if (isScored && (data.n ?? 1) > 1)
    refuse('n', "must be 1 when 'echo' is combined with 'logprobs', a prompt of tokens or a 'max_tokens' of 0");
  const suffix = data.suffix ?? '';
  if (suffix !== '' && hasTokens) refuse('suffix', 'is supported only for text prompts');
  if (suffix !== '' && isScored) refuse('suffix', "is not supported when 'echo' is combined with 'logprobs' or with a 'max_tokens' of 0");
  const sampling = samplingOf(data, {
    maxTokens: generates ? (data.max_tokens ?? DEFAULT_TEXT_TOKENS) : 1,
    logprobs: data.logprobs ?? undefined,
    randomSeed,
  });
  return {
    model: data.model,
    ignored,
    ...streaming,
    n: data.n ?? 1,
    logprobs: data.logprobs != null,
    quorum: data.quorum ?? 1,
    tier: tierOf(data.service_tier),
    requests: prompts.map((prompt) => {
      // With a suffix, the prompt is the user's file, in which the name of a control token is plain text.
      if (suffix !== '') return checkFinal(GenerationRequest, { prompt, suffix, sampling, ...runOf(data) }, nameOf);
      const names = typeof prompt === 'string' ? controlTokensOf(prompt) : {};
      return checkFinal(GenerationRequest, { prompt, ...names, sampling, ...runOf(data) }, nameOf);
    }),
    echoes: prompts.map((each) => (echo && !isScored && typeof each === 'string' ? each : '')),
    scoring: isScored ? { generates } : undefined,
  };
}

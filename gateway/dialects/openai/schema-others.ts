import { z } from 'zod';

import { GenerationRequest, ModelTask } from '#contract/inference/generation.ts';
import { checkFinal } from '#gateway/inference/request/final-check.ts';
import { ModelName, optional, SamplingFields, samplingOf, Text, Token, TokenLimit } from '#gateway/inference/request/schema-parts.ts';
import type { Tier } from '#gateway/inference/tier.ts';

import { refuse } from './errors.ts';
import { bodyParser } from './request-body.ts';
import { RunFields, runOf, StreamFields, streamOf } from './schema-run.ts';
import { ServiceTier, tierOf } from './service-tier.ts';

/** The requests of `/v1/completions`, `/v1/embeddings` and `/v1/rerank`. */

const Tokens = z.array(Token).min(1).max(100_000);
/** The most choices over all prompts of a request. Each needs its own slot at the model. */
export const MAX_CHOICES_PER_REQUEST = 1_024;

/**
 * Matches likely names of control tokens: `<|im_end|>`, `<｜fim▁begin｜>`, `<fim_prefix>`, `<PRE>`, `<s>`, `[INST]`. Other prompts, including
 * most code and markup, can also go to agents without the feature `control-tokens`.
 */
const MAY_NAME_TOKENS = /<[|｜]|<\/?(?:s|bos|eos|[A-Z]{3}|\w+_\w+)>|\[\/?[A-Z_]{3,}\]/;

export const CompletionBody = z.strictObject({
  model: ModelName,
  prompt: z.union([Text, Tokens, z.array(Text).min(1).max(128), z.array(Tokens).min(1).max(128)]),
  ...StreamFields,
  max_tokens: optional(TokenLimit),
  ...SamplingFields,
  n: optional(z.int().min(1).max(128)),
  best_of: optional(z.int().min(1)),
  echo: optional(z.boolean()),
  logprobs: optional(z.int().min(0).max(5)),
  suffix: optional(Text),
  ...RunFields,
});
const parseCompletion = bodyParser(CompletionBody);

export interface CompletionRequest {
  readonly model: string;
  /** The fields that have no effect. */
  readonly ignored: readonly string[];
  readonly stream: boolean;
  readonly includeUsage: boolean;
  readonly n: number;
  readonly logprobs: boolean;
  /** The number of devices that must agree on each choice. */
  readonly quorum: number;
  readonly tier: Tier;
  /** One for each prompt; its choices come one after the other. */
  readonly requests: readonly GenerationRequest[];
  /** The prefix of each prompt's choices: the prompt itself with `echo`, otherwise empty. */
  readonly echoes: readonly string[];
}

const isTokens = (value: readonly unknown[]): value is number[] => typeof value[0] === 'number';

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
  if (echo && prompts.some((each) => typeof each !== 'string')) refuse('echo', 'is supported only for text prompts');
  if (echo && data.logprobs != null) refuse('echo', "is not supported together with 'logprobs'");
  const suffix = data.suffix ?? '';
  if (suffix !== '' && prompts.some((each) => typeof each !== 'string')) refuse('suffix', 'is supported only for text prompts');
  const sampling = samplingOf(data, { maxTokens: data.max_tokens ?? 16, logprobs: data.logprobs ?? undefined, randomSeed, ignored });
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
      const names = typeof prompt === 'string' && MAY_NAME_TOKENS.test(prompt) ? { controlTokens: true } : {};
      return checkFinal(GenerationRequest, { prompt, ...names, sampling, ...runOf(data) }, nameOf);
    }),
    echoes: prompts.map((each) => (echo && typeof each === 'string' ? each : '')),
  };
}

export const EmbeddingBody = z.strictObject({
  model: ModelName,
  input: z.union([Text.min(1), Tokens, z.array(Text.min(1)).min(1).max(2048), z.array(Tokens).min(1).max(2048)]),
  encoding_format: optional(z.enum(['float', 'base64'])),
  dimensions: optional(z.int().min(1).max(100_000)),
  service_tier: ServiceTier,
});
const parseEmbedding = bodyParser(EmbeddingBody);

export interface EmbeddingRequest {
  readonly model: string;
  /** The fields that have no effect. */
  readonly ignored: readonly string[];
  readonly tier: Tier;
  readonly task: ModelTask;
  readonly base64: boolean;
  /** Vectors are truncated to this many dimensions and normalized again. */
  readonly dimensions: number | undefined;
}

/** @throws BadChatRequest that names the first field that is invalid or not supported */
export function parseEmbeddingRequest(body: unknown): EmbeddingRequest {
  const { data, ignored } = parseEmbedding(body);
  const { model, input, encoding_format: encoding, dimensions, service_tier: tier } = data;
  const inputs: (string | number[])[] = typeof input === 'string' || isTokens(input) ? [input] : input;
  const task = checkFinal(ModelTask, { kind: 'embedding', inputs }, () => 'input');
  return { model, ignored, tier: tierOf(tier), task, base64: encoding === 'base64', dimensions: dimensions ?? undefined };
}

const Document = z.union([Text, z.strictObject({ text: Text })]);
export const RerankBody = z.strictObject({
  model: ModelName,
  query: Text.min(1),
  documents: z.array(Document).min(1).max(2048),
  top_n: optional(z.int().min(1)),
  return_documents: optional(z.boolean()),
  service_tier: ServiceTier,
});
const parseRerank = bodyParser(RerankBody);

export interface RerankRequest {
  readonly model: string;
  /** The fields that have no effect. */
  readonly ignored: readonly string[];
  readonly tier: Tier;
  readonly task: ModelTask;
  readonly documents: readonly string[];
  readonly topN: number;
  readonly returnDocuments: boolean;
}

/** Cohere's and Jina's form, which llama.cpp and vLLM serve too. @throws BadChatRequest that names the first field that is wrong */
export function parseRerankRequest(body: unknown): RerankRequest {
  const { data, ignored } = parseRerank(body);
  const { model, query, top_n: topN, return_documents: returnDocuments, service_tier: tier } = data;
  const documents = data.documents.map((document) => (typeof document === 'string' ? document : document.text));
  const task = checkFinal(ModelTask, { kind: 'rerank', query, documents });
  return { model, ignored, tier: tierOf(tier), task, documents, topN: topN ?? documents.length, returnDocuments: returnDocuments ?? false };
}

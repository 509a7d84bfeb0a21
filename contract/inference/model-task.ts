import { z } from 'zod';

import { Bytes, Sha256 } from '../primitives.ts';
import { AnswerStatement } from '../receipts/answer-receipt.ts';
import {
  ChatMessage,
  FollowsHang,
  GenerationId,
  GenerationRequest,
  PromptPools,
  PromptTenant,
  TokenLogprob,
  ToolUse,
} from './generation.ts';
import { KvCache } from './model-settings.ts';
import { Count, Prompt, Text, Token, tokenList } from './token-fields.ts';

const Input = z.union([Text, Prompt]);

/** The maximum number of tokens that a `tokenize` task returns. They fit into one message. */
export const MAX_TOKENIZED = 500_000;

/** Each of these tasks has one value. */
const TokenizerTask = z.discriminatedUnion('kind', [
  /** `addSpecial` adds the begin and end tokens that the model expects around a text. */
  z.strictObject({ kind: z.literal('tokenize'), text: Text, controlTokens: z.boolean(), addSpecial: z.boolean() }),
  z.strictObject({ kind: z.literal('detokenize'), tokens: tokenList(0, MAX_TOKENIZED) }),
]);
export type TokenizerTask = z.infer<typeof TokenizerTask>;

/** Inputs that exceed the context or these limits, in tokens, are truncated instead of refused. */
export const Truncation = z.strictObject({
  /** Where tokens are removed. Those that the model expects around a text stay. */
  side: z.enum(['start', 'end']),
  /** For all tokens of one input, or of the query together with one document. */
  maxTokens: Count.min(1).optional(),
  maxQueryTokens: Count.min(1).optional(),
  maxDocumentTokens: Count.min(1).optional(),
  /** The model's context when the request began. A replica with another must not truncate. */
  context: Count.optional(),
});
export type Truncation = z.infer<typeof Truncation>;

/** In a piece of a request: the index of its first input in that request, by which errors name an input. */
const FirstIndex = Count.optional();
/** The task has low priority, as in a batch. */
const CanWait = z.literal(true).optional();

/** Work on a model that returns values instead of a completion. The values arrive in input order, followed by the end message. */
export const ModelTask = z.discriminatedUnion('kind', [
  /** One vector for each input, of unit length unless the model file says otherwise. */
  z.strictObject({
    kind: z.literal('embedding'),
    inputs: z.array(Input).min(1).max(2048),
    firstIndex: FirstIndex,
    canWait: CanWait,
    truncation: Truncation.optional(),
  }),
  ...TokenizerTask.options,
  /** The tokens of the prompt that the request would get, even if they exceed the context. */
  z.strictObject({ kind: z.literal('tokenize-prompt'), request: GenerationRequest.omit({ resume: true }) }),
  /** One score for each document, higher is better. */
  z.strictObject({
    kind: z.literal('rerank'),
    /** Replaces the instruction in the model's template. */
    instruction: Text.optional(),
    query: Text,
    documents: z.array(Text).min(1).max(2048),
    firstIndex: FirstIndex,
    canWait: CanWait,
    truncation: Truncation.optional(),
  }),
  /** The likelihood of each token of a prompt, with this many alternatives. The first token has no likelihood, and is reported with 0. */
  z.strictObject({
    kind: z.literal('score-prompt'),
    prompt: Input,
    controlTokens: z.boolean(),
    alternatives: Count.max(20),
    /** Adds one value: the likelihood of the likeliest end token after the prompt. */
    withEnd: z.boolean(),
  }),
  /** Teacher-forced: one prefill over prompt and `tokens`; for each token its log-probability and its gap to the likeliest one. */
  z.strictObject({
    kind: z.literal('score'),
    messages: z.array(ChatMessage).min(1).max(10_000).optional(),
    prompt: Input.optional(),
    toolUse: ToolUse.optional(),
    tokens: z.array(Token).min(1).max(1_000_000),
  }),
  /**
   * Checks that a completion is the model's own, with one prefill over prompt and completion and a replay of the sampler at each position.
   * Each gap says, in logits, how far another machine's arithmetic would have to differ to yield that token. One more gap is for the end,
   * and one for the distance between the signed `likelihoods` and the auditor's.
   */
  z.strictObject({
    kind: z.literal('audit'),
    request: GenerationRequest.omit({ resume: true, priority: true, deterministic: true }),
    tokens: z.array(Token).max(1_000_000),
    outcome: z.enum(['stop', 'length']),
    likelihoods: AnswerStatement.shape.likelihoods,
    /** The position at which the decoded text is split for its two hashes. */
    textFrom: Count,
    /** The KV cache type of the author (the replica that generated the completion), if not `f16`. A replica of another type refuses. */
    kvCache: KvCache.optional(),
    /** The author's `EngineTraits.hasNewAttention`. A replica with that trait refuses a task without it. */
    hasNewAttention: z.literal(true).optional(),
  }),
]);
export type ModelTask = z.infer<typeof ModelTask>;

/** Whether a task needs only the model's vocabulary, and none of its sequences. */
export function isVocabularyTask({ kind }: ModelTask): boolean {
  return kind === 'tokenize' || kind === 'detokenize' || kind === 'tokenize-prompt';
}

/** How many such tasks a replica runs at once, besides the work in its sequences. */
export const VOCABULARY_SLOTS = 4;

export const ComputeMessage = z.strictObject({
  type: z.literal('compute'),
  generation: GenerationId,
  model: z.string().min(1).max(120),
  task: ModelTask,
  tenant: PromptTenant,
  pools: PromptPools,
  followsHang: FollowsHang,
});

/** Results of a task; `from` is the index of the first. A message without results is a keep-alive. */
export const ValuesMessage = z.strictObject({
  type: z.literal('values'),
  generation: GenerationId,
  from: Count,
  /** For an `embedding` task: the vectors, as little-endian float32. */
  vectors: z.array(Bytes).max(2048).optional(),
  /** For a `rerank` task: the score of each document. */
  scores: z.array(z.number()).max(2048).optional(),
  /** For a `tokenize` or `tokenize-prompt` task. */
  tokens: tokenList(0, MAX_TOKENIZED).optional(),
  /** For a `detokenize` task. */
  text: Text.optional(),
  /** For a `score` task: the log-probability of each token. */
  logprobs: z.array(z.number()).max(100_000).optional(),
  /** For a `score` task: the highest logit at each position minus the logit of the token there. */
  gaps: z.array(z.number()).max(100_000).optional(),
  /** For a `score-prompt` task. */
  likelihoods: z.array(TokenLogprob).max(10_000).optional(),
  /** For an `audit` task: the hash of the prompt's tokens, as the auditor tokenizes it. */
  prompt: Sha256.optional(),
  /** For an `audit` task: the hashes of the auditor's decoded text, before `textFrom` and from there on. */
  texts: z.tuple([Sha256, Sha256]).optional(),
});

import { isDeepStrictEqual } from 'node:util';

import { z } from 'zod';

import { ModelTask, type Truncation } from '#contract/inference/model-task.ts';
import { checkFinal } from '#gateway/inference/request/final-check.ts';
import { LEAVE_OUT, type RefusedFields, refusing } from '#gateway/inference/request/refused-fields.ts';
import { ModelName, optional, Text } from '#gateway/inference/request/schema-parts.ts';
import type { Tier } from '#gateway/inference/tier.ts';

import { missingParameter, refuse, unsupportedParameter } from '../../inference/request/bad-request.ts';
import { bodyParser } from './request-body.ts';
import { isTokens, Tokens } from './schema-others.ts';
import { ServiceTier, tierOf } from './service-tier.ts';

/** The requests of `/v1/embeddings`, `/v1/rerank` and `/v1/score`. */

const MAX_INPUTS = 2_048;

/** Maps each API's word for a truncation side to the end of the text that loses tokens. */
const SIDES = { left: 'start', start: 'start', right: 'end', end: 'end' } as const;
const inAnyCase = <const T extends string>(values: readonly T[]) =>
  z.preprocess((value) => (typeof value === 'string' ? value.toLowerCase() : value), z.enum(values));

const TruncationFields = {
  // A boolean in text-embeddings-inference and at Jina, a word at Cohere.
  truncate: optional(
    z.union([z.boolean(), inAnyCase(['none', 'start', 'end', 'left', 'right'])], 'expected true, false, "START", "END" or "NONE"'),
  ),
  // Jina's rerank and Voyage.
  truncation: optional(z.boolean()),
  // vLLM.
  truncate_prompt_tokens: optional(z.int().refine((limit) => limit > 0 || limit === -1, 'expected at least 1, or -1 for the context')),
  truncation_side: optional(inAnyCase(['left', 'right'])),
  // text-embeddings-inference.
  truncation_direction: optional(inAnyCase(['left', 'right'])),
};
type TruncationBody = { readonly [K in keyof typeof TruncationFields]?: z.output<(typeof TruncationFields)[K]> };

/** @param limits the token limits from fields that only this endpoint has */
function truncationOf(body: TruncationBody, limits: Omit<Truncation, 'side'> = {}): { truncation?: Truncation } {
  const { truncate, truncate_prompt_tokens: maxTokens } = body;
  const word = typeof truncate === 'string' && truncate !== 'none' ? truncate : undefined;
  const isAsked = truncate === true || word !== undefined || body.truncation === true || maxTokens != null;
  if (!isAsked && Object.keys(limits).length === 0) return {};
  const side = SIDES[word ?? body.truncation_side ?? body.truncation_direction ?? 'end'];
  return { truncation: { side, ...limits, ...(maxTokens != null && maxTokens > 0 && { maxTokens }) } };
}

const USE_PREFIX = "Begin each text with the prefix that the model expects, such as 'query: '.";

/** The fields of vLLM, llama.cpp and the providers of embeddings that would change a vector or a score. */
const REFUSED: RefusedFields = {
  ...refusing('normalize normalized activation use_activation add_special_tokens', LEAVE_OUT, [true]),
  ...refusing('messages chat_template_kwargs late_chunking', LEAVE_OUT),
  ...refusing('instruction input_type task prompt_name', USE_PREFIX),
  'documents[].image': ['Send each document as one text.'],
  rank_fields: ['Send each document as one text.', [[], ['text']]],
  output_dimension: ["Use 'dimensions'."],
  ...refusing('output_dtype embedding_type', LEAVE_OUT, ['float']),
  padding: [LEAVE_OUT, ['do_not_pad']],
  embd_normalize: [LEAVE_OUT, [2]],
  embed_dtype: [LEAVE_OUT, ['float32']],
  endianness: [LEAVE_OUT, ['native', 'little']],
};
const FOREIGN_TOKENS =
  "it has token ids, which may be those of another model's tokenizer. Send text; in LangChain, set check_embedding_ctx_length=False. " +
  'If they are the ids of this model, add "tokenizer": "model"';

export const EmbeddingBody = z.strictObject({
  model: ModelName,
  // An empty string is accepted only in a list, where it would otherwise fail the other inputs.
  input: z.union([Text.min(1), Tokens, z.array(Text).min(1).max(MAX_INPUTS), z.array(Tokens).min(1).max(MAX_INPUTS)]),
  tokenizer: optional(z.literal('model')),
  input_type: z.unknown().optional().describe('Only if each text begins with this word and a colon.'),
  encoding_format: optional(z.enum(['float', 'base64'])),
  dimensions: optional(z.int().min(1).max(100_000)),
  ...TruncationFields,
  service_tier: ServiceTier,
});
const parseEmbedding = bodyParser(EmbeddingBody, REFUSED);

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
  if (typeof inputs[0] !== 'string' && data.tokenizer == null) refuse('input', FOREIGN_TOKENS);
  // NVIDIA's clients cannot leave the field out. It asks for nothing more once the texts have their prefix.
  const { input_type: type } = data;
  const hasPrefix = (text: unknown): boolean => typeof type === 'string' && typeof text === 'string' && text.startsWith(`${type}:`);
  if (type && !inputs.every(hasPrefix)) throw unsupportedParameter('input_type', USE_PREFIX);
  const task = checkFinal(ModelTask, { kind: 'embedding', inputs, ...truncationOf(data) }, () => 'input');
  return { model, ignored, tier: tierOf(tier), task, base64: encoding === 'base64', dimensions: dimensions ?? undefined };
}

const Documents = z
  .array(z.union([Text, z.strictObject({ text: Text })]))
  .min(1)
  .max(MAX_INPUTS);
/** vLLM's clients send 0 for no limit. */
const Limit = optional(z.int().min(0));
const RerankOptions = {
  instruction: optional(Text),
  top_k: Limit,
  return_text: optional(z.boolean()),
  raw_scores: optional(z.boolean()),
  ...TruncationFields,
  max_tokens_per_query: Limit,
  max_tokens_per_doc: Limit,
};
export const RerankBody = z.strictObject({
  model: optional(ModelName),
  query: Text.min(1),
  documents: optional(Documents),
  texts: optional(Documents),
  top_n: Limit,
  return_documents: optional(z.boolean()),
  ...RerankOptions,
  service_tier: ServiceTier,
});
const parseRerank = bodyParser(RerankBody, REFUSED);

export interface RerankRequest extends Pick<EmbeddingRequest, 'ignored' | 'tier' | 'task'> {
  /** Undefined only with `texts`: text-embeddings-inference serves one model, so its clients name none. */
  readonly model: string | undefined;
  /** The field that has the documents. It selects the form of the response. */
  readonly field: 'documents' | 'texts';
  readonly documents: readonly string[];
  readonly topN: number;
  readonly returnDocuments: boolean;
  /** Scores are logits. */
  readonly rawScores: boolean;
}

/**
 * The form of Cohere, Jina and vLLM with `documents`, or that of text-embeddings-inference with `texts`.
 *
 * @throws BadChatRequest that names the first field that is wrong
 */
export function parseRerankRequest(body: unknown): RerankRequest {
  const { data, ignored } = parseRerank(body);
  const { model, query, instruction, max_tokens_per_query: maxQueryTokens, max_tokens_per_doc: maxDocumentTokens } = data;
  const given = data.documents ?? data.texts;
  if (given == null) throw missingParameter('documents');
  const field = data.documents == null ? 'texts' : 'documents';
  if (field === 'documents' && model == null) throw missingParameter('model');
  if (!isDeepStrictEqual(data.texts ?? given, given)) refuse('texts', "conflicts with 'documents'");
  const documents = given.map((document) => (typeof document === 'string' ? document : document.text));
  const limits = { ...(maxQueryTokens ? { maxQueryTokens } : {}), ...(maxDocumentTokens ? { maxDocumentTokens } : {}) };
  return {
    model: model ?? undefined,
    ignored,
    tier: tierOf(data.service_tier),
    task: checkFinal(ModelTask, { kind: 'rerank', query, documents, ...(instruction && { instruction }), ...truncationOf(data, limits) }),
    field,
    documents,
    topN: (data.top_n ?? data.top_k) || documents.length,
    returnDocuments: data.return_documents ?? data.return_text ?? false,
    rawScores: data.raw_scores ?? false,
  };
}

const Texts = optional(z.union([Text, z.array(Text).min(1).max(MAX_INPUTS)]));
/** vLLM has renamed `text_1` and `text_2`. */
export const ScoreBody = z.strictObject({
  model: optional(ModelName),
  text_1: Texts,
  text_2: Texts,
  queries: Texts,
  documents: Texts,
  instruction: optional(Text),
  ...TruncationFields,
  service_tier: ServiceTier,
});
const parseScore = bodyParser(ScoreBody, REFUSED);

/** One task for each query. @throws BadChatRequest that names the first field that is wrong */
export function parseScoreRequest(body: unknown): Pick<RerankRequest, 'model' | 'ignored' | 'tier'> & { readonly tasks: ModelTask[] } {
  const { data, ignored } = parseScore(body);
  const queries = [data.queries ?? data.text_1 ?? []].flat();
  const texts = [data.documents ?? data.text_2 ?? []].flat();
  if (queries.length === 0 || texts.length === 0) throw missingParameter(queries.length === 0 ? 'text_1' : 'text_2');
  if (queries.length > 1 && queries.length !== texts.length)
    refuse(data.queries ? 'queries' : 'text_1', `expected 1 or ${texts.length} texts`);
  const shared = { kind: 'rerank', ...(data.instruction && { instruction: data.instruction }), ...truncationOf(data) } as const;
  const tasks = queries.map((query, at) =>
    checkFinal(ModelTask, { ...shared, query, documents: queries.length === 1 ? texts : texts.slice(at, at + 1) }),
  );
  return { model: data.model ?? undefined, ignored, tier: tierOf(data.service_tier), tasks };
}

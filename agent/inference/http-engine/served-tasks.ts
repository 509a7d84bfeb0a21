import { z } from 'zod';

import type { TaskValues } from '#agent/inference/host-protocol.ts';
import { unitVector } from '#agent/inference/unit-vector.ts';
import type { ModelTask, Truncation } from '#contract/inference/model-task.ts';

import { AnswerNames, type HttpClient, ServedError, undefinedIfUnsupported } from './http-client.ts';
import { cannotTruncate, embeddingInputs, refuseUncutPairs, type ServerTokenizer } from './served-inputs.ts';
import type { WatchedWork } from './stall-watch.ts';

/** The number of inputs per request. Long lists are split, because a server that is silent for a minute is considered dead. */
const INPUTS_PER_REQUEST = 16;

const Index = z.number().int().nonnegative();
/** For reranking, many servers report only `total_tokens`. That equals the prompt tokens, since nothing is generated. */
const Usage = z.object({ prompt_tokens: Index.nullish(), total_tokens: Index.nullish() }).nullish();
const Embeddings = AnswerNames.extend({ data: z.array(z.object({ index: Index, embedding: z.array(z.number()).min(1) })), usage: Usage });
const OllamaEmbeddings = AnswerNames.extend({
  embeddings: z.array(z.array(z.number()).min(1)),
  prompt_eval_count: Index.nullish(),
}).transform(({ embeddings, prompt_eval_count: tokens, ...names }) => ({
  ...names,
  data: embeddings.map((embedding, index) => ({ index, embedding })),
  usage: { prompt_tokens: tokens },
}));
const Ranks = AnswerNames.extend({ results: z.array(z.object({ index: Index, relevance_score: z.number() })), usage: Usage });

/** A task with numeric results, such as embeddings, on an HTTP engine. */
export interface ServedTask extends WatchedWork {
  readonly task: ModelTask;
  readonly values: (values: TaskValues) => void;
  /** Call this on any activity of the server, to reset the watchdog. */
  readonly onProgress: () => void;
}

/** How to send tasks to a particular server. */
export interface TaskCall {
  /** The server's name for the model. */
  readonly model: string | undefined;
  /** The prefix of its OpenAI-compatible routes. */
  readonly prefix: '' | '/v1';
  /** Embeds through Ollama's own route, because the compatible one always truncates. The client must be for the server's root. */
  readonly isOllama?: boolean;
  /** Maps the server's relevance score to the range 0 to 1. Default: unchanged. */
  readonly scoreOf?: (score: number) => number;
  /** Undefined if the server has no route for it. */
  readonly tokenizer?: ServerTokenizer | undefined;
}

/**
 * Computes embeddings through OpenAI's route and reranking scores through Jina's.
 *
 * @returns the number of input tokens
 * @throws ServedError
 */
export async function computeByHttp(http: HttpClient, call: TaskCall, work: ServedTask): Promise<number> {
  const { task, values, onProgress, onAnswer, signal } = work;
  const { model, prefix, tokenizer, scoreOf = (score) => score } = call;
  const truncation = 'truncation' in task ? task.truncation : undefined;
  // Without a tokenizer, only the usage of a single input shows whether the server has obeyed a limit.
  const size = tokenizer === undefined && truncation?.maxTokens !== undefined ? 1 : INPUTS_PER_REQUEST;
  let promptTokens = 0;
  async function ask<T extends AnswerNames & { usage?: z.infer<typeof Usage> }>(
    path: string,
    body: object,
    count: number,
    schema: z.ZodType<T>,
  ): Promise<T> {
    const post = (more: object): Promise<T> => http.post(`${prefix}${path}`, { model, ...body, ...more }, schema, signal);
    const answer = await truncating(post, truncation).catch(unsupported);
    const used = answer.usage?.prompt_tokens ?? answer.usage?.total_tokens ?? 0;
    if (tokenizer?.truncates !== true && used > count * (truncation?.maxTokens ?? Infinity)) throw cannotTruncate();
    promptTokens += used;
    onProgress();
    onAnswer?.(answer);
    return answer;
  }
  if (task.kind === 'embedding') {
    for (const { from, items } of portions(task.inputs, size)) {
      const inRequest = { from: from + (task.firstIndex ?? 0), items };
      const prepared = tokenizer && (await embeddingInputs(inRequest, truncation, tokenizer).catch(undefinedIfUnsupported));
      const input = prepared ?? items;
      const { data } =
        call.isOllama === true
          ? await ask('/api/embed', { input, truncate: truncation?.side === 'end' }, input.length, OllamaEmbeddings)
          : await ask('/embeddings', { input, encoding_format: 'float' }, input.length, Embeddings);
      values({ from, vectors: inOrder(data, input.length).map(({ embedding }) => unitVector(embedding)) });
    }
  } else if (task.kind === 'rerank') {
    if (task.instruction !== undefined) throw new ServedError('UNSUPPORTED', "the server behind this model takes no 'instruction'");
    for (const { from, items: documents } of portions(task.documents, size)) {
      if (tokenizer && truncation) await refuseUncutPairs(task.query, documents, truncation, tokenizer);
      const { results } = await ask('/rerank', { query: task.query, documents }, documents.length, Ranks);
      values({ from, scores: inOrder(results, documents.length).map(({ relevance_score: score }) => scoreOf(score)) });
    }
  } else throw new ServedError('UNSUPPORTED', `the server behind this model does not offer the task '${task.kind}'`);
  return promptTokens;
}

/**
 * Asks for truncation with vLLM's fields. Some servers refuse them, so unless the client set a token limit, they are sent only after the
 * server has refused an input as too long.
 */
async function truncating<T>(post: (fields: object) => Promise<T>, truncation: Truncation | undefined): Promise<T> {
  if (truncation === undefined) return post({});
  const { side, maxTokens, maxQueryTokens, maxDocumentTokens } = truncation;
  const fields = {
    truncate_prompt_tokens: maxTokens ?? -1,
    truncation_side: side === 'start' ? 'left' : 'right',
    max_tokens_per_query: maxQueryTokens,
    max_tokens_per_doc: maxDocumentTokens,
  };
  if ((maxTokens ?? maxQueryTokens ?? maxDocumentTokens) !== undefined) return post(fields);
  return post({}).catch((error: unknown) => {
    if (error instanceof ServedError && error.code === 'CONTEXT_LENGTH') return post(fields);
    throw error;
  });
}

/** Splits the inputs into requests. Texts and token lists are kept apart, because some servers do not accept both in one request. */
function portions<T>(all: readonly T[], size: number): { from: number; items: T[] }[] {
  const found: { from: number; items: T[] }[] = [];
  for (const [from, item] of all.entries()) {
    const last = found.at(-1);
    if (last !== undefined && last.items.length < size && typeof last.items[0] === typeof item) last.items.push(item);
    else found.push({ from, items: [item] });
  }
  return found;
}

/** Sorts the results by index. @throws ServedError unless there is exactly one for each input */
function inOrder<T extends { readonly index: number }>(answers: readonly T[], count: number): T[] {
  const sorted = answers.toSorted((a, b) => a.index - b.index);
  if (sorted.length === count && sorted.every(({ index }, i) => index === i)) return sorted;
  throw new ServedError('UPSTREAM', `the server answered ${answers.length} of ${count} inputs`);
}

/** Rethrows the error of a request, with an explanation if the server lacks its route. */
export function unsupported(error: unknown): never {
  if (!(error instanceof ServedError) || error.code !== 'UNSUPPORTED') throw error;
  throw new ServedError('UNSUPPORTED', `the server does not support this task for the model: ${error.message}`, { cause: error });
}

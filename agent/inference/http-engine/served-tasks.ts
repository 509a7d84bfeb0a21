import { z } from 'zod';

import type { TaskValues } from '#agent/inference/host-protocol.ts';
import { unitVector } from '#agent/inference/unit-vector.ts';
import type { ModelTask } from '#contract/inference/generation.ts';

import { type HttpClient, ServedError } from './http-client.ts';

/** Inputs of one call: a long list is answered bit by bit, and a server that says nothing for a minute is thought dead. */
const AT_ONCE = 16;

/** Answers of a server without this path, or whose model was not made for it. */
const NOT_MADE_FOR_IT: ReadonlySet<number | undefined> = new Set([404, 405, 501]);

const Index = z.number().int().nonnegative();
/** Of documents many servers tell all tokens only, and none are written. */
const Usage = z.object({ prompt_tokens: Index.nullish(), total_tokens: Index.nullish() }).nullish();
const Embeddings = z.object({ data: z.array(z.object({ index: Index, embedding: z.array(z.number()).min(1) })), usage: Usage });
const Ranks = z.object({ results: z.array(z.object({ index: Index, relevance_score: z.number() })), usage: Usage });

/** Work of a served engine whose result is numbers. */
export interface ServedTask {
  readonly task: ModelTask;
  readonly values: (values: TaskValues) => void;
  /** The server gave a sign of life. */
  readonly heard: () => void;
  readonly signal: AbortSignal;
}

/** How a server is asked for numbers. */
export interface TaskCall {
  /** As the server calls it. */
  readonly model: string;
  /** Of its OpenAI-compatible paths. */
  readonly prefix: '' | '/v1';
  /** What its score of a document is between 0 and 1, if it is not. */
  readonly scoreOf?: (score: number) => number;
}

/**
 * Vectors and scores by the paths that OpenAI's and Jina's interfaces gave them. Other tasks need more than such servers say.
 *
 * @returns tokens that the server read
 * @throws ServedError
 */
export async function computeByHttp(http: HttpClient, call: TaskCall, { task, values, heard, signal }: ServedTask): Promise<number> {
  const { model, prefix, scoreOf = (score) => score } = call;
  let promptTokens = 0;
  async function ask<T extends { usage?: z.infer<typeof Usage> }>(path: string, body: object, schema: z.ZodType<T>): Promise<T> {
    const answer = await http.post(`${prefix}${path}`, { model, ...body }, schema, signal).catch(unsupported);
    promptTokens += answer.usage?.prompt_tokens ?? answer.usage?.total_tokens ?? 0;
    heard();
    return answer;
  }
  if (task.kind === 'embedding') {
    for (const { from, items: input } of portions(task.inputs)) {
      const { data } = await ask('/embeddings', { input, encoding_format: 'float' }, Embeddings);
      values({ from, vectors: inOrder(data, input.length).map(({ embedding }) => unitVector(embedding)) });
    }
  } else if (task.kind === 'rerank') {
    for (const { from, items: documents } of portions(task.documents)) {
      const { results } = await ask('/rerank', { query: task.query, documents }, Ranks);
      values({ from, scores: inOrder(results, documents.length).map(({ relevance_score: score }) => scoreOf(score)) });
    }
  } else throw new ServedError('UNSUPPORTED', `the server behind this model does not offer the task '${task.kind}'`);
  return promptTokens;
}

/** Texts and lists of tokens are not mixed: not every server reads both in one call. */
function portions<T>(all: readonly T[]): { from: number; items: T[] }[] {
  const found: { from: number; items: T[] }[] = [];
  for (const [from, item] of all.entries()) {
    const last = found.at(-1);
    if (last !== undefined && last.items.length < AT_ONCE && typeof last.items[0] === typeof item) last.items.push(item);
    else found.push({ from, items: [item] });
  }
  return found;
}

/** @throws ServedError unless there is one for each input */
function inOrder<T extends { readonly index: number }>(answers: readonly T[], count: number): T[] {
  const sorted = answers.toSorted((a, b) => a.index - b.index);
  if (sorted.length === count && sorted.every(({ index }, i) => index === i)) return sorted;
  throw new ServedError('UPSTREAM', `the server answered ${answers.length} of ${count} inputs`);
}

function unsupported(error: unknown): never {
  if (!(error instanceof ServedError) || !NOT_MADE_FOR_IT.has(error.status)) throw error;
  throw new ServedError('UNSUPPORTED', `the server does not compute this with the model: ${error.message}`, { cause: error });
}

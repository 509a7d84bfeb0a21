import { relevanceOf } from '#contract/inference/relevance.ts';

import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import { refuseControlTokens, type ServerTokenizer } from '../http-engine/served-inputs.ts';
import { computeByHttp, type ServedTask } from '../http-engine/served-tasks.ts';

/**
 * Embeds or reranks. Other pieces of the request may run on built-in engines, so it leaves to those what it would compute otherwise.
 *
 * @returns the number of input tokens
 * @throws ServedError
 */
export async function encodeByLlama(http: HttpClient, architecture: string, tokenizer: ServerTokenizer, work: ServedTask): Promise<number> {
  const { task } = work;
  if (task.kind === 'rerank') await refuseControlTokens([task.query, ...task.documents], tokenizer);
  const scoreOf = (output: number): number => relevanceOf(output, architecture);
  return computeByHttp(http, { model: 'only', prefix: '/v1', scoreOf, tokenizer }, work).catch((error: unknown) => {
    const isUncut = task.kind === 'rerank' && task.truncation && error instanceof ServedError && error.code === 'CONTEXT_LENGTH';
    throw isUncut ? new ServedError('UNSUPPORTED', 'only the built-in engine truncates the documents of a reranking') : error;
  });
}

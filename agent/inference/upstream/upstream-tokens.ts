import { z } from 'zod';

import { MAX_TOKENIZED } from '#contract/inference/model-task.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import { Text, Token } from '#contract/inference/token-fields.ts';

import { ServedError } from '../http-engine/http-client.ts';
import type { Completion } from '../http-engine/served-engine.ts';
import { type ServedTask, unsupported } from '../http-engine/served-tasks.ts';
import type { UpstreamModel } from './upstream-chat.ts';
import { conversationOf, isLikeVllm, withDocumentsAsText } from './upstream-request.ts';

const Tokens = z.object({ tokens: z.array(Token).max(MAX_TOKENIZED) });
/** The field is vLLM's, SGLang's or llama-server's. */
const Rendered = z.union([
  z.object({ prompt: Text }).transform(({ prompt }) => prompt),
  z.object({ text: Text }).transform(({ text }) => text),
  z.object({ content: Text }).transform(({ content }) => content),
]);

/** Runs a task with the tokenizer of vLLM, SGLang or llama-server. `http` is for the server's root. @throws ServedError */
export async function tokenizeByUpstream(
  { http, model, kind = 'other' }: UpstreamModel,
  { task, values, signal }: ServedTask,
): Promise<number> {
  const isLlamaServer = kind === 'llama-server';
  const post = <T>(path: string, body: object, schema: z.ZodType<T>): Promise<T> =>
    http.post(path, { model, ...body }, schema, signal).catch(unsupported);

  async function textFields(): Promise<object> {
    if (task.kind === 'tokenize' && isLlamaServer)
      return { content: task.text, add_special: task.addSpecial, parse_special: task.controlTokens };
    if (task.kind === 'tokenize' && task.controlTokens) return { prompt: task.text, add_special_tokens: task.addSpecial };
    if (task.kind !== 'tokenize-prompt' || task.request.messages === undefined)
      throw new ServedError('UNSUPPORTED', 'the server behind this model cannot tokenize with these options');
    const conversation = conversationOf(withDocumentsAsText(task.request), kind);
    return isLlamaServer ? { content: await post('/apply-template', conversation, Rendered), add_special: true } : conversation;
  }

  if (task.kind === 'detokenize')
    values({ from: 0, text: await post('/detokenize', { tokens: task.tokens, skip_special_tokens: false }, Rendered) });
  else values({ from: 0, ...(await post('/tokenize', await textFields(), Tokens)) });
  return 0;
}

/**
 * Limits a text completion that asks for no limit to the rest of the context. vLLM and SGLang refuse a larger limit, and take a missing one
 * as 16 tokens. `http` is for the server's root. @throws ServedError
 */
export async function withinContext(
  { http, model, kind = 'other' }: UpstreamModel,
  contextSize: number | undefined,
  completion: Completion,
): Promise<Completion> {
  const { request, signal } = completion;
  const { prompt, sampling } = request;
  const isUnlimited = prompt !== undefined && sampling.maxTokens === NO_TOKEN_LIMIT && request.hasServerLimit !== true;
  if (!isUnlimited || contextSize === undefined || !isLikeVllm(kind)) return completion;
  const { tokens } = typeof prompt === 'string' ? await http.post('/tokenize', { model, prompt }, Tokens, signal) : { tokens: prompt };
  // SGLang refuses a request that fills the context exactly.
  const maxTokens = Math.max(1, contextSize - tokens.length - 1);
  return { ...completion, request: { ...request, sampling: { ...sampling, maxTokens } } };
}

import { z } from 'zod';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import { MAX_TOKENIZED } from '#contract/inference/model-task.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import { Text, Token } from '#contract/inference/token-fields.ts';

import { ServedError } from '../http-engine/http-client.ts';
import type { Completion } from '../http-engine/served-engine.ts';
import { type ServedTask, unsupported } from '../http-engine/served-tasks.ts';
import type { ReadTokens } from '../llama-server/llama-tokens.ts';
import type { UpstreamModel } from './upstream-chat.ts';
import { isLikeVllm } from './server-kinds.ts';
import { conversationOf, withDocumentsAsText } from './upstream-request.ts';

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

/** For vLLM, SGLang or llama-server. The first two always parse the names of control tokens. `http` is for the server's root. */
export function tokenReader({ http, model, kind }: UpstreamModel, signal: AbortSignal): ReadTokens {
  return async (text, special, begin) => {
    const fields =
      kind === 'llama-server' ? { content: text, parse_special: special, add_special: begin } : { prompt: text, add_special_tokens: begin };
    return (await http.post('/tokenize', { model, ...fields }, Tokens, signal)).tokens;
  };
}

/** The tokens of a request's prompt, without those of its images. `http` is for the server's root. @throws ServedError */
export async function promptLength(server: UpstreamModel, request: GenerationRequest, signal: AbortSignal): Promise<number> {
  const { prompt } = request;
  if (prompt !== undefined) return (typeof prompt === 'string' ? await tokenReader(server, signal)(prompt, true, true) : prompt).length;
  let length = 0;
  const values: ServedTask['values'] = ({ tokens = [] }) => void (length = tokens.length);
  await tokenizeByUpstream(server, { task: { kind: 'tokenize-prompt', request }, values, signal, onProgress() {} });
  return length;
}

/**
 * Limits a text completion that asks for no limit to the rest of the context. vLLM and SGLang refuse a larger limit, and take a missing one
 * as 16 tokens. `http` is for the server's root. @throws ServedError
 */
export async function withinContext(server: UpstreamModel, contextSize: number | undefined, completion: Completion): Promise<Completion> {
  const { request, signal } = completion;
  const { prompt, sampling } = request;
  const isUnlimited = prompt !== undefined && sampling.maxTokens === NO_TOKEN_LIMIT;
  if (!isUnlimited || contextSize === undefined || !isLikeVllm(server.kind ?? 'other')) return completion;
  // SGLang refuses a request that fills the context exactly.
  const maxTokens = Math.max(1, contextSize - (await promptLength(server, request, signal)) - 1);
  return { ...completion, request: { ...request, sampling: { ...sampling, maxTokens } } };
}

import { z } from 'zod';

import { CLIENT_JSON, withExactNumbers } from '#contract/inference/exact-json.ts';
import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';

import { type HttpClient, parse, ServedError } from '../http-engine/http-client.ts';
import type { Completion, CompletionEnd } from '../http-engine/served-engine.ts';
import { relayCompletion, type UpstreamModel } from './upstream-chat.ts';
import type { Chunk, ChunkStream } from './upstream-chunks.ts';
import { controlledChunks } from './upstream-reasoning.ts';
import {
  answerSchemaOf,
  callableTools,
  refuseUnsupported,
  samplingOf,
  type UpstreamCall,
  withDocumentsAsText,
  withImagesInUserMessages,
} from './upstream-request.ts';

/**
 * Completions through Ollama's own API. Its OpenAI-compatible paths cut the start off a long chat without an error, apply the chat template to
 * a plain prompt, and ignore most sampling fields.
 */

const Count = z.number().int().nonnegative();
const Line = z.object({
  error: z.string().optional(),
  response: z.string().optional(),
  message: z
    .object({
      content: z.string().optional(),
      thinking: z.string().optional(),
      tool_calls: z.array(z.object({ function: z.object({ name: z.string(), arguments: z.unknown() }) })).nullish(),
    })
    .optional(),
  done: z.boolean().default(false),
  done_reason: z.string().default('stop'),
  prompt_eval_count: Count.default(0),
  eval_count: Count.default(0),
});

export interface OllamaModel extends Omit<UpstreamModel, 'kind'> {
  /** Ollama refuses a reasoning effort for other models. */
  readonly canReason: boolean;
}

function argumentsOf(json: string): unknown {
  try {
    return withExactNumbers(JSON.parse(json === '' ? '{}' : json), json);
  } catch (cause) {
    throw new ServedError('PROMPT', 'the arguments of an earlier tool call are not JSON', { cause });
  }
}

function messagesOf(messages: readonly ChatMessage[]): object[] {
  const toolNames = new Map<string | undefined, string>();
  return withImagesInUserMessages(messages).map(({ role, content, thoughts, images, toolCalls, toolCallId }) => {
    for (const { id, name } of toolCalls ?? []) toolNames.set(id, name);
    return {
      role,
      content,
      thinking: thoughts,
      images: images?.map(({ data }) => data),
      tool_calls: toolCalls?.map(({ id, name, arguments: json }) => ({ id, function: { name, arguments: argumentsOf(json) } })),
      tool_call_id: toolCallId,
      tool_name: toolNames.get(toolCallId),
    };
  });
}

function callOf({ model, canReason }: OllamaModel, request: GenerationRequest): UpstreamCall {
  const { messages = [], prompt, suffix, sampling, toolUse, thinking = 'auto' } = request;
  const limit = sampling.maxTokens === NO_TOKEN_LIMIT ? undefined : sampling.maxTokens;
  const common = { model, stream: true, truncate: false, shift: false, options: { ...samplingOf(request, 'ollama'), num_predict: limit } };
  // The model's template places a suffix.
  if (prompt !== undefined) return { path: '/api/generate', body: { ...common, prompt, suffix, raw: suffix === undefined } };
  const think = thinking === 'on' || (thinking !== 'none' && thinking);
  return {
    path: '/api/chat',
    body: {
      ...common,
      messages: messagesOf(messages),
      tools: toolUse && callableTools(toolUse),
      format: answerSchemaOf(request),
      think: canReason && thinking !== 'auto' ? think : undefined,
    },
  };
}

function chunkOf({ message = {}, response, done, ...end }: z.infer<typeof Line>): Chunk {
  const calls = message.tool_calls?.map(({ function: { name, arguments: given } }) => ({
    function: { name, arguments: JSON.stringify(given ?? {}) },
  }));
  const delta = { content: message.content ?? response, reasoning: message.thinking, tool_calls: calls };
  if (!done) return { choices: [{ delta }] };
  const usage = { prompt_tokens: end.prompt_eval_count, completion_tokens: end.eval_count };
  return { choices: [{ delta, finish_reason: end.done_reason }], usage };
}

function ollamaChunks(http: HttpClient, { path, body }: UpstreamCall): ChunkStream {
  return async function* chunks(signal, onProgress) {
    for await (const text of http.lines(path, body, signal)) {
      onProgress();
      const line = withExactNumbers(parse(Line, text), text, CLIENT_JSON) as z.infer<typeof Line>;
      if (line.error !== undefined) throw new ServedError('UPSTREAM', line.error.slice(0, 500));
      yield chunkOf(line);
    }
  };
}

/** @param ollama its `http` is for the server's root, not for `/v1` */
export async function completeByOllama(ollama: OllamaModel, completion: Completion): Promise<CompletionEnd> {
  const asked = withDocumentsAsText(completion.request);
  refuseUnsupported(asked, 'ollama');
  const send = (request: GenerationRequest): ChunkStream => ollamaChunks(ollama.http, callOf(ollama, request));
  return relayCompletion(ollama.host, (request) => controlledChunks(request, send), { ...completion, request: asked });
}

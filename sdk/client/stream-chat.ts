import { createParser } from 'eventsource-parser';
import { z } from 'zod';

import { GridError } from '#runtime/errors.ts';
import { FALLBACK_HEADER } from '#contract/inference/model-settings.ts';

import { bytesOf, type GridClient } from './grid-client.ts';

export interface TextMessage {
  readonly role: 'system' | 'user' | 'assistant';
  readonly content: string;
}

/** The body of a request to `/v1/chat/completions`. Further fields, such as `temperature`, are sent as they are. */
export interface ChatRequest {
  readonly model: string;
  readonly messages: readonly TextMessage[];
  readonly [field: string]: unknown;
}

export interface ChatListener {
  onReasoning(text: string): void;
  onContent(text: string): void;
}

export interface ChatReply {
  /** The completion's id, which also finds its receipt. */
  readonly id: string;
  readonly model: string;
  readonly content: string;
  readonly reasoning: string;
  /** `length` if the reply reached the token limit or the end of the context, else `stop`. */
  readonly finishReason: string;
  readonly usage: { readonly promptTokens: number; readonly completionTokens: number; readonly cachedTokens: number };
}

const Delta = z.object({ content: z.string().nullish(), reasoning_content: z.string().nullish() });
const Usage = z.object({
  prompt_tokens: z.number(),
  completion_tokens: z.number(),
  prompt_tokens_details: z.object({ cached_tokens: z.number() }),
});
const Chunk = z.object({
  id: z.string(),
  choices: z.array(z.object({ delta: Delta, finish_reason: z.string().nullish() })),
  usage: Usage.nullish(),
});
const ErrorEvent = z.object({ error: z.object({ message: z.string(), type: z.string() }) });

function notAGrid(cause: unknown): GridError {
  return new GridError('UNREACHABLE', 'the server at this URL is not a grid', { path: '--url', fix: 'check the address', cause });
}

/** @throws GridError for an error event, or for an event of no known form */
function chunkOf(data: string): z.infer<typeof Chunk> {
  let event: unknown;
  try {
    event = JSON.parse(data);
  } catch (cause) {
    throw notAGrid(cause);
  }
  const chunk = Chunk.safeParse(event);
  if (chunk.success) return chunk.data;
  const error = ErrorEvent.safeParse(event).data?.error;
  if (error === undefined) throw notAGrid(chunk.error);
  throw new GridError(error.type === 'invalid_request_error' ? 'BAD_REQUEST' : 'MODEL_FAILED', error.message);
}

async function* eventsOf(response: Response): AsyncGenerator<string> {
  const events: string[] = [];
  const parser = createParser({ onEvent: ({ data }) => void events.push(data) });
  const decoder = new TextDecoder();
  for await (const bytes of bytesOf(response)) {
    parser.feed(decoder.decode(bytes, { stream: true }));
    yield* events.splice(0);
  }
}

/**
 * Streams one chat completion to the listener, and resolves with the whole reply. Aborting `signal` stops the generation on the grid.
 *
 * @throws the signal's reason; GridError if the grid refuses the request, the model fails, or the stream ends early
 */
export async function streamChat(
  client: Pick<GridClient, 'openCompletion'>,
  request: ChatRequest,
  listener: ChatListener,
  signal: AbortSignal,
): Promise<ChatReply> {
  const usage = { promptTokens: 0, completionTokens: 0, cachedTokens: 0 };
  const reply = { id: '', model: request.model, content: '', reasoning: '', finishReason: 'stop', usage };
  try {
    const body = { ...request, stream: true, stream_options: { include_usage: true } };
    const response = await client.openCompletion('chat/completions', body, signal);
    reply.model = response.headers.get(FALLBACK_HEADER) ?? reply.model;
    for await (const data of eventsOf(response)) {
      if (data === '[DONE]') return reply;
      const { id, choices, usage: used } = chunkOf(data);
      const reasoning = choices[0]?.delta.reasoning_content ?? '';
      const content = choices[0]?.delta.content ?? '';
      if (reasoning !== '') listener.onReasoning(reasoning);
      if (content !== '') listener.onContent(content);
      reply.id = id;
      reply.reasoning += reasoning;
      reply.content += content;
      reply.finishReason = choices[0]?.finish_reason ?? reply.finishReason;
      if (used == null) continue;
      usage.promptTokens = used.prompt_tokens;
      usage.completionTokens = used.completion_tokens;
      usage.cachedTokens = used.prompt_tokens_details.cached_tokens;
    }
    throw new GridError('UNREACHABLE', 'the connection ended before the reply was complete', { fix: 'send the message again' });
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  }
}

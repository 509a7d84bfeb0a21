import { z } from 'zod';

import { parseJson } from '#contract/json-value.ts';

import { AnswerNames, codeOf, type HttpClient, parse, ServedError } from '../http-engine/http-client.ts';
import { Logprobs } from './upstream-logprobs.ts';
import type { UpstreamCall } from './upstream-request.ts';

/** The events of a streamed completion in OpenAI's format, with the variations of the servers that imitate it. */

const Count = z.number().int().nonnegative();
const CallDelta = z.object({
  index: z.number().int().min(0).max(127).nullish(),
  id: z.string().nullish(),
  function: z.object({ name: z.string().nullish(), arguments: z.string().nullish() }).nullish(),
});
export type CallDelta = z.infer<typeof CallDelta>;

const Choice = z.object({
  text: z.string().nullish(),
  delta: z
    .object({
      // Servers use either name.
      reasoning_content: z.string().nullish(),
      reasoning: z.string().nullish(),
      content: z.string().nullish(),
      /** OpenAI's models decline a request here instead of in `content`. */
      refusal: z.string().nullish(),
      tool_calls: z.array(CallDelta).nullish(),
    })
    .nullish(),
  finish_reason: z.string().nullish(),
  logprobs: Logprobs.nullish(),
  /** The stop string or token that ended the completion, in vLLM and in SGLang. */
  stop_reason: z.unknown().optional(),
  matched_stop: z.unknown().optional(),
});
export type Choice = z.infer<typeof Choice>;

const Chunk = AnswerNames.extend({
  choices: z.array(Choice).max(1).default([]),
  usage: z
    .object({
      prompt_tokens: Count,
      completion_tokens: Count.nullish(),
      prompt_tokens_details: z.object({ cached_tokens: Count.nullish() }).nullish(),
    })
    .nullish(),
  /** llama-server's counts so far. Older versions omit the prompt's cached tokens. */
  timings: z.object({ cache_n: Count.optional(), prompt_n: Count, predicted_n: Count }).optional().catch(undefined),
  /** llama-server has read another batch of the prompt. */
  prompt_progress: z.unknown().optional(),
  error: z.unknown().optional(),
});
export type Chunk = z.infer<typeof Chunk>;

/** Starts a completion and yields its events. `onProgress` is called whenever the server sends anything. */
export type ChunkStream = (signal: AbortSignal, onProgress: () => void) => AsyncIterable<Chunk>;

/** An error in a stream that has a text and no status. `transformers serve` reports every exception in this way. */
export class UnclassifiedError extends ServedError {}

/** `transformers serve` does not escape the text, so the event need not be JSON. */
const TEXT_ERROR = /^\{"error": ?"([^]+?)(?:"\})?$/;

/** Some servers begin the stream before they check the request. They put the status into `code`. */
function streamError(error: unknown): ServedError {
  const reason = JSON.stringify(error).slice(0, 500);
  if (typeof error === 'string') return new UnclassifiedError(codeOf(500, reason), reason);
  return new ServedError(codeOf(z.object({ code: z.number() }).safeParse(error).data?.code ?? 500, reason), reason);
}

export function openAiChunks(http: HttpClient, { path, body }: UpstreamCall): ChunkStream {
  return async function* chunks(signal, onProgress) {
    for await (const data of http.events(path, body, signal, onProgress)) {
      onProgress();
      if (data === '[DONE]') return;
      const [, text] = TEXT_ERROR.exec(data) ?? [];
      const chunk = text !== undefined && parseJson(data) === undefined ? { choices: [], error: text } : parse(Chunk, data);
      if (chunk.error != null) throw streamError(chunk.error);
      yield chunk;
    }
  };
}

import { z } from 'zod';

import { parseJson } from '#contract/json-value.ts';
import { FALLBACK_HEADER } from '#contract/inference/model-settings.ts';

import type { GridHttp } from '../../live/grid-http.ts';
import { asProblem, GridProblem, unsupportedFormat } from '../../live/problem.ts';
import { eventsOf } from '../../live/server-events.ts';
import type { ApiRequest, Reply } from './conversation.ts';

/** An event of a chat completion or a text completion. */
const Chunk = z.object({
  choices: z.array(
    z.object({
      delta: z.object({ content: z.string().nullish(), reasoning_content: z.string().nullish() }).optional(),
      text: z.string().optional(),
      finish_reason: z.string().nullish(),
    }),
  ),
  usage: z.object({ completion_tokens: z.number() }).nullish(),
});

/** Output that arrives within a shorter time was batched on the way, and gives no speed. */
const MIN_SPAN_MS = 50;
const INTERRUPTED = { code: 'INTERRUPTED', message: 'The connection ended before the reply was complete.', fix: 'Send the message again.' };

export interface StreamOptions {
  readonly http: Pick<GridHttp, 'openCompletion'>;
  readonly now: () => number;
  readonly signal: AbortSignal;
  /** Called with the reply so far. Its `end` is `stopped` until the stream is complete. */
  readonly onChange: (reply: Reply) => void;
}

export function emptyReply(model: string): Reply {
  const unknown = { device: null, completion: null, tokens: null, firstTokenMs: null, tokensPerSecond: null, receipt: null };
  return { model, content: '', reasoning: '', end: 'stopped', ...unknown };
}

/**
 * Streams a completion through the OpenAI API.
 *
 * @throws GridProblem, or the signal's reason
 */
export async function streamCompletion({ path, body }: ApiRequest, { http, now, signal, onChange }: StreamOptions): Promise<Reply> {
  const sentAt = now();
  const response = await http.openCompletion(path, { ...body, stream: true, stream_options: { include_usage: true } }, signal);
  const device = response.headers.get('x-corpgrid-device');
  const completion = response.headers.get('x-corpgrid-receipt');
  let reply: Reply = { ...emptyReply(response.headers.get(FALLBACK_HEADER) ?? String(body['model'])), device, completion };
  let lastMs = 0;
  let isCut = false;
  for await (const { data } of eventsOf(response, signal)) {
    if (data === '[DONE]') {
      const { tokens, firstTokenMs } = reply;
      const spanMs = lastMs - (firstTokenMs ?? lastMs);
      const tokensPerSecond = tokens === null || tokens < 2 || spanMs < MIN_SPAN_MS ? null : (1_000 * (tokens - 1)) / spanMs;
      return { ...reply, tokensPerSecond, end: isCut ? 'length' : 'complete' };
    }
    const { choices, usage } = chunkOf(data);
    const [choice] = choices;
    const content = choice?.delta?.content ?? choice?.text ?? '';
    const reasoning = choice?.delta?.reasoning_content ?? '';
    isCut ||= choice?.finish_reason === 'length';
    if (usage) reply = { ...reply, tokens: usage.completion_tokens };
    if (content + reasoning === '') continue;
    lastMs = now() - sentAt;
    reply = {
      ...reply,
      content: reply.content + content,
      reasoning: reply.reasoning + reasoning,
      firstTokenMs: reply.firstTokenMs ?? lastMs,
    };
    onChange(reply);
  }
  throw new GridProblem(INTERRUPTED);
}

function chunkOf(data: string): z.infer<typeof Chunk> {
  const event = parseJson(data);
  const chunk = Chunk.safeParse(event);
  if (chunk.success) return chunk.data;
  throw new GridProblem(asProblem(event, unsupportedFormat('The reply arrived')));
}

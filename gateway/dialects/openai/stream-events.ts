import { z } from 'zod';

import type { EventRenderer, ResumedChoice } from '#gateway/inference/dialect.ts';

import { type ChatHead, type ChoiceReading, ChoiceStream, SSE_DONE, sseEvent, usageEvent, usageOf } from './chunks.ts';
import { TextStream, textUsageEvent } from './completion-objects.ts';
import { openAiError, type OpenAiErrorReply } from './errors.ts';
import { ResponseWriter } from './responses/response-objects.ts';

/**
 * The event renderers of the three OpenAI endpoints, and the state from which they are created. Agents hold that state for resumable
 * streams, and hand it to the coordinator that resumes them.
 */

/** The choice's index, the number of all choices, and the number of choices per prompt. */
const Choice = z.strictObject({ index: z.number().int().nonnegative(), of: z.number().int().positive(), n: z.number().int().positive() });
export const ONLY_CHOICE: z.infer<typeof Choice> = { index: 0, of: 1, n: 1 };

const Common = {
  choice: Choice,
  created: z.number().int(),
  keepMs: z.number().int().positive(),
  tier: z.enum(['default', 'flex', 'priority']),
};

const StreamState = z.union([
  z.strictObject({
    ...Common,
    kind: z.literal('chat'),
    id: z.string().regex(/^chatcmpl-[\w-]{1,80}$/),
    fingerprint: z.string().optional(),
    withUsage: z.boolean(),
    calls: z.boolean(),
    customTools: z.array(z.string()).optional(),
    logprobs: z.boolean(),
    thoughts: z.boolean(),
  }),
  z.strictObject({
    ...Common,
    kind: z.literal('text'),
    id: z.string().regex(/^cmpl-[\w-]{1,80}$/),
    withUsage: z.boolean(),
    logprobs: z.boolean(),
    echo: z.string(),
  }),
  z.strictObject({
    ...Common,
    kind: z.literal('response'),
    id: z.string().regex(/^resp_\w{1,80}$/),
    calls: z.boolean(),
    customTools: z.array(z.string()).optional(),
    thoughts: z.boolean(),
    echo: z.record(z.string(), z.unknown()),
    namespaces: z.record(z.string(), z.string()),
    encodesThoughts: z.boolean(),
    summarises: z.boolean(),
  }),
]);
export type StreamState = z.infer<typeof StreamState>;

type Without<T, Key extends PropertyKey> = T extends unknown ? Omit<T, Key> : never;
/** What determines the events of one choice. */
export type ChoiceFormat = Without<StreamState, 'keepMs'>;
type FormatError = (error: unknown) => OpenAiErrorReply;

export function streamStateOf(format: ChoiceFormat, keepMs: number): string {
  return JSON.stringify({ ...format, keepMs });
}

/** The `StreamResumer` of the OpenAI endpoints. */
export function resumeOpenAiStream(text: string, model: string): ResumedChoice | null {
  const state = StreamState.safeParse(JSON.parse(text)).data;
  if (state === undefined) return null;
  const { id, tier, keepMs, choice } = state;
  return { id, tier, keepMs, choice, events: eventsOf(state, model, (error) => openAiError(error, id)) };
}

export function eventsOf(format: ChoiceFormat, model: string, formatError: FormatError): EventRenderer {
  if (format.kind === 'response') return responseEvents(responseWriterOf(format, model), formatError);
  const {
    id,
    created,
    tier,
    withUsage,
    choice: { index },
  } = format;
  const head: ChatHead = { id, created, model, tier, fingerprint: format.kind === 'chat' ? format.fingerprint : undefined };
  const choice =
    format.kind === 'chat'
      ? new ChoiceStream(head, index, { reading: readingOf(id, format)(index), withUsage })
      : new TextStream(head, index, { logprobs: format.logprobs, echo: format.echo, withUsage });
  const usageOfAll = format.kind === 'chat' ? usageEvent : textUsageEvent;
  return {
    begin: () => choice.begin(),
    text: (text, logprobs) => choice.text(text, logprobs),
    finished: (reason) => choice.finished(reason),
    end: (usage) => (withUsage ? usageOfAll(head, usageOf(usage)) : '') + SSE_DONE,
    // Clients recognize an event with an `error` object, and do not treat a stream without [DONE] as a success.
    failed: (error) => sseEvent(formatError(error).body),
  };
}

export function responseWriterOf(format: Extract<ChoiceFormat, { kind: 'response' }>, model: string): ResponseWriter {
  const { id, created, tier, echo, namespaces, encodesThoughts, summarises } = format;
  const head = { id, created, model, tier, echo, namespaces, encodesThoughts, summarises };
  return new ResponseWriter(head, { kinds: format, unique: id.slice('resp_'.length) });
}

export function responseEvents(writer: ResponseWriter, formatError: FormatError): EventRenderer {
  return {
    begin: () => writer.begin(),
    keepAlive: () => writer.keepAlive(),
    text: (text) => writer.text(text),
    finished: (reason) => writer.finished(reason),
    end: (usage) => writer.end(usage),
    failed: (error) => writer.failed(formatError(error).body.error),
  };
}

/** Call ids are derived from the response's id, so that a resumed stream repeats them. */
export function readingOf(
  id: string,
  { calls, customTools, logprobs, thoughts }: Omit<ChoiceReading, 'callId'>,
): (index: number) => ChoiceReading {
  const callId = (index: number, n: number): string =>
    `call_${id.slice('chatcmpl-'.length).replaceAll('-', '').slice(0, 20)}_${index}_${n}`;
  return (index) => ({ calls, customTools, logprobs, thoughts, callId: (n) => callId(index, n) });
}

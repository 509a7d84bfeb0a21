import { z } from 'zod';

import type { EventRenderer, ResumedChoice } from '#gateway/inference/dialect.ts';

import { anthropicError } from './errors.ts';
import { MessageFormat, MessageWriter, type StreamEvent } from './message-writer.ts';

const StreamState = MessageFormat.extend({ kind: z.literal('anthropic-message'), keepMs: z.int().positive() });

/** Clients dispatch on the event's name. JSON has no raw line breaks, so the data is one line. */
function serverSentEvents(events: readonly StreamEvent[]): string {
  return events.map((event) => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`).join('');
}

export function eventsOf(format: MessageFormat): EventRenderer {
  const writer = new MessageWriter(format);
  let promptTokens = 0;
  let hasBegun = false;
  /** `message_start` has the length of the prompt, so it waits for the first token. */
  const afterStart = (events: readonly StreamEvent[]): string => {
    const start = hasBegun ? [] : writer.begin(promptTokens);
    hasBegun = true;
    return serverSentEvents([...start, ...events]);
  };
  return {
    begin: () => '',
    prompt: (tokens) => void (promptTokens = tokens),
    keepAlive: () => serverSentEvents([{ type: 'ping' }]),
    text: (text) => afterStart(writer.text(text)),
    finished: (reason) => afterStart(writer.finished(reason)),
    end: (usage) => serverSentEvents(writer.end(usage)),
    failed: (error) => serverSentEvents([{ type: 'error', ...anthropicError(error, format.id.slice('msg_'.length)).body }]),
  };
}

export function streamStateOf(format: MessageFormat, keepMs: number): string {
  return JSON.stringify({ ...format, kind: 'anthropic-message', keepMs } satisfies z.infer<typeof StreamState>);
}

/** The `StreamResumer` of the Messages API. */
export function resumeAnthropicStream(text: string): ResumedChoice | null {
  const state = StreamState.safeParse(JSON.parse(text)).data;
  if (state === undefined) return null;
  return { id: state.id, tier: 'default', keepMs: state.keepMs, choice: { index: 0, of: 1, n: 1 }, events: eventsOf(state) };
}

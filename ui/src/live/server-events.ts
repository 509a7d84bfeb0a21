import { createParser, type EventSourceMessage } from 'eventsource-parser';

/** The server-sent events of a response, until it ends or breaks. Uses a reader, because Safari cannot iterate over a stream. */
export async function* eventsOf(response: Response, signal: AbortSignal): AsyncGenerator<EventSourceMessage> {
  const events: EventSourceMessage[] = [];
  const parser = createParser({ onEvent: (event) => void events.push(event) });
  const reader = response.body?.getReader();
  const decoder = new TextDecoder();
  for (;;) {
    const part = await reader?.read().catch(() => undefined);
    signal.throwIfAborted();
    if (part === undefined || part.done) return;
    parser.feed(decoder.decode(part.value, { stream: true }));
    yield* events.splice(0);
  }
}

import { createParser, type EventSourceMessage } from 'eventsource-parser';

import type { CallOutcomes, PartListener, WatchedState } from '#contract/api/deployments.ts';

import { interruptedResponseError, bytesOf } from '../client/grid-client.ts';
import { errorOfProblem } from '../client/problem.ts';

/** A stream that is silent for this long is aborted. The coordinator sends a keep-alive comment every ten seconds. */
const SILENCE_MS = 25_000;

type Open = (signal: AbortSignal) => Promise<Response>;

/** Makes one request, and yields its server-sent events. @throws GridError for the event `error` */
async function* eventsOf(open: Open, signal: AbortSignal): AsyncGenerator<{ event: string; id: string; data: unknown }> {
  const silent = new AbortController();
  const response = await open(AbortSignal.any([signal, silent.signal]));
  const timer = setTimeout(() => silent.abort(), SILENCE_MS);
  const events: EventSourceMessage[] = [];
  const parser = createParser({ onEvent: (event) => void events.push(event) });
  const decoder = new TextDecoder();
  try {
    for await (const bytes of bytesOf(response)) {
      timer.refresh();
      parser.feed(decoder.decode(bytes, { stream: true }));
      for (const { event = '', id = '', data } of events.splice(0)) {
        if (event === 'error') throw errorOfProblem(JSON.parse(data), new URL(response.url).origin) ?? interruptedResponseError(data);
        yield { event, id, data: JSON.parse(data) };
      }
    }
  } finally {
    clearTimeout(timer);
  }
}

/** Makes one request for a streamed call, and passes on its events. @throws GridError unless the turn has ended */
export async function followCall(open: Open, listener: PartListener, signal: AbortSignal): Promise<CallOutcomes> {
  for await (const { event, id, data } of eventsOf(open, signal)) {
    if (event === 'part') listener.part(data as string, id);
    else if (event === 'restart') listener.restart();
    else if (event === 'reply') return { outcomes: [data as CallOutcomes['outcomes'][number]] };
  }
  throw interruptedResponseError(undefined);
}

/** Makes one request for a watch, and passes on its states. */
export async function followWatch(open: Open, onState: (state: WatchedState) => void, signal: AbortSignal): Promise<never> {
  for await (const { event, id, data } of eventsOf(open, signal)) if (event === 'state') onState({ version: id, encoded: data as string });
  throw interruptedResponseError(undefined);
}

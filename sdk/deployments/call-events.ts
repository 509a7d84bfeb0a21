import { createParser } from 'eventsource-parser';

import type { CallOutcomes, PartListener } from '#contract/api/deployments.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';

import { interruptedResponseError, bytesOf } from '../client/grid-client.ts';
import { errorOfProblem } from '../client/problem.ts';

/** A stream that is silent for this long is aborted. The coordinator sends a keep-alive comment every ten seconds. */
const SILENCE_MS = 25_000;

async function readEvents(response: Response, listener: PartListener, onBytes: () => void): Promise<CallOutcomes> {
  const events: { event?: string | undefined; id?: string | undefined; data: string }[] = [];
  const parser = createParser({ onEvent: (event) => void events.push(event) });
  const decoder = new TextDecoder();
  for await (const bytes of bytesOf(response)) {
    onBytes();
    parser.feed(decoder.decode(bytes, { stream: true }));
    for (const { event, id = '', data } of events.splice(0)) {
      if (event === 'part') listener.part(JSON.parse(data), id);
      else if (event === 'restart') listener.restart();
      else if (event === 'reply') return { outcomes: [JSON.parse(data) as { reply?: unknown }] };
      else if (event === 'error') throw errorOfProblem(JSON.parse(data), new URL(response.url).origin) ?? interruptedResponseError(data);
    }
  }
  throw interruptedResponseError(undefined);
}

/** Makes one request for a streamed call, and passes on its events. @throws GridError unless the turn has ended */
export async function followCall(
  open: (signal: AbortSignal) => Promise<Response>,
  listener: PartListener,
  signal: AbortSignal,
): Promise<CallOutcomes> {
  const silent = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  try {
    const response = await open(AbortSignal.any([signal, silent.signal]));
    timer = setTimeout(() => silent.abort(), SILENCE_MS);
    return await readEvents(response, listener, () => timer?.refresh());
  } catch (error) {
    if (!(error instanceof GridError) || (error.code !== 'ENTITY_REFUSED' && error.code !== 'ENTITY_CRASHED')) throw error;
    const { code, message, cause } = error;
    return { outcomes: [{ error: { code, message, ...(Refusal.is(cause) && { refusal: cause.code }) } }] };
  } finally {
    clearTimeout(timer);
  }
}

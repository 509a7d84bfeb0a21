import type { TokenLogprob } from '#contract/inference/generation.ts';

import type { EventStream } from './event-stream.ts';
import type { ReplySink } from './reply.ts';

/** Once this many log-probabilities are buffered over all choices, they are written to the stream even if the client is not reading. */
const MAX_BUFFERED_LOGPROBS = 1_000;

/**
 * A sink for clients that read more slowly than the engine writes. Text produced while the client is not reading is buffered as plain text
 * and sent as one event when the connection drains. The engine is therefore never blocked and frees its slot as soon as the completion
 * ends. A buffered completion takes about its own length in memory; one event per token would take fifty times as much.
 */
export function coalescing(stream: Pick<EventStream, 'needsDrain' | 'onRoom'>, sink: ReplySink): ReplySink {
  const waiting = new Map<number, { text: string; readonly logprobs: TokenLogprob[] }>();

  let logprobsWaiting = 0;

  function flushChoice(index: number): void {
    const held = waiting.get(index);
    if (held === undefined) return;
    waiting.delete(index);
    logprobsWaiting -= held.logprobs.length;
    sink.text(index, held.text, held.logprobs);
  }

  stream.onRoom(() => {
    for (const index of waiting.keys()) if (!stream.needsDrain) flushChoice(index);
  });

  return {
    ...sink,
    text(index, text, logprobs) {
      if (!stream.needsDrain) {
        flushChoice(index);
        return sink.text(index, text, logprobs);
      }
      const held = waiting.get(index) ?? { text: '', logprobs: [] };
      held.text += text;
      for (const token of logprobs) held.logprobs.push(token);
      waiting.set(index, held);
      logprobsWaiting += logprobs.length;
      if (logprobsWaiting >= MAX_BUFFERED_LOGPROBS) for (const each of waiting.keys()) flushChoice(each);
    },
    finished(index, reason) {
      flushChoice(index);
      sink.finished(index, reason);
    },
  };
}

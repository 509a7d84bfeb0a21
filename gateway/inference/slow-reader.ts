import type { TokenLogprob } from '#contract/inference/generation.ts';

import type { EventStream } from './event-stream.ts';
import type { ReplySink } from './reply.ts';

/** Those of so many tokens, of all choices together, go out though nobody reads: from there on they count as what the client has left unread. */
const MOST_LOGPROBS = 1_000;

/**
 * A sink for clients that may read more slowly than the engine writes. What is said while nothing is read waits as plain text and goes out as one
 * event when there is room again. So the engine is never held up, its slot serves others as soon as the answer is there, and an answer
 * that waits takes about its own length in memory: its events, one for each token, would be fifty times as long.
 */
export function coalescing(stream: Pick<EventStream, 'crowded' | 'onRoom'>, sink: ReplySink): ReplySink {
  const waiting = new Map<number, { text: string; readonly logprobs: TokenLogprob[] }>();

  let logprobsWaiting = 0;

  function tell(index: number): void {
    const held = waiting.get(index);
    if (held === undefined) return;
    waiting.delete(index);
    logprobsWaiting -= held.logprobs.length;
    sink.text(index, held.text, held.logprobs);
  }

  stream.onRoom(() => {
    for (const index of waiting.keys()) if (!stream.crowded) tell(index);
  });

  return {
    started: (device) => sink.started(device),
    text(index, text, logprobs) {
      if (!stream.crowded) {
        tell(index);
        return sink.text(index, text, logprobs);
      }
      const held = waiting.get(index) ?? { text: '', logprobs: [] };
      held.text += text;
      for (const token of logprobs) held.logprobs.push(token);
      waiting.set(index, held);
      logprobsWaiting += logprobs.length;
      if (logprobsWaiting >= MOST_LOGPROBS) for (const each of waiting.keys()) tell(each);
    },
    finished(index, reason) {
      tell(index);
      sink.finished(index, reason);
    },
  };
}

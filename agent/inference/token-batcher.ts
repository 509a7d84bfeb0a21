import type { TokenLogprob } from '#contract/inference/generation.ts';
import type { Host } from '#runtime/actor/host.ts';

/** Tokens on their way to the consumer: `from` is the position of the first of `ids` in the generation. */
export interface TokenBatch {
  readonly from: number;
  readonly ids: number[];
  readonly text: string;
  /** One for each of `ids`, when they are wanted. */
  readonly logprobs?: TokenLogprob[];
}

/** A batch wakes five threads on its way to a client, and those on this machine take the processor from the model. */
export const BATCH_TOKENS = 16;
export const BATCH_MS = 50;

export interface TokenBatcher {
  add(id: number, text: string, logprob?: TokenLogprob): void;
  /** Text without a token of its own: what was held back at the end. */
  addText(text: string): void;
  flush(): void;
}

/**
 * Sends a token at once when none went for `BATCH_MS`: the first one, and each one of a slow model. Others go together every `BATCH_MS`, or
 * when there are `BATCH_TOKENS`. `flush` leaves no timer behind.
 *
 * @param first position of the first token: not 0 for an answer that began elsewhere
 */
export function createTokenBatcher(host: Pick<Host, 'scheduler'>, send: (batch: TokenBatch) => void, first = 0): TokenBatcher {
  let from = first;
  let ids: number[] = [];
  let logprobs: TokenLogprob[] = [];
  let text = '';
  let timer: { cancel(): void } | undefined;
  /** Nothing went in the last `BATCH_MS`. */
  let isQuiet = true;

  /** Answers whether there was anything. */
  function sendBatch(): boolean {
    if (ids.length === 0 && text === '') return false;
    send(logprobs.length === 0 ? { from, ids, text } : { from, ids, text, logprobs });
    from += ids.length;
    ids = [];
    logprobs = [];
    text = '';
    return true;
  }

  function sendAndGather(): void {
    timer?.cancel();
    isQuiet = !sendBatch();
    timer = isQuiet ? undefined : host.scheduler.after(BATCH_MS, sendAndGather);
  }

  return {
    add(id, more, logprob) {
      ids.push(id);
      if (logprob !== undefined) logprobs.push(logprob);
      text += more;
      // Without text it may be a part of a character, and a llama-server could not go on behind that.
      if (isQuiet && more !== '') sendAndGather();
      else if (ids.length >= BATCH_TOKENS) sendBatch();
      else timer ??= host.scheduler.after(BATCH_MS, sendAndGather);
    },
    addText(more) {
      text += more;
    },
    flush() {
      timer?.cancel();
      timer = undefined;
      sendBatch();
    },
  };
}

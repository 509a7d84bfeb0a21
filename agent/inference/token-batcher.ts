import type { TokenLogprob } from '#contract/inference/generation.ts';
import type { Host } from '#runtime/actor/host.ts';

/** Tokens for the consumer. `from` is the position of `ids[0]` in the generation. */
export interface TokenBatch {
  readonly from: number;
  readonly ids: number[];
  readonly text: string;
  /** One for each of `ids`, if log-probabilities are requested. */
  readonly logprobs?: TokenLogprob[];
}

/** Tokens are batched because each message wakes five threads on its way to a client, and the local ones take CPU time from the model. */
export const BATCH_TOKENS = 16;
export const BATCH_MS = 50;

export interface TokenBatcher {
  add(id: number, text: string, logprob?: TokenLogprob): void;
  /** Adds text without a token, such as text that was held back until the end. */
  addText(text: string, logprobs?: readonly TokenLogprob[]): void;
  flush(): void;
}

/**
 * Sends a token at once if none was sent for `BATCH_MS`, as with the first token and all those of a slow model. Other tokens are sent
 * together every `BATCH_MS`, or when there are `BATCH_TOKENS` of them. `flush` also cancels the timer.
 *
 * @param first the position of the first token, which is above 0 for a resumed completion
 */
export function createTokenBatcher(host: Pick<Host, 'scheduler'>, send: (batch: TokenBatch) => void, first = 0): TokenBatcher {
  let from = first;
  let ids: number[] = [];
  let logprobs: TokenLogprob[] = [];
  let text = '';
  let timer: { cancel(): void } | undefined;
  /** Nothing was sent in the last `BATCH_MS`. */
  let isQuiet = true;

  /** Returns whether there was anything to send. */
  function sendBatch(): boolean {
    if (ids.length + logprobs.length === 0 && text === '') return false;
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
      // A token without text may be part of a character, and llama-server could not resume after it.
      if (isQuiet && more !== '') sendAndGather();
      else if (ids.length >= BATCH_TOKENS) sendBatch();
      else timer ??= host.scheduler.after(BATCH_MS, sendAndGather);
    },
    addText(more, likelihoods = []) {
      logprobs.push(...likelihoods);
      text += more;
    },
    flush() {
      timer?.cancel();
      timer = undefined;
      sendBatch();
    },
  };
}

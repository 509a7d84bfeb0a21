/**
 * Converts tokens to text without splitting a character.
 *
 * A token may hold only a part of a UTF-8 sequence. The engine then writes U+FFFD, as it does for invalid bytes. An unfinished sequence is
 * always a single U+FFFD at the very end, so a trailing U+FFFD is held back until the next token or the end of the generation.
 */
export const REPLACEMENT = '\uFFFD';

/** An unfinished sequence has at most three bytes, so it always lies within this many tokens. */
const TAIL = 4;
const MAX_PENDING_TOKENS = 32;

export interface TextDecoder {
  /** Returns the text that this token completes, which may be empty in the middle of a character. */
  push(token: number): string;
  /** Returns the held-back text at the end of the generation. */
  end(): string;
}

/**
 * @param detokenize returns the text of tokens that follow other tokens, without special tokens
 * @param preceding the tokens of a text that is continued. Without any, a SentencePiece vocabulary drops the first token's leading space.
 */
export function createTextDecoder(
  detokenize: (tokens: readonly number[], after: readonly number[]) => string,
  preceding: readonly number[] = [],
): TextDecoder {
  let before = preceding.slice(-TAIL);
  let pending: number[] = [];
  let handedOut = 0;

  function settle(text: string, upTo: number): string {
    const settled = text.slice(handedOut, upTo);
    handedOut = Math.max(handedOut, upTo);
    return settled;
  }

  function forget(count: number): void {
    before = [...before, ...pending.slice(0, count)].slice(-TAIL);
    pending = pending.slice(count);
  }

  return {
    push(token) {
      pending.push(token);
      const text = detokenize(pending, before);
      if (!text.endsWith(REPLACEMENT)) {
        const settled = settle(text, text.length);
        forget(pending.length);
        handedOut = 0;
        return settled;
      }
      const settled = settle(text, text.length - 1);
      if (pending.length >= MAX_PENDING_TOKENS) {
        // Otherwise a long run of invalid bytes would be decoded from its start again for each token.
        pending = pending.slice(-TAIL);
        before = [];
        handedOut = Math.max(0, detokenize(pending, before).length - 1);
      }
      return settled;
    },
    end() {
      const text = pending.length === 0 ? '' : detokenize(pending, before);
      const rest = settle(text, text.length);
      pending = [];
      handedOut = 0;
      return rest;
    },
  };
}

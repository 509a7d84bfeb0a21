import type { Token } from 'node-llama-cpp';

/** Matches bytes, decoded as Latin-1, that end in the middle of a UTF-8 character. */
const PARTIAL_CHARACTER = /([\xC0-\xFF]|[\xE0-\xFF][\x80-\xBF]|[\xF0-\xFF][\x80-\xBF]{2})$/;
/** A character has at most this many further bytes. */
const MAX_CONTINUATION_BYTES = 3;

/**
 * Decides which tokens close the reasoning at its token budget. That depends only on the tokens so far, so every device that generates,
 * continues or audits the completion decides the same.
 */
export class ReasoningBudget {
  readonly #closing: readonly Token[];
  readonly #hasGrammar: boolean;
  #left: number;
  #due: readonly Token[] = [];
  #tail = '';

  constructor(tokens: number, closing: readonly Token[], hasGrammar: boolean) {
    this.#left = tokens;
    this.#closing = closing;
    this.#hasGrammar = hasGrammar;
  }

  /** The token that must come next; undefined if the model chooses. */
  get forced(): Token | undefined {
    return this.#due[0];
  }

  /** The longest draft after which the model is certain to choose. */
  get draftRoom(): number {
    return Math.max(0, this.#left - 1);
  }

  /** @param text whether the completion is in its reasoning or in its answer after this token */
  push(token: number, bytes: Uint8Array, text: { readonly thinking: boolean; readonly answering: boolean }): void {
    // A model may have opened its reasoning with another family's mark, which these tokens do not close.
    const hasFailed = this.#due.length === 1 && text.thinking;
    this.#left = text.answering || hasFailed ? Infinity : this.#left - 1;
    this.#tail = (this.#tail + Buffer.from(bytes).toString('latin1')).slice(-MAX_CONTINUATION_BYTES);
    // A grammar allows no mark within a character. Without a grammar, the model may never complete the character.
    const waits = PARTIAL_CHARACTER.test(this.#tail) && (this.#hasGrammar || this.#left > -MAX_CONTINUATION_BYTES);
    if (token === this.forced) this.#due = this.#due.slice(1);
    else this.#due = this.#left <= 0 && text.thinking && !waits ? this.#closing : [];
  }
}

import { ReasoningSplitter } from '#contract/inference/reasoning-text.ts';

/**
 * Counts the reasoning tokens of a completion. Text arrives in pieces of several tokens. A piece that spans the end of the reasoning is
 * divided in proportion to its characters, as is the whole text if the engine does not report tokens.
 */
export class ReasoningTokens {
  readonly #splitter = new ReasoningSplitter();
  #tokens = 0;
  #reported = false;
  #characters = 0;
  #reasoning = 0;

  /** Whether the text so far ends inside the reasoning. */
  get isOpen(): boolean {
    return this.#splitter.thinking;
  }

  add(text: string, tokens: number): void {
    this.#reported ||= tokens > 0;
    this.#characters += text.length;
    if (this.#splitter.answering) return;
    const parts = this.#splitter.push(text);
    const reasoningLength = parts.reduce((sum, part) => sum + (part.type === 'answer' ? 0 : part.text.length), 0);
    const all = parts.reduce((sum, part) => sum + part.text.length, 0);
    this.#reasoning += reasoningLength;
    if (all > 0) this.#tokens += Math.round((tokens * reasoningLength) / all);
    else if (this.#splitter.thinking) this.#tokens += tokens;
  }

  /** @param all the tokens of the whole completion */
  of(all: number): number {
    if (this.#reasoning === 0) return 0;
    return Math.min(all, this.#reported ? this.#tokens : Math.round((all * this.#reasoning) / this.#characters));
  }
}

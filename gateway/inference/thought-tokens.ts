import { ThoughtSplitter } from '#contract/inference/thought-text.ts';

/**
 * Counts the tokens of an answer that were thoughts. Text comes in pieces of several tokens: one that has the end of the thoughts and the beginning of the
 * answer is shared out by its characters, and so is the whole where an engine tells no tokens.
 */
export class ThoughtTokens {
  readonly #splitter = new ThoughtSplitter();
  #tokens = 0;
  #told = false;
  #characters = 0;
  #thoughts = 0;

  add(text: string, tokens: number): void {
    this.#told ||= tokens > 0;
    this.#characters += text.length;
    if (this.#splitter.answering) return;
    const parts = this.#splitter.push(text);
    const thought = parts.reduce((sum, part) => sum + (part.type === 'answer' ? 0 : part.text.length), 0);
    const all = parts.reduce((sum, part) => sum + part.text.length, 0);
    this.#thoughts += thought;
    if (all > 0) this.#tokens += Math.round((tokens * thought) / all);
    else if (this.#splitter.thinking) this.#tokens += tokens;
  }

  /** @param all tokens of the answer */
  of(all: number): number {
    if (this.#thoughts === 0) return 0;
    return Math.min(all, this.#told ? this.#tokens : Math.round((all * this.#thoughts) / this.#characters));
  }
}

import type { TokenLogprob } from '#contract/inference/generation.ts';
import { THOUGHT_OPEN } from '#contract/inference/thought-text.ts';

import type { GenerationNote } from './generation-note.ts';
import { isBeyond, mostTokens, type Work } from './generation.state.ts';

/** The token log of a completion: its output so far, in order and without gaps, from whichever device produced it. */
export class AnswerSoFar {
  readonly tokens: number[] = [];
  /** The pieces in which it was shown, when it may outlive its coordinator. */
  readonly shown: GenerationNote['pieces'] = [];
  textLength = 0;
  readonly #outlives: boolean;
  /** Pieces of text without tokens. */
  #pieces = 0;
  #messages = 0;
  /** Of its text, as much as a mark has. */
  #beginning = '';

  constructor(outlives: boolean) {
    this.#outlives = outlives;
  }

  /** Its engine does not report tokens, so no other device could continue its output. */
  get isBare(): boolean {
    return this.#pieces > 0;
  }

  /** It begins with reasoning. */
  get isThoughtful(): boolean {
    return this.#beginning === THOUGHT_OPEN;
  }

  /** How many tokens it has; servers that tell none send about one in each piece. */
  countFor(work: Work): number {
    return this.tokens.length === 0 ? Math.min(this.#pieces, mostTokens(work)) : this.tokens.length;
  }

  /** Whether it would be more than there can be to an answer, with one more message. */
  isTooMuch(work: Work, tokens: readonly number[], text: string): boolean {
    this.#messages += 1;
    const heard = { tokens: this.tokens.length + tokens.length, characters: this.textLength + text.length, messages: this.#messages };
    return isBeyond(work, heard);
  }

  add(tokens: readonly number[], text: string, logprobs: readonly TokenLogprob[]): void {
    this.tokens.push(...tokens);
    this.textLength += text.length;
    this.#beginning += text.slice(0, THOUGHT_OPEN.length - this.#beginning.length);
    if (this.tokens.length === 0) this.#pieces += 1;
    if (this.#outlives) this.shown.push({ tokens: [...tokens], text, ...(logprobs.length > 0 && { logprobs: [...logprobs] }) });
  }
}

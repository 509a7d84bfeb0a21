import type { TokenLogprob } from '#contract/inference/generation.ts';
import { REASONING_OPEN } from '#contract/inference/reasoning-text.ts';

import type { GenerationNote } from './generation-note.ts';
import { exceedsLimits, maxTokensOf, type ModelWork } from './generation-work.ts';

/** A completion's output so far, in order and without gaps, from whichever device produced it. */
export class TokenLog {
  readonly tokens: number[] = [];
  /** The pieces as the client received them. Kept only for a completion that another coordinator can resume. */
  readonly pieces: GenerationNote['pieces'] = [];
  textLength = 0;
  /** The text of all attempts before the current one. */
  earlierText = '';
  /** For a task: the number of results that the client has received. */
  values = 0;
  readonly #isResumable: boolean;
  #piecesWithoutTokens = 0;
  #messages = 0;
  #logprobs = 0;
  #charged = 0;
  /** The start of the text, as long as the marker of reasoning. */
  #start = '';

  constructor(isResumable: boolean) {
    this.#isResumable = isResumable;
  }

  /** The engine does not report tokens, so no other device could continue this output. */
  get lacksTokens(): boolean {
    return this.#piecesWithoutTokens > 0;
  }

  /** The number of tokens. Servers that report none send about one per piece. */
  countFor(work: ModelWork): number {
    return this.tokens.length === 0 ? Math.min(this.#piecesWithoutTokens, maxTokensOf(work)) : this.tokens.length;
  }

  /** The number of tokens since the last call, so that a key pays once for each token of a completion that moves. */
  takeUncharged(work: ModelWork): number {
    const before = this.#charged;
    this.#charged = this.countFor(work);
    return this.#charged - before;
  }

  /** Counts a message, and returns whether the output would exceed its limits with it. */
  wouldOverflow(work: ModelWork, tokens: readonly number[], text: string, logprobs: number): boolean {
    this.#messages += 1;
    return exceedsLimits(work, {
      tokens: Math.max(this.tokens.length + tokens.length, this.#logprobs + logprobs),
      characters: this.textLength + text.length,
      messages: this.#messages,
    });
  }

  add(tokens: readonly number[], text: string, logprobs: readonly TokenLogprob[]): void {
    this.tokens.push(...tokens);
    this.#logprobs += logprobs.length;
    this.textLength += text.length;
    this.#start += text.slice(0, REASONING_OPEN.length - this.#start.length);
    if (this.tokens.length === 0) this.#piecesWithoutTokens += 1;
    if (this.#isResumable) this.pieces.push({ tokens: [...tokens], text, ...(logprobs.length > 0 && { logprobs: [...logprobs] }) });
  }
}

import type { SamplingOptions } from '#contract/inference/sampling.ts';

/**
 * The tokens that penalties apply to at the next position of a completion. With a repetition penalty, as in llama.cpp, these are the last
 * tokens of prompt and completion together; without one, the whole completion. They depend on nothing but the request and the tokens so far,
 * so a resumed completion and an audit arrive at the same ones.
 */
export class PenaltyHistory {
  readonly #tokens: number[] = [];
  readonly #counts = new Map<number, number>();
  readonly #window: number;
  /**
   * Tokens with a logit bias, if there is a repetition penalty. The engine multiplies a logit after it adds the bias, and an audit, which sees
   * only probabilities, could not undo that.
   */
  readonly #exempt: ReadonlySet<number>;

  constructor({ repetition, logitBias = [] }: SamplingOptions, prompt: readonly number[], completion: readonly number[] = []) {
    this.#window = repetition?.window ?? Infinity;
    this.#exempt = new Set(repetition === undefined ? [] : logitBias.map(({ token }) => token));
    if (repetition !== undefined) for (const token of prompt.slice(-this.#window)) this.push(token);
    for (const token of completion) this.push(token);
  }

  /** How often each token occurs. The map is updated in place. */
  get counts(): ReadonlyMap<number, number> {
    return this.#counts;
  }

  /** Oldest first. */
  get tokens(): number[] {
    return this.#tokens.slice(-this.#window).filter((token) => !this.#exempt.has(token));
  }

  push(token: number): void {
    this.#tokens.push(token);
    this.#count(token, 1);
    const expired = this.#tokens[this.#tokens.length - 1 - this.#window];
    if (expired !== undefined) this.#count(expired, -1);
  }

  #count(token: number, change: number): void {
    if (this.#exempt.has(token)) return;
    const count = (this.#counts.get(token) ?? 0) + change;
    if (count === 0) this.#counts.delete(token);
    else this.#counts.set(token, count);
  }
}

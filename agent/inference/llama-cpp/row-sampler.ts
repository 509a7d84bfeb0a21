import type { LlamaGrammarEvaluationState, LlamaModel, Token } from 'node-llama-cpp';

import type { Distribution } from '../token-sampler.ts';
import { type AddonContext, addonGrammarOf, type AddonSampler, newSampler } from './addon.ts';
import { PENALTY_WINDOW, type SamplerSettings } from './sequence.ts';

/** llama.cpp's samplers, applied to the rows of a context's last batch. Only one call may be pending at a time. */
export class RowSampler {
  readonly #context: AddonContext;
  readonly #sampler: AddonSampler;

  constructor(model: LlamaModel, context: AddonContext) {
    this.#context = context;
    this.#sampler = newSampler(model);
  }

  /**
   * Sets up the next draws. A ban stays at -100: with minus infinity, if a grammar allows only banned tokens, the engine draws an arbitrary
   * one and aborts.
   *
   * @param grammar advances with each draw
   */
  configure({ biases, repetition, topK, topP, minP, temperature, seed = 0 }: SamplerSettings, grammar?: LlamaGrammarEvaluationState): void {
    const changes = biases?.();
    const penalised = repetition?.tokens() ?? [];
    this.#sampler.applyConfig({
      temperature,
      topP,
      minP,
      seed,
      ...(topK !== null && { topK }),
      ...(changes && { tokenBiasKeys: Uint32Array.from(changes.keys()), tokenBiasValues: Float32Array.from(changes.values()) }),
      ...(repetition && {
        repeatPenalty: repetition.penalty,
        repeatPenaltyFrequencyPenalty: repetition.frequencyPenalty ?? 0,
        repeatPenaltyPresencePenalty: repetition.presencePenalty ?? 0,
        repeatPenaltyTokens: new Uint32Array(penalised),
        repeatPenaltyMaxTokens: Math.max(PENALTY_WINDOW, penalised.length),
      }),
      ...(grammar && { grammarEvaluationState: addonGrammarOf(grammar) }),
    });
  }

  /** Undefined if no token is left to draw. */
  async token(row: number): Promise<Token | undefined> {
    const token = await this.#context.sampleToken(row, this.#sampler);
    return token === -1 ? undefined : token;
  }

  /** The probabilities of the tokens that pass the filters and the grammar, in descending order. */
  async distribution(row: number): Promise<Distribution | undefined> {
    const [, pairs] = await this.#context.sampleToken(row, this.#sampler, true);
    if (pairs === undefined) return undefined;
    const distribution = new Map<number, number>();
    for (let at = 0; at < pairs.length; at += 2) distribution.set(pairs[at] ?? 0, pairs[at + 1] ?? 0);
    return distribution;
  }

  [Symbol.dispose](): void {
    this.#sampler.dispose();
  }
}

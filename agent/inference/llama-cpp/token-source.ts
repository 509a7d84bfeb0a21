import {
  type LlamaContextSequence,
  type LlamaContextSequenceRepeatPenalty,
  type LlamaModel,
  type SequenceEvaluateOptions,
  type Token,
  TokenBias,
} from 'node-llama-cpp';

import { positionSeed, type SamplingOptions } from '#contract/inference/generation.ts';

import type { PenaltyHistory } from '../penalty-history.ts';
import { type Distribution, isPenalised, logitChanges, sampleToken } from '../token-sampler.ts';
import type { GrammarState } from './grammar.ts';
import { reseed } from './reseeding.ts';

/** One answer's tokens, one after the other. */
export interface TokenSource {
  /**
   * The token behind `previous`, which are computed for it; null at the model's end. `raw` comes only when log-probabilities are
   * wanted.
   */
  next(previous: readonly Token[], position: number): Promise<{ readonly token: Token; readonly raw?: Distribution } | null>;
  end(): Promise<void>;
}

export interface SourceOptions {
  readonly model: LlamaModel;
  readonly sequence: LlamaContextSequence;
  readonly sampling: SamplingOptions;
  readonly grammar: GrammarState | undefined;
  /** The caller adds each new token to it. */
  readonly history: PenaltyHistory;
}

/** What leaves the model's distribution as it is. The engine would put in a top-k of 40 and a top-p of .95 by itself. */
const UNTOUCHED = { temperature: 1, topK: 0, topP: 1, minP: 0, yieldEogToken: true } as const;

/** The engine puts in a top-k of 40 for nothing, and sorts all tokens for a top-k of 0. For null it does neither, which its types do not say. */
const NO_TOP_K = null as unknown as number;

/** The simplest source that does what is asked. */
export function createTokenSource(options: SourceOptions): TokenSource {
  if (options.sampling.logprobs !== undefined) return openSource(options);
  return options.sampling.seedPerPosition === true ? positionSource(options) : runSource(options);
}

/** The options with which the engine's sampler draws as the request asks. They read `history` at each draw. */
export function samplerOptions({ model, sampling, history }: Pick<SourceOptions, 'model' | 'sampling' | 'history'>) {
  const { temperature, topP, minP = 0, seed, unsortedDraws = false, frequencyPenalty = 0, presencePenalty = 0 } = sampling;
  const topK = unsortedDraws ? sampling.topK || NO_TOP_K : (sampling.topK ?? 0);
  const { repeatPenalty } = repetitionOptions(sampling, history);
  // The engine adds biases before the repetition penalty. The other two penalties have to come after it, so the engine applies them too.
  const added = repeatPenalty === undefined ? sampling : { ...sampling, frequencyPenalty: 0, presencePenalty: 0 };
  const isBiased = (added.logitBias?.length ?? 0) > 0 || isPenalised(added);
  return {
    temperature, topP, topK, minP, seed,
    ...(repeatPenalty && { repeatPenalty: { ...repeatPenalty, frequencyPenalty, presencePenalty } }),
    ...(isBiased && { tokenBias: () => biasOf(model, logitChanges(added, history.counts)) }),
  }; // prettier-ignore
}

/**
 * The repetition penalty alone. It depends on the sign of each logit, which probabilities do not reveal, so the engine also applies it to the
 * distributions that are sampled or audited here.
 */
export function repetitionOptions(
  { repetition }: SamplingOptions,
  history: PenaltyHistory,
): { repeatPenalty?: LlamaContextSequenceRepeatPenalty } {
  return repetition === undefined ? {} : { repeatPenalty: { penalty: repetition.penalty, punishTokens: () => history.tokens as Token[] } };
}

function evaluateOptions(options: SourceOptions): SequenceEvaluateOptions {
  const { grammar } = options;
  return { ...samplerOptions(options), yieldEogToken: true, ...(grammar === undefined ? {} : { grammarEvaluationState: grammar.state }) };
}

/**
 * Not by `TokenBias.set`, which skips the tokens that a model ends with. A ban stays -100: with minus infinity the engine draws any token where a
 * grammar allows only banned ones, and ends its process over it.
 */
function biasOf(model: LlamaModel, changes: ReadonlyMap<number, number>): TokenBias {
  return Object.assign(TokenBias.for(model), { _biases: changes });
}

/** One run of the engine's sampler, with one seed for all of it. */
function runSource(options: SourceOptions): TokenSource {
  let run: AsyncGenerator<Token, void> | undefined;
  return {
    async next(previous) {
      run ??= options.sequence.evaluate([...previous], evaluateOptions(options));
      const { value, done } = await run.next();
      return done === true || value === undefined ? null : { token: value };
    },
    async end() {
      const old = run;
      // Another source may go on, and this one again behind it.
      run = undefined;
      await old?.return();
    },
  };
}

/** Each token is drawn with the seed of its position alone: the sampler's state is nothing that a move to another device would lose. */
function positionSource(options: SourceOptions): TokenSource {
  const sampling = { ...options.sampling };
  const run = runSource({ ...options, sampling });
  let restore: (() => void) | undefined;
  return {
    async next(previous, position) {
      sampling.seed = positionSeed(options.sampling.seed, position);
      restore ??= reseed(options.sequence, () => sampling.seed);
      // Where a run cannot be given another seed, each token has a run of its own.
      if (restore === undefined) await run.end();
      return run.next(previous, position);
    },
    end() {
      restore?.();
      restore = undefined;
      return run.end();
    },
  };
}

/** Takes the whole distribution from the engine and samples it here, so that it can be reported as the model gave it. */
function openSource({ sequence, sampling, grammar, history }: SourceOptions): TokenSource {
  return {
    async next(previous, position) {
      const seed = positionSeed(sampling.seed, position);
      const masked = grammar === undefined ? {} : { grammarEvaluationState: grammar.state.clone() };
      const options = { ...UNTOUCHED, ...repetitionOptions(sampling, history), ...masked, seed };
      const run = sequence.evaluateWithMetadata([...previous], { probabilities: true }, options);
      try {
        const { value, done } = await run.next();
        if (done === true || value === undefined) return null;
        const raw: Distribution = value.probabilities;
        const token = sampleToken(raw, sampling, history.counts, position) as Token;
        return { token, raw };
      } finally {
        await run.return();
      }
    },
    async end() {},
  };
}

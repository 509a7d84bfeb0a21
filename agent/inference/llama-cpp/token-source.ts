import type { Token } from 'node-llama-cpp';

import { positionSeed, type SamplingOptions } from '#contract/inference/generation.ts';

import type { PenaltyHistory } from '../penalty-history.ts';
import { type Distribution, isPenalised, logitChanges, sampleToken } from '../token-sampler.ts';
import { type GrammarState, type SamplerSettings, type Sequence, UNFILTERED } from './sequence.ts';

/** Produces the tokens of one completion. */
export interface TokenSource {
  /** Computes `previous` and samples the next token, or returns null at the end. `raw` is set only if log-probabilities are requested. */
  next(previous: readonly Token[], position: number): Promise<{ readonly token: Token; readonly raw?: Distribution } | null>;
  end(): Promise<void>;
}

export interface SourceOptions {
  readonly sequence: Sequence;
  readonly sampling: SamplingOptions;
  readonly grammar: GrammarState | undefined;
  /** The caller adds each new token to it. */
  readonly history: PenaltyHistory;
}

/** Returns the simplest source that supports the request. */
export function createTokenSource(options: SourceOptions): TokenSource {
  return options.sampling.logprobs === undefined ? runSource(options) : openSource(options);
}

/** The settings with which the engine's sampler draws as the request asks. They read `history` at each draw. */
export function samplerSettings(sampling: SamplingOptions, history: PenaltyHistory): SamplerSettings {
  const { temperature, topP, minP = 0, seed, unsortedDraws = false, frequencyPenalty = 0, presencePenalty = 0 } = sampling;
  const topK = unsortedDraws ? sampling.topK || null : (sampling.topK ?? 0);
  const { repetition } = distributionSettings(sampling, history);
  // The engine adds biases before the repetition penalty. The other two penalties have to come after it, so the engine applies them too.
  const added = repetition === undefined ? sampling : { ...sampling, frequencyPenalty: 0, presencePenalty: 0 };
  const isBiased = (added.logitBias?.length ?? 0) > 0 || isPenalised(added);
  return {
    temperature, topP, topK, minP, seed,
    ...(repetition && { repetition: { ...repetition, frequencyPenalty, presencePenalty } }),
    ...(isBiased && { biases: () => logitChanges(added, history.counts) }),
  }; // prettier-ignore
}

/**
 * The settings for a distribution that is sampled or audited here: only the repetition penalty. It depends on the sign of each logit, which
 * probabilities do not reveal, so the engine has to apply it.
 */
export function distributionSettings({ repetition }: SamplingOptions, history: PenaltyHistory): SamplerSettings {
  return repetition === undefined
    ? UNFILTERED
    : { ...UNFILTERED, repetition: { penalty: repetition.penalty, tokens: () => history.tokens } };
}

/** Samples with the engine's sampler. With a seed per position, a move to another device loses no sampler state. */
function runSource({ sequence, sampling, grammar, history }: SourceOptions): TokenSource {
  const run = sequence.startRun(samplerSettings(sampling, history), grammar);
  return {
    async next(previous, position) {
      const token = await run.next(previous, sampling.seedPerPosition === true ? positionSeed(sampling.seed, position) : undefined);
      return token === null ? null : { token };
    },
    end: () => run.end(),
  };
}

/** Samples here from the engine's full distribution, so that the unfiltered log-probabilities can be reported. */
function openSource({ sequence, sampling, grammar, history }: SourceOptions): TokenSource {
  return {
    async next(previous, position) {
      const sampler = { ...distributionSettings(sampling, history), seed: positionSeed(sampling.seed, position) };
      const raw = await sequence.distributionAfter(previous, sampler, grammar);
      return raw === null ? null : { token: sampleToken(raw, sampling, history.counts, position) as Token, raw };
    },
    async end() {},
  };
}

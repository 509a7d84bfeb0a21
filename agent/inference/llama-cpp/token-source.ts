import type { Token } from 'node-llama-cpp';

import type { TokenLogprob } from '#contract/inference/generation.ts';
import { positionSeed, type SamplingOptions } from '#contract/inference/sampling.ts';

import type { PenaltyHistory } from '../penalty-history.ts';
import { type Distribution, isPenalised, logitChanges } from '../token-sampler.ts';
import { likelihoodOf } from './likelihood.ts';
import { type Draft, type GrammarState, type SamplerSettings, type Sequence, UNFILTERED } from './sequence.ts';

/** A sampled token. `logprob` is set only if log-probabilities are requested. */
export interface SampledToken {
  readonly token: Token;
  readonly logprob?: TokenLogprob;
}

/**
 * Produces the tokens of one completion. Every token is sampled in the same way with and without a draft, and a draft token is accepted
 * only if it is the sampled one. A draft therefore changes how many batches a completion takes, and not its distribution.
 */
export interface TokenSource {
  /**
   * Computes `previous` and the draft in one batch. Returns the accepted draft tokens, and then the next token, or null at the end.
   *
   * @param position that of the first returned token in the completion
   */
  next(previous: readonly Token[], position: number, draft: readonly Token[]): Promise<(SampledToken | null)[]>;
  /** Computes `previous`, and returns the given token as if it were the only choice. */
  force(previous: readonly Token[], token: Token): Promise<SampledToken[]>;
  end(): Promise<void>;
}

export interface SourceOptions {
  readonly sequence: Sequence;
  readonly sampling: SamplingOptions;
  /** The source advances the grammar and `history` by each token. */
  readonly grammar: GrammarState | undefined;
  readonly history: PenaltyHistory;
  readonly isEnd: (token: number) => boolean;
  readonly bytesOf: (token: Token) => Uint8Array;
}

export function createTokenSource(options: SourceOptions): TokenSource {
  const { sequence, sampling, grammar, history, bytesOf } = options;
  const source = engineSampledSource(options);
  return {
    ...source,
    async force(previous, token) {
      await source.end();
      await sequence.append(previous);
      grammar?.accept(token);
      history.push(token);
      return [{ token, ...(sampling.logprobs !== undefined && { logprob: { token, logprob: 0, bytes: bytesOf(token), top: [] } }) }];
    },
  };
}

/** The settings with which the engine's sampler draws as the request asks. They read `history` at each draw. */
export function samplerSettings(sampling: SamplingOptions, history: PenaltyHistory): SamplerSettings {
  const { temperature, topP, minP = 0, seed, frequencyPenalty = 0, presencePenalty = 0 } = sampling;
  // Null skips sorting the candidates, which can dominate the sampling time. The sampler then walks them by token id.
  const topK = sampling.topK || null;
  const { repetition } = distributionSettings(sampling, history);
  // The engine adds biases before the repetition penalty. The other two penalties have to come after it, so the engine applies them too.
  const added = repetition === undefined ? sampling : { ...sampling, frequencyPenalty: 0, presencePenalty: 0 };
  const isBiased = (added.logitBias?.length ?? 0) > 0 || isPenalised(added);
  return {
    temperature,
    topP,
    topK,
    minP,
    seed,
    ...(repetition && { repetition: { ...repetition, frequencyPenalty, presencePenalty } }),
    ...(isBiased && { biases: () => logitChanges(added, history.counts) }),
  };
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

/** Samples with the engine's sampler, which advances the grammar. With a seed per position, a move to another device loses no state. */
function engineSampledSource(options: SourceOptions): Omit<TokenSource, 'force'> {
  const { sequence, sampling, grammar, history, bytesOf } = options;
  const { logprobs: top } = sampling;
  /** That of the last draw. */
  let excerpt: Distribution = new Map();
  const onRead = (read: Distribution): void => void (excerpt = read);
  const report = top === undefined ? {} : { report: { ...distributionSettings(sampling, history), top, onRead } };
  const run = sequence.startRun({ ...samplerSettings(sampling, history), ...report }, grammar);
  const sampled = (token: Token): SampledToken =>
    top === undefined ? { token } : { token, logprob: likelihoodOf(token, excerpt, top, (id) => bytesOf(id as Token)) };
  return {
    next(previous, position, tokens) {
      const seedAfter = (accepted: number): number => positionSeed(sampling.seed, position + accepted);
      const compute = (draft: Draft<Token>) => run.next(previous, seedAfter, draft);
      return verify(tokens, compute, sampled, options);
    },
    end: () => run.end(),
  };
}

/** Draws once from each row that `compute` reads. It reads no row behind a rejected token or an end. */
async function verify<Result>(
  tokens: readonly Token[],
  compute: (draft: Draft<Result>) => Promise<Result | null>,
  draw: (result: Result, accepted: number) => SampledToken,
  { history, isEnd }: SourceOptions,
): Promise<(SampledToken | null)[]> {
  const all: (SampledToken | null)[] = [];
  function accepts(result: Result | null, index: number): boolean {
    const drawn = result === null ? null : draw(result, index);
    const next = drawn === null || isEnd(drawn.token) ? null : drawn;
    all.push(next);
    if (next !== null) history.push(next.token);
    return next !== null && next.token === tokens[index];
  }
  const last = await compute({ tokens, accepts });
  // The row of a rejected token has been drawn from already.
  if (all.every((drawn, index) => drawn?.token === tokens[index])) accepts(last, all.length);
  return all;
}

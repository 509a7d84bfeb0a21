import { GgmlType, type Token } from 'node-llama-cpp';

import type { KvCacheType } from '#contract/gguf/memory-estimate.ts';
import { type GenerationRequest, type ModelTask, positionSeed } from '#contract/inference/generation.ts';

import { PenaltyHistory } from '../penalty-history.ts';
import { type Distribution, uniform } from '../token-sampler.ts';
import { createAnswerText } from './answer-text.ts';
import { engineDraw } from './engine-draw.ts';
import type { LoadedModel } from './engine.ts';
import type { GrammarState } from './grammar.ts';
import { distanceBetween } from './last-likelihoods.ts';
import type { PromptTokens } from './prompt.ts';
import { type Candidate, candidatesOf, deviationOf, FAR } from './token-deviation.ts';

export type AuditTask = Extract<ModelTask, { kind: 'audit' }>;

export interface ReplayOptions {
  readonly loaded: LoadedModel;
  /** @throws Failure */
  readonly grammarOf: (request: GenerationRequest, place: PromptTokens['place']) => GrammarState | undefined;
}

/** Logits that another order of adding up may make of itself, at one place and in the likelihoods behind the answer. */
interface Rounding {
  readonly place: number;
  readonly likelihoods: number;
}

/**
 * By the type of the weights, to which sums are rounded before they meet them. Measured between honest machines: docs/performance.md,
 * "Audits".
 */
const ROUNDING: ReadonlyMap<GgmlType | undefined, Rounding> = new Map([
  [GgmlType.F32, { place: 0, likelihoods: 0 }],
  [GgmlType.F16, { place: 0.015, likelihoods: 0 }],
  [GgmlType.BF16, { place: 0.03, likelihoods: 0.03 }],
]);
/**
 * Of all others, which meet eight bits. Nearly all of it is for answers that followed on a conversation: its earlier answers stood computed one by one,
 * and an auditor reads it as a whole.
 */
const TO_EIGHT_BITS: Rounding = { place: 0.2, likelihoods: 0.3 };
/** A quantized cache turns the smallest difference in a key or value into a whole quantization step. See docs/performance.md. */
const CACHE_ROUNDING: Readonly<Record<KvCacheType, Rounding>> = {
  f16: { place: 0, likelihoods: 0 },
  q8_0: { place: 0.1, likelihoods: 0.2 },
  q4_0: { place: 1, likelihoods: 1 },
};
/** Share of a distribution that no draw is measurably moved by. */
const NEGLIGIBLE = 1e-7;
/** So many of the likeliest that a grammar refuses may have been drawn on another machine where ours drew another token. */
const REFUSED = 64;

/** Of the tokens by which a model ends, the likeliest. */
const MOST_ENDS = 8;

/** An answer from its first place to the one behind its last token. */
export interface Replay {
  /** Whether a token that the sampler draws at a place is the one that stands there, or ends the model where the answer ends. */
  expects(place: number, drawn: number): boolean;
  /**
   * How far the next place is from what the model would have chosen. Called for each, one after the other.
   *
   * @param raw its distribution; not needed where the sampler drew what is expected
   */
  gap(drawn: number | null, raw: Distribution | undefined): number;
  /** How far likelihoods that were signed are from our own, beyond what arithmetic explains. */
  apart(signed: readonly number[], own: readonly number[]): number;
}

export function createReplay(
  { request, tokens, outcome }: AuditTask,
  { loaded, grammarOf }: ReplayOptions,
  { tokens: prompt, place }: PromptTokens,
): Replay {
  const { sampling } = request;
  const ofAnswer = grammarOf(request, place);
  const text = createAnswerText({ loaded, request, place });
  let grammar = text.thinking ? undefined : ofAnswer;
  const history = new PenaltyHistory(sampling, prompt);
  const ofWeights = ROUNDING.get(loaded.model.fileInsights.dominantTensorType) ?? TO_EIGHT_BITS;
  const ofCache = CACHE_ROUNDING[loaded.options.kvCache ?? 'f16'];
  const rounding = { place: ofWeights.place + ofCache.place, likelihoods: ofWeights.likelihoods + ofCache.likelihoods };
  // To a grammar an end that only the chat template knows is text: it may have refused the end that was drawn, and allowed another.
  const isAnyEndGood = ofAnswer === undefined || [...text.stopTokens].every((token) => loaded.model.isEogToken(token as Token));
  let position = 0;
  let stopped = false;

  /** Those that the grammar allows, the token among them, without a tail that does not count. */
  function allowedOf(all: readonly Candidate[], token: number): Candidate[] {
    // From the first that is allowed: a bias may put those before it so far ahead that the weights of the rest are rounded away.
    const sorted = all.slice(all.findIndex((candidate) => candidate.token === token || grammar?.allows(candidate.token) !== false));
    const top = sorted[0]?.logit ?? 0;
    // The nucleus is a share of the probabilities as they are before the temperature.
    const temperature = sampling.topP < 1 ? Math.max(1, sampling.temperature) : sampling.temperature || 1;
    const weightOf = ({ logit }: Candidate): number => Math.exp((logit - top) / temperature);
    let unseen = sorted.reduce((sum, candidate) => sum + weightOf(candidate), 0);
    let seen = 0;
    return sorted.filter((candidate) => {
      const weight = weightOf(candidate);
      const isAllowed = candidate.token === token || (unseen > seen * NEGLIGIBLE && grammar?.allows(candidate.token) !== false);
      unseen -= weight;
      if (isAllowed) seen += weight;
      return isAllowed;
    });
  }

  function gapOf(drawn: number | null, raw: Distribution | undefined, wanted: (token: number) => boolean): number {
    if (raw === undefined) return drawn === null || grammar?.allows(drawn) === false ? FAR : 0;
    const sorted = candidatesOf(raw, sampling, history.counts);
    // Several may be as good: a model has more than one end, and behind a whole JSON object nothing else may stand.
    const good = sorted.filter((candidate) => wanted(candidate.token)).slice(0, MOST_ENDS);
    return Math.min(FAR, ...good.map(({ token }) => gapTo(token, drawn, sorted)));
  }

  function gapTo(token: number, drawn: number | null, sorted: readonly Candidate[]): number {
    const held = grammar;
    const [first, second] = drawsOf(request, position);
    if (held === undefined) return deviationOf(sorted, token, sampling, first);
    if (!held.allows(token)) return FAR;
    const masked = deviationOf(allowedOf(sorted, token), token, sampling, sampling.logprobs === undefined ? second : first);
    if (sampling.logprobs !== undefined || sampling.temperature === 0) return masked;
    // The engine draws without the grammar first, and again with it when the grammar refuses what came.
    const refused = sorted.slice(0, REFUSED).filter((other) => !held.allows(other.token));
    const fromRefused = (): number => Math.min(FAR, ...refused.map((other) => deviationOf(sorted, other.token, sampling, first)));
    const again = drawn !== null && !held.allows(drawn) ? 0 : fromRefused();
    return Math.min(deviationOf(sorted, token, sampling, first), Math.max(again, masked));
  }

  return {
    expects: (place, drawn) =>
      place < tokens.length ? drawn === tokens[place] : outcome === 'length' || (isAnyEndGood && text.isEnd(drawn)),
    gap(drawn, raw) {
      const token = tokens[position];
      if (token === undefined) return outcome === 'length' || stopped ? 0 : Math.max(0, gapOf(drawn, raw, text.isEnd) - rounding.place);
      const gap = stopped || text.isEnd(token) ? FAR : gapOf(drawn, raw, (other) => other === token);
      if (gap < FAR) grammar?.accept(token);
      history.push(token);
      stopped ||= text.push(token).stopped;
      grammar = text.thinking ? undefined : ofAnswer;
      position += 1;
      return Math.max(0, gap - rounding.place);
    },
    apart: (signed, own) => Math.max(0, distanceBetween(signed, own) - rounding.likelihoods),
  };
}

/** What the sampler drew at a position, first and when it had to draw again. Null where only the run as a whole had a seed. */
function drawsOf({ sampling }: Pick<GenerationRequest, 'sampling'>, position: number): [number | null, number | null] {
  if (sampling.logprobs !== undefined) return [uniform(sampling.seed, position), null];
  if (sampling.seedPerPosition !== true) return [null, null];
  const seed = positionSeed(sampling.seed, position);
  return [engineDraw(seed), engineDraw(seed, 1)];
}

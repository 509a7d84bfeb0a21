import type { Token } from 'node-llama-cpp';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { positionSeed } from '#contract/inference/sampling.ts';

import { PenaltyHistory } from '../../penalty-history.ts';
import type { Distribution } from '../../token-sampler.ts';
import { createAnswerText } from '../text/answer-text.ts';
import { engineDraw } from './engine-draw.ts';
import type { LoadedModel } from '../loaded-model.ts';
import type { GrammarState } from '../sequence.ts';
import type { PromptTokens } from '../text/prompt.ts';
import { besideDraw, type Candidate, candidatesOf, deviationOf, MAX_DEVIATION } from './token-deviation.ts';

export type AuditTask = Extract<ModelTask, { kind: 'audit' }>;

export interface ReplayOptions {
  readonly loaded: LoadedModel;
  /** @throws Failure */
  readonly grammarOf: (request: GenerationRequest, place: PromptTokens['place']) => GrammarState | undefined;
}

/** A share of the probability mass that is too small to affect a draw. */
const NEGLIGIBLE = 1e-7;
/**
 * The audited device may have first sampled a token that the grammar rejected. The audit looks for it among this many top tokens, and next
 * to the token that this machine sampled.
 */
const REJECTED_TOP_TOKENS = 64;

/** The number of end tokens that are considered, the likeliest first. */
const MAX_END_TOKENS = 8;

/** Checks a completion position by position, including the position after its last token. */
export interface Replay {
  /** Whether the drawn token is the completion's token at this position, or an acceptable end after its last token. */
  expects(place: number, drawn: number): boolean;
  /**
   * The deviation of the next token from what the model would have chosen. Call it once per position, in order.
   *
   * @param raw the distribution at the position; not needed if the sampler drew the expected token
   */
  gap(drawn: number | null, raw: Distribution | undefined): number;
}

export function createReplay(
  { request, tokens, outcome }: AuditTask,
  { loaded, grammarOf }: ReplayOptions,
  { tokens: prompt, place }: PromptTokens,
): Replay {
  const { sampling } = request;
  const answerGrammar = grammarOf(request, place);
  const text = createAnswerText({ loaded, request, place });
  let grammar = text.thinking ? undefined : answerGrammar;
  const history = new PenaltyHistory(sampling, prompt);
  // A grammar treats an end token that only the chat template knows as text, so it may have rejected the drawn end and allowed another.
  const isAnyEndGood = answerGrammar === undefined || [...text.stopTokens].every((token) => loaded.model.isEogToken(token as Token));
  let position = 0;
  let stopped = false;

  /** The candidates that the grammar allows, always including `token`, without the negligible tail. */
  function allowedOf(all: readonly Candidate[], token: number): Candidate[] {
    // Start at the first allowed token. A bias may put rejected ones so far ahead that the other weights would round to zero.
    const sorted = all.slice(all.findIndex((candidate) => candidate.token === token || grammar?.allows(candidate.token) !== false));
    const top = sorted[0]?.logit ?? 0;
    // Top-p applies to the probabilities before the temperature does.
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
    const forced = text.budget?.forced;
    if (forced !== undefined) return wanted(forced) && grammar?.allows(forced) !== false ? 0 : MAX_DEVIATION;
    if (raw === undefined) return drawn === null || grammar?.allows(drawn) === false ? MAX_DEVIATION : 0;
    const sorted = candidatesOf(raw, sampling, history.counts);
    // Several tokens may be acceptable: a model has more than one end token, and only those may follow a complete JSON object.
    const good = sorted.filter((candidate) => wanted(candidate.token)).slice(0, MAX_END_TOKENS);
    return Math.min(MAX_DEVIATION, ...good.map(({ token }) => gapTo(token, drawn, sorted)));
  }

  function gapTo(token: number, drawn: number | null, sorted: readonly Candidate[]): number {
    const activeGrammar = grammar;
    const seed = positionSeed(sampling.seed, position);
    const first = engineDraw(seed);
    if (activeGrammar === undefined) return deviationOf(sorted, token, sampling, first);
    if (!activeGrammar.allows(token)) return MAX_DEVIATION;
    const masked = deviationOf(allowedOf(sorted, token), token, sampling, engineDraw(seed, 1));
    if (sampling.temperature === 0) return masked;
    // The engine first draws without the grammar, and draws again with it if the grammar rejects the token.
    const isRefused = (other: Candidate): boolean => !activeGrammar.allows(other.token);
    const fromRefused = (): number => {
      const refused = [...sorted.slice(0, REJECTED_TOP_TOKENS).filter(isRefused), ...besideDraw(sorted, drawn, sampling, isRefused)];
      return Math.min(MAX_DEVIATION, ...refused.map((other) => deviationOf(sorted, other.token, sampling, first)));
    };
    const again = drawn !== null && !activeGrammar.allows(drawn) ? 0 : fromRefused();
    return Math.min(deviationOf(sorted, token, sampling, first), Math.max(again, masked));
  }

  return {
    expects: (place, drawn) =>
      place < tokens.length ? drawn === tokens[place] : outcome === 'length' || (isAnyEndGood && text.isEnd(drawn)),
    gap(drawn, raw) {
      const token = tokens[position];
      if (token === undefined) return outcome === 'length' || stopped ? 0 : gapOf(drawn, raw, text.isEnd);
      const gap = stopped || text.isEnd(token) ? MAX_DEVIATION : gapOf(drawn, raw, (other) => other === token);
      if (gap < MAX_DEVIATION) grammar?.accept(token);
      history.push(token);
      stopped ||= text.push(token).stopped;
      grammar = text.thinking ? undefined : answerGrammar;
      position += 1;
      return gap;
    },
  };
}

import type { LlamaContextSequence, Token } from 'node-llama-cpp';

import { MAX_LIKELIHOODS } from '#contract/receipts/answer-receipt.ts';

import type { Turns } from './rounds.ts';
import { FAR } from './token-deviation.ts';

const LIKELIEST = { temperature: 1, topK: MAX_LIKELIHOODS, topP: 1, minP: 0 };
/** Digits behind the point: a thousandth of what two machines may differ by. */
const PRECISION = 1e5;
/** Less than this counts as this: the engine's floats end soon behind it, on one machine earlier than on another. */
const LEAST = 1e-30;

/** The last token of an answer, and its place among all of the sequence. */
export interface LastToken {
  readonly token: Token;
  readonly at: number;
}

/**
 * How likely the model finds the likeliest tokens behind the last one of an answer: natural logarithms, likeliest first. They depend on every weight
 * and on every token before, so that another quantisation gives others even where it chose the same tokens. Both who answers and who audits
 * compute that last token by itself, and so alike. Undefined for recurrent models: to forget one token they would have to read everything again.
 */
export async function lastLikelihoods(
  sequence: LlamaContextSequence,
  { token, at }: LastToken,
  rounds: Turns,
): Promise<number[] | undefined> {
  const { isRecurrent, isHybrid } = sequence.model.fileInsights;
  if (isRecurrent || isHybrid) return undefined;
  const end = sequence.nextTokenIndex;
  if (end > at) await sequence.eraseContextTokenRanges([{ start: at, end }]);
  if (sequence.nextTokenIndex !== at) return undefined;
  const wanted = { generateNext: { probabilities: true, options: LIKELIEST } };
  const [result] = await rounds.take(1, () => sequence.controlledEvaluate([[token, wanted]]));
  const found = [...(result?.next.probabilities?.values() ?? [])].sort((a, b) => b - a);
  return found.map((probability) => Math.min(0, Math.round(Math.log(Math.max(probability, LEAST)) * PRECISION) / PRECISION));
}

/** How far apart two such lists are: the root of the mean square, in logits. */
export function distanceBetween(signed: readonly number[], own: readonly number[]): number {
  if (signed.length !== own.length || own.length === 0) return FAR;
  const squares = own.reduce((sum, value, i) => sum + (value - (signed[i] ?? 0)) ** 2, 0);
  return Math.min(FAR, Math.sqrt(squares / own.length));
}

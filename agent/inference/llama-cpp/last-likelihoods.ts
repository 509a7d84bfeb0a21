import type { Token } from 'node-llama-cpp';

import { MAX_LIKELIHOODS } from '#contract/receipts/answer-receipt.ts';

import type { GenerationRounds } from './rounds.ts';
import type { Sequence } from './sequence.ts';
import { MAX_DEVIATION } from './audit/token-deviation.ts';

const LIKELIEST = { temperature: 1, topK: MAX_LIKELIHOODS, topP: 1, minP: 0 };
/** Likelihoods are rounded to five decimal places, a thousandth of the difference that two machines may have. */
const PRECISION = 1e5;
/** Smaller probabilities are raised to this, because the engine's floats underflow soon after, at a point that depends on the machine. */
const MIN_PROBABILITY = 1e-30;

/** The last token of a completion, and its position in the sequence. */
export interface LastToken {
  readonly token: Token;
  readonly at: number;
}

/**
 * The log-probabilities of the likeliest tokens after a completion's last token, in descending order. They depend on every weight and every
 * earlier token, so another quantization gives other values even if it chose the same tokens. A device and its auditor both compute the
 * last token separately, so that they round alike.
 *
 * Undefined for recurrent and hybrid models, which would have to reread everything to erase one token.
 */
export async function lastLikelihoods(
  sequence: Sequence,
  { token, at }: LastToken,
  batches: GenerationRounds,
): Promise<number[] | undefined> {
  if (sequence.isRecurrent) return undefined;
  if (sequence.length > at) await sequence.truncate(at);
  if (sequence.length !== at) return undefined;
  const [result] = await batches.take(1, () => sequence.predict([{ token, read: { result: 'distribution', sampler: LIKELIEST } }]));
  const found = [...(result?.distribution?.values() ?? [])].sort((a, b) => b - a);
  return found.map((probability) => Math.min(0, Math.round(Math.log(Math.max(probability, MIN_PROBABILITY)) * PRECISION) / PRECISION));
}

/** The root mean square difference of two lists of likelihoods, in logits. */
export function distanceBetween(signed: readonly number[], own: readonly number[]): number {
  if (signed.length !== own.length || own.length === 0) return MAX_DEVIATION;
  const squares = own.reduce((sum, value, i) => sum + (value - (signed[i] ?? 0)) ** 2, 0);
  return Math.min(MAX_DEVIATION, Math.sqrt(squares / own.length));
}

import type { Token } from 'node-llama-cpp';

import type { GenerationRounds } from './rounds.ts';
import type { Acquired } from './sequence-pool.ts';
import type { Sequence } from './sequence.ts';
import type { MarkedPrompt } from './text/prompt-marks.ts';

/** A checkpoint, a saved copy of the model's state, must spare this many tokens from being read again to repay its cost. */
const MIN_CHECKPOINT_TOKENS = 64;
/** A long text is often sent again with another question of at most this length at its end. */
const QUESTION_TOKENS = 256;

interface PrefillOptions {
  /** Schedules the engine's batches. */
  readonly rounds: GenerationRounds;
  readonly cancelled: AbortSignal;
}

/**
 * Appends tokens to the sequence piece by piece, and stops early on a cancellation.
 *
 * @param alone gives each piece its own batch
 */
export async function prefill(
  sequence: Sequence,
  pieces: readonly (readonly Token[])[],
  { rounds, cancelled }: PrefillOptions,
  alone = false,
): Promise<void> {
  for (const piece of pieces) {
    if (cancelled.aborted) return;
    await rounds.take(piece.length, () => sequence.append(piece), alone);
  }
}

/**
 * If the sequence needs checkpoints, reads the prompt up to its reply, and saves one wherever a later prompt is likely to differ: after the
 * system message, where this prompt differed from the last, before the end of a long text, and before the reply.
 */
export async function prefillCheckpoints(
  { sequence, cached, shared }: Acquired,
  prompt: MarkedPrompt,
  options: PrefillOptions,
): Promise<void> {
  const { tokens, replyAt, followsUser } = prompt;
  if (!sequence.hasCheckpoints || replyAt < Math.max(cached, MIN_CHECKPOINT_TOKENS)) return;
  async function saveAt(length: number, isOfUser: boolean): Promise<void> {
    await prefill(sequence, options.rounds.piecesOf(tokens.slice(sequence.length, length)), options);
    if (sequence.length === length) await sequence.checkpoint(isOfUser);
  }
  const earlier = [shared, ...(cached === 0 ? [await prompt.systemLength()] : []), replyAt - QUESTION_TOKENS];
  for (const length of earlier.sort((a, b) => a - b))
    if (length >= sequence.length + MIN_CHECKPOINT_TOKENS && length < replyAt) await saveAt(length, false);
  await saveAt(replyAt, followsUser);
}

import type { Token } from 'node-llama-cpp';

import type { Turns } from './rounds.ts';
import type { Sequence } from './sequence.ts';

/**
 * Appends tokens to the sequence piece by piece, and stops early on a cancellation.
 *
 * @param alone gives each piece its own batch
 */
export async function prefill(
  sequence: Sequence,
  pieces: readonly (readonly Token[])[],
  { rounds, cancelled }: { readonly rounds: Turns; readonly cancelled: AbortSignal },
  alone = false,
): Promise<void> {
  for (const piece of pieces) {
    if (cancelled.aborted) return;
    await rounds.take(piece.length, () => sequence.append(piece), alone);
  }
}

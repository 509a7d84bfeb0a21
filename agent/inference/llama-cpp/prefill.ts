import type { LlamaContextSequence, Token } from 'node-llama-cpp';

import type { Turns } from './rounds.ts';

/**
 * Computes tokens behind what the sequence holds, piece by piece, until nobody wants them any more.
 *
 * @param alone with nothing else in their batches
 */
export async function prefill(
  sequence: LlamaContextSequence,
  pieces: readonly (readonly Token[])[],
  { rounds, cancelled }: { readonly rounds: Turns; readonly cancelled: AbortSignal },
  alone = false,
): Promise<void> {
  for (const piece of pieces) {
    if (cancelled.aborted) return;
    await rounds.take(piece.length, () => sequence.evaluateWithoutGeneratingNewTokens([...piece]), alone);
  }
}

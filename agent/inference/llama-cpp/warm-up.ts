import type { LlamaContext, LlamaModel, Token } from 'node-llama-cpp';

import { WARM_UP_DRAFT_ROWS } from './drafts/draft-planner.ts';

/** The prompt lengths that use a GPU's kernels for prompts. Vulkan has one for 33 to 64 rows, and another for more. */
export function warmUpPromptRows(contextSize: number): number[] {
  return [40, 72].map((rows) => Math.min(rows, contextSize - 2));
}

/**
 * Generates a few tokens and discards them. GPU kernels are compiled on first use, which takes seconds, or minutes on a card that is newer
 * than the engine. That time should be spent during loading, not in the first request.
 */
export async function warmUp(model: LlamaModel, context: LlamaContext): Promise<void> {
  const { bos, eos } = model.tokens;
  const promptOf = (length: number): Token[] => Array.from({ length }, () => bos ?? eos ?? (0 as Token));
  const sequence = context.getSequence();
  for (const rows of warmUpPromptRows(context.contextSize)) {
    let generated = 0;
    // The second token is the first that is computed in a batch of one row.
    for await (const _token of sequence.evaluate(promptOf(rows), { temperature: 0, yieldEogToken: true })) if (++generated === 2) break;
    await sequence.clearHistory();
  }
  for (const rows of WARM_UP_DRAFT_ROWS)
    await sequence.controlledEvaluate(promptOf(rows).map((token) => [token, { generateNext: { token: true } }]));
  await sequence.dispose();
}

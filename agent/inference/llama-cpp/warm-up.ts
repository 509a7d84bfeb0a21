import type { LlamaContext, LlamaModel, Token } from 'node-llama-cpp';

/** Enough that a prompt is computed as prompts are, not token by token. */
const PROMPT_TOKENS = 40;

/**
 * Computes a few tokens for nobody. A GPU's programs are compiled when they are first used, which takes seconds, and minutes on a card that
 * is newer than the engine: that belongs to loading, not to somebody's first answer.
 */
export async function warmUp(model: LlamaModel, context: LlamaContext): Promise<void> {
  const { bos, eos } = model.tokens;
  const prompt = Array.from({ length: PROMPT_TOKENS }, (): Token => bos ?? eos ?? (0 as Token));
  const sequence = context.getSequence();
  let said = 0;
  // The second token is the first that is computed by itself.
  for await (const _token of sequence.evaluate(prompt, { temperature: 0, yieldEogToken: true })) if (++said === 2) break;
  await sequence.dispose();
}

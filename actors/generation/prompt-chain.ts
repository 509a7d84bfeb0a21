import type { GenerationRequest } from '#contract/inference/generation.ts';

/** Prompts are compared in blocks of this length. */
const BLOCK_CHARACTERS = 128;

/**
 * The start of a prompt as a chain of hashes: entry i covers the first (i + 1) · 128 characters. Two prompts share a prefix as far as their
 * chains are equal. Only hashes are kept, so no prompt text stays in memory, and a collision costs only a prefill.
 */
export type PromptChain = readonly number[];

type Prompt = Pick<GenerationRequest, 'messages' | 'prompt' | 'toolUse'>;

/** The texts that determine a prompt's tokens, with the last message at the end, so that a chat's next prompt has this one as its prefix. */
function textsOf({ messages = [], prompt, toolUse }: Prompt): readonly string[] {
  const texts = toolUse === undefined ? [] : [JSON.stringify(toolUse.tools)];
  for (const { role, content, toolCalls, toolCallId } of messages) {
    texts.push(role, content);
    if (toolCalls !== undefined || toolCallId !== undefined) texts.push(JSON.stringify([toolCalls, toolCallId]));
  }
  if (prompt !== undefined) texts.push(typeof prompt === 'string' ? prompt : prompt.join(' '));
  return texts;
}

/** The chains of two tenants never share a prefix, because no replica reuses one tenant's cache for another. */
export function promptChain(request: Prompt, tenant = ''): PromptChain {
  const chain: number[] = [];
  // FNV-1a over UTF-16 units, continued from block to block.
  let hash = 0x811c_9dc5;
  for (let i = 0; i < tenant.length; i++) hash = Math.imul(hash ^ tenant.charCodeAt(i), 0x0100_0193);
  // A separator that no tenant name contains, so that a prompt cannot imitate the rest of a longer name.
  hash = Math.imul(hash ^ 0x20, 0x0100_0193);
  let length = 0;
  for (const text of textsOf(request)) {
    for (let i = 0; i < text.length; i++) {
      hash = Math.imul(hash ^ text.charCodeAt(i), 0x0100_0193);
      length += 1;
      if (length % BLOCK_CHARACTERS === 0) chain.push(hash);
    }
  }
  return chain;
}

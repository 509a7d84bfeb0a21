import type { GenerationRequest } from '#contract/inference/generation.ts';

/** Characters that are compared at once. */
const BLOCK = 128;

/**
 * The beginning of a prompt as a chain of hashes: entry i stands for the first (i + 1) · 128 characters. Two prompts begin alike for as long
 * as their chains do. Hashes only: what people wrote does not stay here, and a collision costs a prefill and nothing else.
 */
export type PromptChain = readonly number[];

/** What the tokens of a prompt depend on, the last turn at the end: the next turn of a chat begins like this one. */
function textsOf({ messages = [], prompt, toolUse }: GenerationRequest): readonly string[] {
  const texts = toolUse === undefined ? [] : [JSON.stringify(toolUse.tools)];
  for (const { role, content, toolCalls, toolCallId } of messages) {
    texts.push(role, content);
    if (toolCalls !== undefined || toolCallId !== undefined) texts.push(JSON.stringify([toolCalls, toolCallId]));
  }
  if (prompt !== undefined) texts.push(typeof prompt === 'string' ? prompt : prompt.join(' '));
  return texts;
}

/** Prompts of two tenants never begin alike: no replica uses one for the other. */
export function promptChain(request: GenerationRequest, tenant = ''): PromptChain {
  const chain: number[] = [];
  // FNV-1a over UTF-16 units, going on from block to block.
  let hash = 0x811c_9dc5;
  for (let i = 0; i < tenant.length; i++) hash = Math.imul(hash ^ tenant.charCodeAt(i), 0x0100_0193);
  // No name has this character, so no text can stand for the rest of a longer one.
  hash = Math.imul(hash ^ 0x20, 0x0100_0193);
  let length = 0;
  for (const text of textsOf(request)) {
    for (let i = 0; i < text.length; i++) {
      hash = Math.imul(hash ^ text.charCodeAt(i), 0x0100_0193);
      length += 1;
      if (length % BLOCK === 0) chain.push(hash);
    }
  }
  return chain;
}

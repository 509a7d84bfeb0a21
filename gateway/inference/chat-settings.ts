import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import { parseExactJson } from '#contract/inference/exact-json.ts';
import { GenerationRequest } from '#contract/inference/generation.ts';
import { isLevel } from '#contract/inference/reasoning-effort.ts';

import { checkFinal } from './request/final-check.ts';

/** Applies the model's system prompt, effort, template variables and template to a conversation. @throws as `checkFinal` */
export function withChatSettings(asked: GenerationRequest, found: FoundModel | null): GenerationRequest {
  if (asked.messages === undefined) return asked;
  const { reasoningBudget = Infinity, ...rest } = asked;
  const request: GenerationRequest = rest;
  const { system, effort, templateVariables, template } = found?.settings ?? {};
  if (system !== undefined && asked.messages[0]?.role !== 'system')
    request.messages = [{ role: 'system', content: system }, ...asked.messages];
  if (effort !== undefined && (asked.thinking === 'auto' || (asked.thinking === 'on' && isLevel(effort)))) request.thinking = effort;
  if (request.thinking !== 'none' && reasoningBudget < asked.sampling.maxTokens) request.reasoningBudget = reasoningBudget;
  if (template !== undefined) request.template = template;
  if (templateVariables !== undefined) {
    const sets = [templateVariables, asked.templateArguments ?? '{}'].map((json) => parseExactJson(json));
    request.templateArguments = JSON.stringify(Object.assign({}, ...sets));
  }
  // `chatRevision` 2 selects the agents' newer handling of chats, which MiniMax M3 needs even for plain replies.
  if (isRevised(request) || found?.architecture === 'minimax-m3') request.chatRevision = 2;
  return (system ?? templateVariables ?? template) === undefined ? request : checkFinal(GenerationRequest, request);
}

/** Whether the request needs `chatRevision`. Others omit it, so that agents of version 0.2.0 can continue and audit them. */
function isRevised({ messages = [], thinking, toolUse, templateArguments, template, reasoningBudget }: GenerationRequest): boolean {
  if ((toolUse ?? templateArguments ?? template ?? reasoningBudget) !== undefined) return true;
  return thinking === 'on' || isLevel(thinking) || messages.some(({ toolCalls }) => toolCalls !== undefined);
}

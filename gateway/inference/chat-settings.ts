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
  return (system ?? templateVariables ?? template) === undefined ? request : checkFinal(GenerationRequest, request);
}

import { z } from 'zod';

import { MAX_TEMPLATE_ARGUMENTS, type Thinking } from '#contract/inference/generation.ts';
import { EFFORT_LEVELS } from '#contract/inference/reasoning-effort.ts';

import { refuse } from './bad-request.ts';
import { optional, ReasoningBudget, Text } from './schema-parts.ts';

/** The fields with which clients enable or disable reasoning and send earlier reasoning back. */

export const Effort = z.enum(['none', ...EFFORT_LEVELS]);

/** The names of the reasoning budget at vLLM, at Qwen and in llama.cpp. */
export const BudgetFields = {
  thinking_token_budget: ReasoningBudget,
  thinking_budget: ReasoningBudget,
  thinking_budget_tokens: ReasoningBudget,
  reasoning_budget_tokens: ReasoningBudget,
  reasoning_budget: ReasoningBudget,
};

export const ThinkingFields = {
  ...BudgetFields,
  /** OpenAI's. */
  reasoning_effort: optional(Effort),
  /** OpenRouter's. */
  reasoning: optional(z.strictObject({ effort: optional(Effort), enabled: optional(z.boolean()), max_tokens: ReasoningBudget })),
  /** Ollama's. */
  think: optional(z.union([z.boolean(), Effort])),
  /** Qwen has `enable_thinking`. GLM, Kimi and DeepSeek have `thinking`. */
  enable_thinking: optional(z.boolean()),
  thinking: optional(z.strictObject({ type: z.enum(['enabled', 'adaptive', 'disabled']), budget_tokens: ReasoningBudget })),
  /** llama.cpp's and vLLM's: variables for the chat template. These three control reasoning in every engine. */
  chat_template_kwargs: optional(
    z.looseObject({ enable_thinking: optional(z.boolean()), thinking: optional(z.boolean()), reasoning_effort: optional(Effort) }),
  ),
  /** vLLM's: the template variable of this name. */
  documents: optional(z.array(z.union([Text, z.record(z.string(), z.unknown())]))),
};
type ThinkingBody = { readonly [K in keyof typeof ThinkingFields]?: z.output<(typeof ThinkingFields)[K]> };

/** The reasoning in an assistant message. Servers and clients use different names for it. */
export const ReasoningFields = {
  reasoning_content: optional(Text),
  reasoning: optional(Text),
  /** Ollama's string, or claude-code-router's object. */
  thinking: optional(z.union([Text, z.strictObject({ content: Text, signature: optional(Text) })])),
};
type ReasoningBody = { readonly [K in keyof typeof ReasoningFields]?: z.output<(typeof ReasoningFields)[K]> };

export function reasoningOf({ reasoning_content: content, reasoning, thinking }: ReasoningBody): { thoughts?: string } {
  const thoughts = content ?? reasoning ?? (typeof thinking === 'string' ? thinking : thinking?.content) ?? '';
  return thoughts === '' ? {} : { thoughts };
}

/** @throws BadChatRequest for a field that contradicts an earlier one */
export function thinkingOf(body: ThinkingBody): Thinking {
  const { reasoning_effort: effort, reasoning, enable_thinking: enabled, thinking: given, think, chat_template_kwargs: template } = body;
  if ((effort ?? reasoning ?? enabled ?? given ?? think ?? template) == null) return 'auto';
  const sources: [string, Thinking | null | undefined][] = [
    ['reasoning_effort', effort],
    ['reasoning.effort', reasoning?.effort],
    ['chat_template_kwargs.reasoning_effort', template?.reasoning_effort],
    ['think', typeof think === 'string' ? think : ofSwitch(think)],
    ['reasoning.enabled', ofSwitch(reasoning?.enabled)],
    ['enable_thinking', ofSwitch(enabled)],
    ['thinking.type', given == null || given.type === 'adaptive' ? undefined : ofSwitch(given.type === 'enabled')],
    ['chat_template_kwargs.enable_thinking', ofSwitch(template?.enable_thinking)],
    ['chat_template_kwargs.thinking', ofSwitch(template?.thinking)],
  ];
  let thinking: Thinking = 'auto';
  for (const [param, setting] of sources) {
    if (setting == null || setting === thinking) continue;
    // An explicit effort is more specific than `on`.
    if (setting === 'on' && thinking !== 'auto' && thinking !== 'none') continue;
    if (thinking !== 'auto') return refuse(param, 'conflicts with another reasoning field');
    thinking = setting;
  }
  return thinking;
}

/** The variables that `thinkingOf` does not cover. */
export function templateArgumentsOf(body: ThinkingBody): { templateArguments?: string } {
  const { enable_thinking: _enabled, thinking: _thinking, reasoning_effort: _effort, ...others } = body.chat_template_kwargs ?? {};
  if (body.documents?.length) others['documents'] = body.documents.map((each) => (typeof each === 'string' ? { text: each } : each));
  if (Object.keys(others).length === 0) return {};
  const templateArguments = JSON.stringify(others);
  if (templateArguments.length <= MAX_TEMPLATE_ARGUMENTS) return { templateArguments };
  return refuse(
    body.documents?.length ? 'documents' : 'chat_template_kwargs',
    `expected at most ${MAX_TEMPLATE_ARGUMENTS.toLocaleString('en')} characters`,
  );
}

export function budgetOf(body: ThinkingBody): number | null | undefined {
  const named = (Object.keys(BudgetFields) as (keyof typeof BudgetFields)[]).map((name) => body[name]).find((budget) => budget != null);
  // The chat template of the Seed models reads this variable too.
  const variable = ReasoningBudget.safeParse(body.chat_template_kwargs?.['thinking_budget']).data;
  return named ?? body.reasoning?.max_tokens ?? body.thinking?.budget_tokens ?? variable;
}

function ofSwitch(on: boolean | null | undefined): Thinking | undefined {
  return on == null ? undefined : on ? 'on' : 'none';
}

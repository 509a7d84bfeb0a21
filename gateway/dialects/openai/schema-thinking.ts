import { z } from 'zod';

import { MAX_TEMPLATE_ARGUMENTS, type Thinking } from '#contract/inference/generation.ts';
import { optional, Text } from '#gateway/inference/request/schema-parts.ts';

/** The fields with which clients enable or disable reasoning and send earlier reasoning back. */

export const Effort = z.enum(['none', 'minimal', 'low', 'medium', 'high', 'xhigh', 'max']);

export const ThinkingFields = {
  /** OpenAI's. */
  reasoning_effort: optional(Effort),
  /** OpenRouter's. */
  reasoning: optional(z.strictObject({ effort: optional(Effort), enabled: optional(z.boolean()) })),
  /** Qwen has `enable_thinking`. GLM, Kimi and DeepSeek have `thinking`. */
  enable_thinking: optional(z.boolean()),
  thinking: optional(z.strictObject({ type: z.enum(['enabled', 'adaptive', 'disabled']) })),
  /** llama.cpp's and vLLM's: variables for the chat template. These three control reasoning in every engine. */
  chat_template_kwargs: optional(
    z.looseObject({ enable_thinking: optional(z.boolean()), thinking: optional(z.boolean()), reasoning_effort: optional(Effort) }),
  ),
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

/** @param refuse called with a field that contradicts an earlier one; it throws */
export function thinkingOf(body: ThinkingBody, refuse: (param: string, why: string) => never): Thinking {
  const { reasoning_effort: effort, reasoning, enable_thinking: enabled, thinking: given, chat_template_kwargs: template } = body;
  if (effort == null && reasoning == null && enabled == null && given == null && template == null) return 'auto';
  const sources: [string, Thinking | undefined][] = [
    ['reasoning_effort', ofEffort(effort)],
    ['reasoning.effort', ofEffort(reasoning?.effort)],
    ['chat_template_kwargs.reasoning_effort', ofEffort(template?.reasoning_effort)],
    ['reasoning.enabled', ofSwitch(reasoning?.enabled)],
    ['enable_thinking', ofSwitch(enabled)],
    ['thinking.type', given == null || given.type === 'adaptive' ? undefined : ofSwitch(given.type === 'enabled')],
    ['chat_template_kwargs.enable_thinking', ofSwitch(template?.enable_thinking)],
    ['chat_template_kwargs.thinking', ofSwitch(template?.thinking)],
  ];
  let thinking: Thinking = 'auto';
  for (const [param, setting] of sources) {
    if (setting === undefined || setting === thinking) continue;
    // An explicit effort is more specific than `on`.
    if (setting === 'on' && thinking !== 'auto' && thinking !== 'none') continue;
    if (thinking !== 'auto') return refuse(param, 'conflicts with another reasoning field');
    thinking = setting;
  }
  return thinking;
}

/** The variables that `thinkingOf` does not cover. */
export function templateArgumentsOf(body: ThinkingBody, refuse: (param: string, why: string) => never): { templateArguments?: string } {
  const { enable_thinking: _enabled, thinking: _thinking, reasoning_effort: _effort, ...others } = body.chat_template_kwargs ?? {};
  if (Object.keys(others).length === 0) return {};
  const templateArguments = JSON.stringify(others);
  if (templateArguments.length <= MAX_TEMPLATE_ARGUMENTS) return { templateArguments };
  return refuse('chat_template_kwargs', `expected at most ${MAX_TEMPLATE_ARGUMENTS.toLocaleString('en')} characters`);
}

/** Chat templates know only low, medium and high. */
function ofEffort(effort: z.infer<typeof Effort> | null | undefined): Thinking | undefined {
  if (effort === 'xhigh' || effort === 'max') return 'high';
  return effort === 'minimal' ? 'low' : (effort ?? undefined);
}

function ofSwitch(on: boolean | null | undefined): Thinking | undefined {
  return on == null ? undefined : on ? 'on' : 'none';
}

import type { PromptBody } from './schema.ts';

/** Applies what the system messages of the beta API change: the tools, the effort, and whether their own text is still shown. */
export function withSystemChanges(body: PromptBody): PromptBody {
  let { tools, output_config: config } = body;
  const declared = [...(tools ?? [])];
  const newestUser = body.messages.findLastIndex(({ role }) => role === 'user');
  const messages = body.messages.map((message, index) => {
    if (message.role !== 'system') return message;
    if (message.output_config?.effort != null) config = { ...config, effort: message.output_config.effort };
    const blocks = typeof message.content === 'string' ? [] : message.content;
    for (const block of blocks) {
      if (!('tool' in block) || 'ignoredType' in block.tool) continue;
      const named = block.tool.type === 'tool_definition' ? block.tool.definition : block.tool;
      if ('ignoredType' in named) continue;
      if ('input_schema' in named) declared.push(named);
      const isNamed = (tool: (typeof declared)[number]): boolean => 'name' in tool && tool.name === named.name;
      const added = block.type === 'tool_addition' ? declared.filter(isNamed).slice(-1) : [];
      tools = [...(tools ?? []).filter((tool) => !isNamed(tool)), ...added];
    }
    if (message.clear_at === 'next_user_message' && index < newestUser) return { ...message, content: '' };
    return blocks.length === 0 ? message : { ...message, content: blocks.filter((block) => !('tool' in block)) };
  });
  return { ...body, messages, tools, output_config: config };
}

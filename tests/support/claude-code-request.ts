/** A request of the shape that Claude Code sends to `/v1/messages?beta=true` in the second request of a session. The texts are invented. */

export const CLAUDE_CODE_HEADERS = {
  'anthropic-version': '2023-06-01',
  'anthropic-beta': 'claude-code-20250219,interleaved-thinking-2025-05-14,context-management-2025-06-27',
  'anthropic-dangerous-direct-browser-access': 'true',
  'x-app': 'cli',
};

const CACHED = { cache_control: { type: 'ephemeral' } };

function toolOf(name: string): object {
  const properties = {
    a: { type: 'integer', exclusiveMinimum: 0, maximum: Number.MAX_SAFE_INTEGER, description: 'a number' },
    b: { type: 'number' },
    url: { type: 'string', format: 'uri' },
    answers: { type: 'object', propertyNames: { type: 'string' }, additionalProperties: { type: 'string' } },
    todos: { type: 'array', items: { type: 'object', properties: { status: { type: 'string', enum: ['pending', 'completed'] } } } },
  };
  const schema = { $schema: 'https://json-schema.org/draft/2020-12/schema', type: 'object', properties, required: ['a'] };
  return { name, description: `Uses ${name}. `.repeat(20), input_schema: { ...schema, additionalProperties: false } };
}

/** @param stamp the part of the system prompt that changes with every request */
export function claudeCodeRequest(model: string, { tools = 100, stamp = 'a5145' } = {}) {
  const names = Array.from({ length: tools }, (_, index) =>
    index === 0 ? 'Bash' : `mcp__a-server-whose-name-is-rather-long__a_tool_with_a_long_name_too_${index}`,
  );
  return {
    model,
    max_tokens: 64_000,
    stream: true,
    system: [
      { type: 'text', text: `x-anthropic-billing-header: cc_version=2.1.101.e51; cc_entrypoint=cli; cch=${stamp};` },
      { type: 'text', text: 'You are a coding agent.', ...CACHED },
      { type: 'text', text: 'Be brief.', ...CACHED },
    ],
    messages: [
      {
        role: 'user',
        content: [
          { type: 'text', text: '<system-reminder>No todos.</system-reminder>' },
          { type: 'text', text: 'List the files.' },
        ],
      },
      {
        role: 'assistant',
        content: [
          { type: 'thinking', thinking: 'Use Bash.', signature: 'EqQBCkYIBRgC' },
          { type: 'text', text: 'Listing.' },
          { type: 'tool_use', id: 'toolu_01', name: 'Bash', input: { a: 1 } },
        ],
      },
      { role: 'user', content: [{ type: 'tool_result', tool_use_id: 'toolu_01', content: 'a.txt', is_error: false, ...CACHED }] },
    ],
    tools: [...names.map(toolOf), { type: 'web_search_20250305', name: 'web_search', max_uses: 8 }],
    metadata: { user_id: `{"device_id":"${'0'.repeat(64)}","session_id":"1"}` },
    thinking: { type: 'adaptive' },
    output_config: { effort: 'high' },
    context_management: { edits: [{ type: 'clear_thinking_20251015', keep: 'all' }] },
  };
}

import { expect, it } from 'vitest';

import { ToolCallReader } from '#contract/inference/tool-call-reader.ts';

it.each(['get\\_x', 'get\nx', 'get\\u12'])('a tool call whose name %j is no JSON string stays text', (name) => {
  const text = `<tool_call>\n{"name": "${name}", "arguments": {}}\n</tool_call>`;
  const reader = new ToolCallReader();
  expect([...reader.push(text), ...reader.end()]).toEqual([{ type: 'content', text }]);
});

import { expect, it } from 'vitest';

import { parseResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { encodeReasoning } from '#gateway/inference/encoded-reasoning.ts';

it('reasoning of earlier messages is attached to the text or call that follows it', () => {
  const thought = (text: string): object => ({ type: 'reasoning', id: 'rs_1', summary: [], content: [{ type: 'reasoning_text', text }], status: 'completed', encrypted_content: null }); // prettier-ignore
  const input = [
    { role: 'user', content: 'one' },
    thought('first'),
    { type: 'message', role: 'assistant', content: [{ type: 'output_text', text: 'two' }] },
    thought('second'),
    { type: 'function_call', call_id: 'c', name: 'f', arguments: '{}' },
    { type: 'function_call', call_id: 'd', name: 'f', arguments: '{}' },
    { type: 'function_call_output', call_id: 'c', output: '3' },
    { type: 'function_call_output', call_id: 'd', output: '4' },
  ];
  const { chat, echo } = parseResponsesRequest({ model: 'tiny', input, reasoning: { effort: 'low', summary: 'auto' } }, () => 1);
  expect(chat.request).toMatchObject({
    thinking: 'low',
    messages: [
      { role: 'user', content: 'one' },
      { role: 'assistant', content: 'two', thoughts: 'first' },
      { role: 'assistant', content: '', thoughts: 'second', toolCalls: [{ id: 'c' }, { id: 'd' }] },
      { role: 'tool', content: '3' },
      { role: 'tool', content: '4' },
    ],
  });
  expect(echo['reasoning']).toEqual({ effort: 'low', summary: 'auto' });
});

it('accepts an earlier response with the fields that OpenAI’s client adds when parsing', () => {
  const output = { type: 'message', id: 'msg_1', role: 'assistant', status: 'completed', content: [{ type: 'output_text', text: 'two', annotations: [], logprobs: [] }] }; // prettier-ignore
  const called = { type: 'function_call', id: 'fc_1', call_id: 'c', name: 'f', arguments: '{"a":1}', status: 'completed' };
  const parse = (parsed: unknown): unknown => {
    const content = output.content.map((part) => ({ ...part, parsed }));
    const input = [
      { ...output, content },
      { ...called, parsed_arguments: parsed },
      { type: 'function_call_output', call_id: 'c', output: '3' },
    ];
    return parseResponsesRequest({ model: 'tiny', input }, () => 1).chat.request.messages;
  };
  const messages = [{ role: 'assistant', content: 'two', toolCalls: [{ id: 'c', name: 'f', arguments: '{"a":1}' }] }, { role: 'tool' }];
  // Streamed responses have a null there even if nothing was to be parsed.
  for (const parsed of [null, { a: 1 }]) expect(parse(parsed)).toMatchObject(messages);
});

it('accepts an earlier response with the nulls that the Python client adds', () => {
  const text = { type: 'output_text', text: 'two', annotations: [], logprobs: null, prompt_cache_breakpoint: null };
  const input = [
    { type: 'message', id: 'msg_1', role: 'assistant', status: 'completed', phase: null, content: [text] },
    { type: 'function_call', id: 'fc_1', call_id: 'c', name: 'f', arguments: '{}', status: 'completed', namespace: null, caller: null },
    { type: 'function_call_output', id: null, call_id: 'c', output: '3', status: null, caller: null },
  ];
  expect(parseResponsesRequest({ model: 'tiny', input }, () => 1).chat.request.messages).toEqual([
    { role: 'assistant', content: 'two', toolCalls: [{ id: 'c', name: 'f', arguments: '{}' }] },
    { role: 'tool', content: '3', toolCallId: 'c' },
  ]);
});

it.each([
  [
    { previous_response_id: 'resp_1' },
    'previous_response_id',
    "Previous response with id 'resp_1' not found. This grid does not store responses: send the whole conversation.",
  ],
  [
    { input: [{ type: 'item_reference', id: 'msg_1' }] },
    'input[0].id',
    "Item with id 'msg_1' not found. This grid does not store responses: send the whole conversation.",
  ],
  [
    { conversation: 'conv_1' },
    'conversation',
    "This grid does not store conversations: set 'previous_response_id', or send the whole conversation.",
  ],
])('explains what to do about a reference to something that is not stored: %j', (more, param, message) => {
  const parse = (): unknown => parseResponsesRequest({ model: 'tiny', input: 'one', ...more }, () => 1);
  expect(parse).toThrow(expect.objectContaining({ path: param, message: expect.stringContaining(message) as unknown }));
});

it.each([
  [{ type: 'compaction_trigger' }, 'type', /supported: "message", "function_call", "custom_tool_call", .*"item_reference"/],
  [{ type: 'function_call', call_id: 'c', arguments: '{}' }, 'name', /^Missing required parameter/],
])('refuses an unsupported item with its actual cause: %j', (item, param, message) => {
  const parse = (): unknown => parseResponsesRequest({ model: 'tiny', input: [{ role: 'user', content: 'one' }, item] }, () => 1);
  expect(parse).toThrow(expect.objectContaining({ path: `input[1].${param}`, message: expect.stringMatching(message) as unknown }));
});

it('accepts a top_logprobs that is null or zero', () => {
  const parse = (more: object): unknown => parseResponsesRequest({ model: 'tiny', input: 'one', ...more }, () => 1);
  for (const none of [null, 0]) expect(parse({ top_logprobs: none })).toEqual(parse({}));
  expect(() => parse({ top_logprobs: 2 })).toThrow('supported: 0');
});

/** What Codex 0.177 sends, shortened. */
const CODEX = {
  model: 'tiny',
  stream: true,
  input: [{ type: 'message', id: 'msg_1', role: 'user', content: [{ type: 'input_text', text: 'hi' }] }],
  tools: [
    { type: 'function', name: 'exec_command', description: 'Runs.', strict: false, parameters: { type: 'object', properties: {} } },
    {
      type: 'namespace',
      name: 'goals',
      description: 'Tools for goals.',
      tools: [
        { type: 'function', name: 'create', description: 'Makes one.', strict: false, parameters: { type: 'object', properties: {} } },
        { type: 'function', name: 'get', strict: false, parameters: { type: 'object', properties: {} } },
      ],
    },
  ],
  tool_choice: 'auto',
  parallel_tool_calls: true,
  reasoning: { summary: 'auto' },
  store: false,
  include: ['reasoning.encrypted_content'],
  prompt_cache_key: '01a2a07a',
  client_metadata: { session_id: '01a2a07a', 'x-codex-turn-metadata': '{"sandbox":"seccomp"}' },
};

it('accepts the metadata of OpenAI’s Codex, and its tools in namespaces', () => {
  const { chat, namespaces, encodesThoughts } = parseResponsesRequest(CODEX, () => 1);
  expect(chat.request.toolUse?.tools).toMatchObject([
    { name: 'exec_command', description: 'Runs.' },
    { name: 'goals__create', description: 'Tools for goals.\n\nMakes one.' },
    { name: 'goals__get' },
  ]);
  expect(namespaces).toEqual({ goals__create: 'goals', goals__get: 'goals' });
  expect(encodesThoughts).toBe(true);
});

it('an earlier call to a tool in a namespace maps back to that tool', () => {
  const call = { type: 'function_call', call_id: 'c', namespace: 'goals', name: 'create', arguments: '{}' };
  const input = [...CODEX.input, call, { type: 'function_call_output', call_id: 'c', output: '3' }];
  const { chat } = parseResponsesRequest({ ...CODEX, input }, () => 1);
  expect(chat.request.messages?.[1]?.toolCalls).toEqual([{ id: 'c', name: 'goals__create', arguments: '{}' }]);
});

it('skips the web search that Codex offers by default, and refuses tools that the grid would have to run', () => {
  const parse = (tool: object): ReturnType<typeof parseResponsesRequest> =>
    parseResponsesRequest({ ...CODEX, tools: [tool, ...CODEX.tools] }, () => 1);
  const { chat, ignored } = parse({ type: 'web_search', external_web_access: false });
  expect(chat.request.toolUse?.tools).toHaveLength(3);
  expect(ignored).toEqual(['prompt_cache_key', 'client_metadata', 'tools[].type=web_search']);
  expect(() => parse({ type: 'mcp', server_label: 'a' })).toThrow(expect.objectContaining({ path: 'tools[0].type' }));
  const untyped = [{ name: 'f' }];
  expect(() => parseResponsesRequest({ ...CODEX, tools: untyped }, () => 1)).toThrow(/^Missing required parameter: 'tools\[0\]\.type'\.$/);
});

it('an invalid tool in a namespace is reported with its path', () => {
  const parse = (tool: object): unknown => {
    const tools = [...CODEX.tools, { type: 'namespace', name: 'more', description: '', tools: [{ type: 'function', ...tool }] }];
    return parseResponsesRequest({ ...CODEX, tools }, () => 1);
  };
  const strict = { name: 'x', strict: true, parameters: { type: 'object', patternProperties: { a: {} } } };
  expect(() => parse(strict)).toThrow(expect.objectContaining({ path: expect.stringMatching(/^tools\[2\]\.tools\[0\]\.parameters/) }));
  expect(() => parse({ name: 'x y' })).toThrow(expect.objectContaining({ path: 'tools[2].tools[0].name' }));
  expect(() => parse({ name: 'x'.repeat(195) })).toThrow("'tools[2].name': has more than 200 characters with '__' and the name");
  expect(() => parse({ name: 'x'.repeat(194) })).not.toThrow();
});

it('reasoning sent back as encrypted_content alone is restored, unless another server encrypted it', () => {
  const thought = (encoded: string): unknown => {
    const input = [{ role: 'user', content: 'one' }, { type: 'reasoning', id: 'rs_1', summary: [], encrypted_content: encoded }, { role: 'assistant', content: 'two' }]; // prettier-ignore
    return parseResponsesRequest({ model: 'tiny', input }, () => 1).chat.request.messages?.[1];
  };
  expect(thought(encodeReasoning('Hm – first …'))).toEqual({ role: 'assistant', content: 'two', thoughts: 'Hm – first …' });
  // Servers that do not encrypt send an empty string.
  expect(thought('')).toEqual({ role: 'assistant', content: 'two' });
  expect(thought('gAAAAABo')).toEqual({ role: 'assistant', content: 'two' });
});

import { describe, expect, it } from 'vitest';

import { GenerationRequest } from '#contract/inference/generation.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import { callsAsText } from '#contract/inference/tool-text.ts';
import { CallReader, customArguments } from '#gateway/dialects/openai/custom-tools.ts';
import { parseResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { parseCompletionRequest } from '#gateway/dialects/openai/schema-others.ts';
import { parseEmbeddingRequest, parseRerankRequest } from '#gateway/dialects/openai/schema-search.ts';
import { type ChatRequest, parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { resumeOpenAiStream } from '#gateway/dialects/openai/stream-events.ts';

const seed = (): number => 1;
const user = { role: 'user', content: 'hi' };
const tool = (name: string): object => ({ type: 'function', function: { name } });
const refusalAt = (path: string): unknown => expect.objectContaining({ path });

function chat(fields: object): ChatRequest {
  const parsed = parseChatRequest({ model: 'm', messages: [user], ...fields }, seed);
  GenerationRequest.parse(parsed.request);
  return parsed;
}

describe('a field without effect', () => {
  it.each<[object, string[]]>([
    [{ num_ctx: 4_096, keep_alive: '5m', cache_prompt: true }, ['num_ctx', 'keep_alive', 'cache_prompt']],
    [{ user: 'u', metadata: { depth: 1 }, store: false, functions: [] }, ['user', 'metadata', 'store', 'functions']],
    [{ messages: [{ ...user, id: 7 }] }, ['messages[].id']],
    [{ messages: [{ role: 'user', content: [{ type: 'text', text: 'hi', cache_control: {} }] }] }, ['messages[].content[].cache_control']],
    [{ stream_options: { include_usage: true } }, ['stream_options']],
    [{ stream: true, stream_options: { continuous_usage_stats: true } }, ['stream_options.continuous_usage_stats']],
    [{ tools: [], tool_choice: 'auto', parallel_tool_calls: false }, ['tool_choice', 'parallel_tool_calls']],
    [{ tools: [{ type: 'web_search', search_context_size: 'low' }], tool_choice: 'none' }, ['tools[].type=web_search', 'tool_choice']],
    [{ top_logprobs: 2, options: { num_ctx: 9 } }, ['options.num_ctx', 'top_logprobs']],
    [{ max_tokens: 5, max_completion_tokens: -1 }, ['max_tokens']],
    [{ max_tokens: -1, stop: [''], repeat_penalty: 1, repetition_penalty: 0, unknown: null }, []],
    [{ constructor: 1, toString: {} }, ['constructor', 'toString']],
  ])('is reported and changes nothing: %j', (fields, ignored) => {
    expect(chat(fields).ignored).toEqual(ignored);
    expect(chat(fields).request).toEqual(chat({}).request);
  });

  it('is reported once for all messages, and stays in the caller’s body', () => {
    const messages = [1, 2].map((id) => Object.freeze({ ...user, id }));
    expect(chat({ messages: Object.freeze(messages) }).ignored).toEqual(['messages[].id']);
  });

  it('is not looked for inside a schema', () => {
    const parameters = { type: 'object', 'x-vendor': { id: 1 } };
    const { request, ignored } = chat({ tools: [{ type: 'function', function: { name: 'f', parameters, title: 'F' } }] });
    expect(request.toolUse?.tools[0]?.parameters).toBe(JSON.stringify(parameters));
    expect(ignored).toEqual(['tools[].function.title']);
  });

  it.each(['system', 'user', 'assistant'])('is not the name of one of several speakers with the role %s', (role) => {
    const { request, ignored } = chat({ messages: [...['Ann', 'Bob'].map((name) => ({ role, name, content: 'Yes.' })), user] });
    expect([request.messages?.map(({ content }) => content).join('\n'), ignored]).toEqual([
      expect.stringMatching(/^Ann:\s+Yes.\s+Bob:/),
      [],
    ]);
  });

  it('is reported by the other endpoints too', () => {
    expect(parseCompletionRequest({ model: 'm', prompt: 'a', n_keep: 1 }, seed).ignored).toEqual(['n_keep']);
    expect(parseEmbeddingRequest({ model: 'm', input: 'a', user: 'me' }).ignored).toEqual(['user']);
    expect(parseRerankRequest({ model: 'm', query: 'a', documents: [{ text: 'b', id: 1 }] }).ignored).toEqual(['documents[].id']);
    const input = [user, { type: 'web_search_call', id: 'ws_1' }, { type: 'reasoning', encrypted_content: 'gAAAA' }];
    const { ignored, chat: translated } = parseResponsesRequest({ model: 'm', input, truncation: 'auto', include: ['other'], a: 1 }, seed);
    expect(ignored).toEqual(['a', 'input[].type=web_search_call', 'input[].encrypted_content', 'include[]=other', 'truncation']);
    expect(translated.request.messages).toEqual([user]);
  });

  it.each<[object, string]>([
    [{ grammar: 'root ::= "a"' }, 'grammar'],
    [{ guided_json: { type: 'object' } }, 'guided_json'],
    [{ messages: [user, { role: 'system', content: '', images: ['AAAA'] }] }, 'messages[1].images'],
    [{ tools: [{ type: 'web_search' }], tool_choice: 'required' }, 'tool_choice'],
    [{ tools: [{ type: 'web_search' }] }, 'tools[0]'],
    [{ repeat_penalty: 1.1, repetition_penalty: 1.2 }, 'repetition_penalty'],
    [{ repeat_penalty: -1 }, 'repeat_penalty'],
    [{ max_tokens: -3 }, 'max_tokens'],
    [{ tools: [{ type: 'web_search' }, tool('x'.repeat(201))] }, 'tools[1].function.name'],
    [{ response_format: { type: 'json_schema' } }, 'response_format.json_schema'],
  ])('is not assumed where the response would be wrong: %j', (fields, param) => {
    expect(() => chat(fields)).toThrow(refusalAt(param));
  });
});

it('token ids are embedded only if the request says that they are the model’s', () => {
  for (const input of [[1, 2], [[1, 2]]]) {
    expect(() => parseEmbeddingRequest({ model: 'm', input })).toThrow('check_embedding_ctx_length=False');
    expect(parseEmbeddingRequest({ model: 'm', input, tokenizer: 'model' }).task).toEqual({ kind: 'embedding', inputs: [[1, 2]] });
  }
});

it('the model gets the names of several users', () => {
  const { messages } = chat({ messages: ['Ann', 'Bo'].map((name) => ({ ...user, name })) }).request;
  expect(messages?.map(({ content }) => content)).toEqual(['Ann:\nhi', 'Bo:\nhi']);
});

describe('the extras of other servers', () => {
  it('include the repetition penalty under both names, on every endpoint that samples', () => {
    const repetition = { penalty: 1.1, window: 64 };
    for (const fields of [{ repeat_penalty: 1.1 }, { repetition_penalty: 1.1, repeat_penalty: 1 }]) {
      expect(chat(fields).request.sampling).toMatchObject({ repetition });
      expect(parseCompletionRequest({ model: 'm', prompt: 'a', ...fields }, seed).requests[0]?.sampling).toMatchObject({ repetition });
      expect(parseResponsesRequest({ model: 'm', input: 'a', ...fields }, seed).chat.request.sampling).toMatchObject({ repetition });
    }
    const windows = [-1, 0, 8].map((last) => chat({ repeat_penalty: 1.1, repeat_last_n: last }).request.sampling.repetition?.window);
    expect(windows).toEqual([NO_TOKEN_LIMIT, undefined, 8]);
  });

  it('include no limit, a limit beyond any context, and a seed of 64 bits', () => {
    expect(parseCompletionRequest({ model: 'm', prompt: 'a', max_tokens: -1 }, seed).requests[0]?.sampling.maxTokens).toBe(NO_TOKEN_LIMIT);
    expect(chat({ max_tokens: 2 ** 31, seed: 2 ** 63 }).request.sampling).toMatchObject({ maxTokens: NO_TOKEN_LIMIT, seed: 0 });
  });

  it('include a suffix, beside which the prompt is plain text', () => {
    const parse = (prompt: unknown, suffix: string): unknown => parseCompletionRequest({ model: 'm', prompt, suffix }, seed).requests[0];
    expect(parse('<s>', 'b')).toEqual({ prompt: '<s>', suffix: 'b', sampling: expect.anything() as unknown });
    expect(parse('a', '')).not.toHaveProperty('suffix');
    expect(() => parse([1], 'b')).toThrow(refusalAt('suffix'));
  });

  it.each(['json_object', 'json_schema'])('include a schema beside the type %s, which is enforced', (type) => {
    const schema = { type: 'object', properties: { town: { type: 'string' } } };
    const { request } = chat({ response_format: { type, schema } });
    expect(request).toMatchObject({ jsonSchema: JSON.stringify(schema), grammar: expect.stringContaining('town') as unknown });
  });

  it('include a conversation that another provider began', () => {
    const id = `call_1__thought__${'A'.repeat(300)}`;
    const calls = [{ id, function: { name: 'f', arguments: { a: 1 } } }, { id: 'd', type: 'function', index: 1, function: { name: 'f', arguments: '' } }]; // prettier-ignore
    const assistant = { role: 'assistant', content: [{ type: 'redacted_thinking', data: 'x' }], tool_calls: calls, reasoning_details: [] };
    const results = [{ role: 'tool', tool_call_id: id, content: [] }, { role: 'tool', tool_call_id: 'd', content: null }]; // prettier-ignore
    const [, called, first, second] = chat({ messages: [user, assistant, ...results] }).request.messages ?? [];
    expect(called).toMatchObject({ content: '', toolCalls: [{ id: first?.toolCallId, arguments: '{"a":1}' }, { id: 'd', arguments: '{}' }] }); // prettier-ignore
    expect([first?.content, second?.content]).toEqual(['', '']);
  });

  it('include long tool names and a choice among some of the tools', () => {
    const long = 'x'.repeat(200);
    const choice = { type: 'allowed_tools', allowed_tools: { mode: 'required', tools: [tool(long)] } };
    expect(chat({ tools: [tool('a'), tool(long)], tool_choice: choice }).request.toolUse).toMatchObject({
      choice: 'required',
      tools: [{ name: long }],
    });
    expect(chat({ tools: [tool('a')], tool_choice: 'any' }).request.toolUse?.choice).toBe('required');
  });
});

describe('a custom tool', () => {
  const INPUT = '*** Begin Patch\n+"ü" \\n \t😀 }\u0001\n*** End Patch';

  function read(json: string, size: number): string[] {
    const reader = new CallReader({ thoughts: false, calls: true, customTools: ['patch'] });
    const text = callsAsText([{ name: 'patch', arguments: json }, { name: 'f', arguments: '{"input":"a"}' }]); // prettier-ignore
    const pieces = text.match(new RegExp(`[^]{1,${size}}`, 'gu')) ?? [];
    const inputs = ['', ''];
    for (const part of [...pieces.flatMap((piece) => reader.push(piece)), ...reader.end()]) {
      if (part.type !== 'arguments') continue;
      expect(part.text.isWellFormed()).toBe(true);
      inputs[part.index] += part.text;
    }
    return inputs;
  }

  it('is a function of one string for the model, also in the history', () => {
    const format = { type: 'grammar', grammar: { syntax: 'regex', definition: 'a+' } };
    const call = { id: 'c', type: 'custom', custom: { name: 'patch', input: INPUT } };
    const { request, customTools } = chat({
      messages: [user, { role: 'assistant', tool_calls: [call] }],
      tools: [{ type: 'custom', custom: { name: 'patch', description: 'Edits.', format } }],
      tool_choice: { type: 'custom', custom: { name: 'patch' } },
    });
    expect(customTools).toEqual(['patch']);
    expect(request.toolUse).toMatchObject({
      choice: { name: 'patch' },
      tools: [{ description: expect.stringMatching(/^Edits\.\n\n.*regex.*\na\+$/) as unknown }],
    });
    expect(JSON.parse(request.messages?.[1]?.toolCalls?.[0]?.arguments ?? '')).toEqual({ input: INPUT });
  });

  it.each([1, 2, 3, 7, 1_000])('gets its plain input from text in pieces of %i', (size) => {
    const escaped = customArguments(INPUT)
      .replace('😀', String.raw`\ud83d\uDE00`)
      .replace(':', ' : ');
    for (const json of [customArguments(INPUT), escaped]) expect(read(json, size)).toEqual([INPUT, '{"input":"a"}']);
    expect(read('{"patch":"a"}', size)[0]).toBe('{"patch":"a"}');
  });

  it('is still one in a stream that another coordinator resumes', () => {
    const state = { kind: 'chat', choice: { index: 0, of: 1, n: 1 }, tier: 'default', thoughts: false, id: 'chatcmpl-1', created: 1, keepMs: 1, withUsage: false, logprobs: false, calls: true, customTools: ['patch'], fingerprint: 'fp_1' }; // prettier-ignore
    const events = resumeOpenAiStream(JSON.stringify(state), 'm')?.events.text(
      callsAsText([{ name: 'patch', arguments: customArguments('a') }]),
      [],
    );
    expect(events).toMatch(/"system_fingerprint":"fp_1".*"custom":\{"input":"a"\}/);
  });
});

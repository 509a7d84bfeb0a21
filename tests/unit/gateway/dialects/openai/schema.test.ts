import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { GenerationRequest } from '#contract/inference/generation.ts';
import { BadChatRequest, openAiError } from '#gateway/dialects/openai/errors.ts';
import { parseEmbeddingRequest } from '#gateway/dialects/openai/schema-search.ts';
import { type ChatRequest, parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { matches } from '#tests/unit/contract/inference/grammar/gbnf-matcher.ts';

const minimal = { model: 'tiny', messages: [{ role: 'user', content: 'hi' }] };
const TOOL = { type: 'function', function: { name: 'f', parameters: { type: 'object', properties: { a: { type: 'integer' } } } } };
const schemaFormat = (schema: unknown) => ({ type: 'json_schema', json_schema: { name: 's', schema, strict: true } });
const ignoredIn = (body: unknown): readonly string[] => parseChatRequest(body, () => 4711).ignored;

function parse(body: unknown): Omit<ChatRequest, 'ignored'> {
  const { ignored: _ignored, ...request } = parseChatRequest(body, () => 4711);
  return request;
}

function refusal(body: unknown): { message: string; param: string | null; code: string | null } {
  try {
    parse(body);
  } catch (error) {
    const { status, body: answer } = openAiError(error, 'req-1');
    expect(status).toBe(400);
    expect(answer.error.type).toBe('invalid_request_error');
    return answer.error;
  }
  throw new Error('the request should have been refused');
}

describe('a chat request', () => {
  it('needs a model and messages, and gets OpenAI’s defaults', () => {
    expect(parse(minimal)).toEqual({
      model: 'tiny', stream: false, includeUsage: false, n: 1, logprobs: false, quorum: 1, tier: 'default', calls: false,
      request: { messages: minimal.messages, sampling: { maxTokens: 1_000_000, temperature: 1, topP: 1, seed: 4711, stop: [] }, thinking: 'auto' },
    }); // prettier-ignore
  });

  it('takes the seed -1 for a random one, as model servers do', () => {
    expect(parse({ ...minimal, seed: -1 }).request.sampling.seed).toBe(parse(minimal).request.sampling.seed);
  });

  it('accepts every supported field', () => {
    const request = parse({
      ...minimal, stream: true, stream_options: { include_usage: true }, max_completion_tokens: 9, temperature: 0, top_p: 0.5, seed: -2, stop: ['a', 'b'],
      n: 1, frequency_penalty: 0, presence_penalty: 0, logprobs: false, response_format: { type: 'text' }, user: 'u', metadata: { a: 'b' }, store: true,
      messages: [
        { role: 'developer', content: 'Be brief.' },
        { role: 'user', content: [{ type: 'text', text: 'one' }, { type: 'text', text: 'two' }] },
        { role: 'assistant', content: 'three', refusal: null },
        { role: 'system', content: '' },
      ],
    }); // prettier-ignore
    expect(request.stream && request.includeUsage).toBe(true);
    expect(request.request.sampling).toEqual({ maxTokens: 9, temperature: 0, topP: 0.5, seed: 0xffff_fffe, stop: ['a', 'b'] });
    expect(parse({ ...minimal, top_k: 5, min_p: 0.1, logit_bias: { 7: -100 }, frequency_penalty: 1, presence_penalty: -1, logprobs: true, top_logprobs: 3, n: 2 })).toMatchObject({
      n: 2, logprobs: true,
      request: { sampling: { topK: 5, minP: 0.1, logitBias: [{ token: 7, bias: -100 }], frequencyPenalty: 1, presencePenalty: -1, logprobs: 3 } },
    }); // prettier-ignore
    expect(parse({ ...minimal, tools: [TOOL], tool_choice: 'required', parallel_tool_calls: false })).toMatchObject({
      calls: true,
      request: { toolUse: { choice: 'required', parallel: false, tools: [{ name: 'f' }] }, grammar: expect.stringContaining('root ::=') },
    });
    expect(request.request.messages).toEqual([
      { role: 'system', content: 'Be brief.' },
      { role: 'user', content: 'one\ntwo' },
      { role: 'assistant', content: 'three' },
      { role: 'system', content: '' },
    ]);
  });

  it('has its leading system messages merged, since templates such as Qwen’s refuse several', () => {
    const [user] = minimal.messages;
    const reported = (...messages: unknown[]): unknown => parse({ ...minimal, messages }).request.messages;
    const [one, two, none] = ['one', 'two', ''].map((content) => ({ role: 'system', content }));
    expect(reported(one, { role: 'developer', content: 'two' }, user)).toEqual([{ role: 'system', content: 'one\n\ntwo' }, user]);
    expect(reported(none, one, none, user)).toEqual([one, user]);
    expect(reported(one, user, two)).toEqual([one, user, two]);
  });

  it('accepts null for omitted fields', () => {
    const nothing = {
      stream: null,
      stream_options: null,
      max_tokens: null,
      temperature: null,
      top_p: null,
      seed: null,
      stop: null,
      n: null,
      user: null,
      metadata: null,
      store: null,
    };
    expect(parse({ ...minimal, ...nothing })).toEqual(parse(minimal));
  });

  it('accepts null for unsupported fields, and hints without effect', () => {
    const nothing = { reasoning_effort: null, prediction: null, audio: null, functions: null, web_search_options: null, verbosity: null };
    const hints = {
      modalities: ['text'],
      prompt_cache_key: 'k',
      prompt_cache_retention: '24h',
      safety_identifier: 's',
      verbosity: 'medium',
    };
    const named = [{ role: 'user', content: 'hi', name: 'Ann' }];
    expect(parse({ ...minimal, ...nothing, messages: named })).toEqual(parse(minimal));
    expect(parse({ ...minimal, ...hints })).toEqual(parse(minimal));
    expect(ignoredIn({ ...minimal, ...nothing, top_q: null })).toEqual([]);
  });

  it('accepts non-strict tools whose schemas no grammar can express', () => {
    const parameters = {
      type: 'object',
      properties: { url: { type: 'string', format: 'iri' }, tags: { type: 'array', uniqueItems: true } },
    };
    const { request } = parse({ ...minimal, tools: [{ type: 'function', function: { name: 'f', parameters } }] });
    expect(request.grammar).toContain('url');
    expect(request.toolUse?.tools[0]?.parameters).toBe(JSON.stringify(parameters));
  });

  it('gives a function without parameters no arguments', () => {
    const { request } = parse({ ...minimal, tools: [{ type: 'function', function: { name: 'f' } }], tool_choice: 'required' });
    const call = (json: string): string => `<tool_call>\n{"name": "f", "arguments": ${json}}\n</tool_call>`;
    expect([call('{}'), call('{"a":1}')].map((text) => matches(request.grammar ?? '', text))).toEqual([true, false]);
  });

  it('shows the model the response schema, with the descriptions of its members', () => {
    const schema = { type: 'object', properties: { a: { type: 'string', description: 'a town' } } };
    const reported = (messages: object[]): string[] => parse({ ...minimal, messages, response_format: schemaFormat(schema) }).request.messages?.map(({ content }) => content) ?? []; // prettier-ignore
    const [first, second] = [{ role: 'system', content: 'Be brief.' }, { role: 'user', content: 'hi' }]; // prettier-ignore
    expect(reported([first, second])).toEqual([expect.stringMatching(/^Be brief\.\n\n.*\(s\):\n.*a town/s), 'hi']);
    expect(reported([second])).toEqual([expect.stringContaining(JSON.stringify(schema))]);
    expect(parse({ ...minimal, response_format: { type: 'json_object' } }).request.messages).toEqual(minimal.messages);
  });

  it('accepts the nulls that the Python client adds to earlier responses', () => {
    const answer = { role: 'assistant', content: 'three' };
    const dumped = { ...answer, refusal: null, annotations: null, audio: null, function_call: null, tool_calls: null };
    const user = { role: 'user', content: 'and?' };
    const plain = parse({ ...minimal, messages: [answer, user] });
    expect(parse({ ...minimal, messages: [dumped, user] })).toEqual(plain);
    expect(parse({ ...minimal, messages: [{ ...dumped, annotations: [] }, user] })).toEqual(plain);
    expect(refusal({ ...minimal, messages: [{ ...answer, function_call: { name: 'f', arguments: '{}' } }] })).toMatchObject({
      code: 'unsupported_parameter',
      param: 'messages[0].function_call',
    });
  });

  it('accepts the fields that LiteLLM adds to earlier responses', () => {
    const call = { id: 'c', type: 'function', function: { name: 'f', arguments: '{}' } };
    const history = (more: object): object => ({ ...minimal, messages: [{ role: 'assistant', tool_calls: [call], ...more }, { role: 'tool', tool_call_id: 'c', content: '3' }] }); // prettier-ignore
    const fields = { refusal: null, reasoning_content: 'one' };
    expect(parse(history({ provider_specific_fields: fields }))).toEqual(parse(history({})));
  });

  it('accepts the nulls that Hugging Face’s client adds to earlier calls', () => {
    const called = { name: 'f', arguments: '{}' };
    const history = (more: object, nulls: object): object => ({ ...minimal, messages: [{ role: 'assistant', tool_calls: [{ id: 'c', type: 'function', function: { ...called, ...more } }], ...nulls }, { role: 'tool', tool_call_id: 'c', content: '3' }] }); // prettier-ignore
    expect(parse(history({ description: null }, { tool_call_id: null, reasoning: null }))).toEqual(parse(history({}, {})));
  });

  it('accepts the prompt cache markers of VS Code and others', () => {
    const mark = { type: 'ephemeral' };
    const part = { type: 'text', text: 'hi' };
    const marked = [
      { role: 'user', content: 'hi', copilot_cache_control: mark },
      { role: 'user', content: [{ ...part, cache_control: mark }] },
      { role: 'user', content: [{ ...part, prompt_cache_breakpoint: null }] },
    ];
    for (const message of marked) expect(parse({ ...minimal, messages: [message] })).toEqual(parse(minimal));
    expect(parse({ ...minimal, prompt_cache_options: { mode: 'implicit' } })).toEqual(parse(minimal));
  });

  it('accepts the dozen stop strings that Continue sends for code completion', () => {
    const stop = Array.from({ length: 14 }, (_, index) => `<|${index}|>`);
    expect(parse({ ...minimal, stop }).request.sampling.stop).toEqual(stop);
  });

  it('accepts the stream index that clients leave in earlier calls', () => {
    const call = { id: 'c', type: 'function', function: { name: 'f', arguments: '{}' } };
    const history = (calls: object[]): object[] => [...minimal.messages, { role: 'assistant', content: '', tool_calls: calls }, { role: 'tool', tool_call_id: 'c', content: '3' }]; // prettier-ignore
    const plain = parse({ ...minimal, messages: history([call]) });
    expect(parse({ ...minimal, messages: history([{ index: 0, ...call }]) })).toEqual(plain);
  });

  it('accepts several ways to set the reasoning effort', () => {
    const thinking = (output: object): unknown => parse({ ...minimal, ...output }).request.thinking;
    expect(thinking({ reasoning_effort: 'none' })).toBe('none');
    expect(thinking({ thinking: { type: 'adaptive' } })).toBe('auto');
    expect(thinking({ thinking: { type: 'adaptive' }, reasoning_effort: 'low' })).toBe('low');
    expect(thinking({ reasoning_effort: 'minimal' })).toBe('minimal');
    // OpenAI's client can send these fields.
    for (const max of ['xhigh', 'max']) expect(thinking({ reasoning_effort: max })).toBe(max);
    expect(thinking({ reasoning: { effort: 'high', enabled: true } })).toBe('high');
    expect(thinking({ chat_template_kwargs: { enable_thinking: false } })).toBe('none');
    expect(thinking({ chat_template_kwargs: { enable_thinking: true }, reasoning_effort: 'medium' })).toBe('medium');
    expect(thinking({ chat_template_kwargs: { thinking: true }, reasoning: null })).toBe('on');
    for (const off of [{ enable_thinking: false }, { thinking: { type: 'disabled' } }]) expect(thinking(off)).toBe('none');
    expect(thinking({ enable_thinking: true, thinking: { type: 'enabled' } })).toBe('on');
    expect(refusal({ ...minimal, reasoning_effort: 'high', chat_template_kwargs: { enable_thinking: false } })).toMatchObject({
      param: 'chat_template_kwargs.enable_thinking',
    });
  });

  it('accepts the reasoning of earlier responses', () => {
    for (const given of [
      { reasoning_content: 'one, two' },
      { thinking: 'one, two' },
      { thinking: { content: 'one, two', signature: '1' } },
    ]) {
      const messages = [{ role: 'assistant', content: 'three', ...given }, minimal.messages[0]];
      expect(parse({ ...minimal, messages }).request.messages?.[0]).toEqual({ role: 'assistant', content: 'three', thoughts: 'one, two' });
    }
  });

  it('accepts an earlier response that OpenAI’s Agents SDK sends back as a content part', () => {
    const call = { id: 'c', type: 'function', function: { name: 'f', arguments: '{}' } };
    const part = { type: 'text', text: 'three', role: 'assistant', refusal: null, annotations: [] };
    const output = (more: object): unknown =>
      parse({ ...minimal, messages: [{ role: 'assistant', content: [{ ...part, ...more }] }] }).request.messages?.[0];
    expect(output({})).toEqual({ role: 'assistant', content: 'three' });
    expect(output({ reasoning_content: 'one, two', tool_calls: [call] })).toEqual({
      role: 'assistant',
      content: 'three',
      thoughts: 'one, two',
      toolCalls: [{ id: 'c', name: 'f', arguments: '{}' }],
    });
  });

  it('may give the limit by either name', () => {
    expect(parse({ ...minimal, max_tokens: 5 }).request.sampling.maxTokens).toBe(5);
    expect(parse({ ...minimal, max_tokens: 5, max_completion_tokens: 5 }).request.sampling.maxTokens).toBe(5);
    expect(parse({ ...minimal, stop: 'x' }).request.sampling.stop).toEqual(['x']);
  });

  it('accepts a top_k of -1, which means all tokens in vLLM and llama.cpp', () => {
    expect(parse({ ...minimal, top_k: -1 })).toEqual(parse(minimal));
    expect(refusal({ ...minimal, top_k: -2 })).toMatchObject({ param: 'top_k' });
  });

  it('may ask for a top_p of 0: the likeliest token only', () => {
    expect(parse({ ...minimal, top_p: 0 }).request.sampling.topP).toBeGreaterThan(0);
  });

  const user = (content: unknown) => ({ ...minimal, messages: [{ role: 'user', content }] });
  const wrong: [what: string, body: unknown, param: string | null, code: string, message: RegExp][] = [
    ['no JSON object', [], null, 'invalid_type', /JSON object/],
    ['null', null, null, 'invalid_type', /JSON object/],
    ['no model', { messages: minimal.messages }, 'model', 'missing_required_parameter', /Missing required parameter: 'model'/],
    ['no messages', { model: 'tiny' }, 'messages', 'missing_required_parameter', /messages/],
    ['empty messages', { ...minimal, messages: [] }, 'messages', 'invalid_value', /messages/],
    ['a model that is a number', { ...minimal, model: 3 }, 'model', 'invalid_type', /expected string/],
    ['the deprecated functions field', { ...minimal, functions: [{ name: 'f' }] }, 'functions', 'unsupported_parameter', /not supported/],
    ['a choice among no tools', { ...minimal, tool_choice: 'required' }, 'tool_choice', 'invalid_value', /needs 'tools'/],
    [
      'a choice of an unknown tool',
      { ...minimal, tools: [TOOL], tool_choice: { type: 'function', function: { name: 'g' } } },
      'tool_choice',
      'invalid_value',
      /'g'/,
    ],
    ['two tools of one name', { ...minimal, tools: [TOOL, TOOL] }, 'tools[1].function.name', 'invalid_value', /another tool/],
    ['a tool of another kind', { ...minimal, tools: [{ type: 'file_search' }] }, 'tools[0].type', 'invalid_value', /function/],
    [
      'a schema that cannot be enforced',
      { ...minimal, response_format: schemaFormat({ type: 'array', uniqueItems: true }) },
      'response_format.json_schema.schema.uniqueItems',
      'invalid_schema',
      /cannot be enforced/,
    ],
    [
      'a strict tool whose schema cannot be enforced',
      {
        ...minimal,
        tools: [
          {
            type: 'function',
            function: { name: 'f', strict: true, parameters: { type: 'object', properties: { a: { type: 'string', format: 'iri' } } } },
          },
        ],
      },
      'tools[0].function.parameters.properties.a.format',
      'invalid_schema',
      /cannot be enforced/,
    ],
    ['too many choices', { ...minimal, n: 129 }, 'n', 'invalid_value', /n/],
    ['a penalty out of range', { ...minimal, frequency_penalty: 3 }, 'frequency_penalty', 'invalid_value', /frequency/],
    ['a bias on a word', { ...minimal, logit_bias: { word: 1 } }, 'logit_bias.word', 'invalid_value', /logit_bias/],
    [
      'a tool result whose id is no text',
      { ...minimal, messages: [{ role: 'tool', content: 'x', tool_call_id: 1 }] },
      'messages[0].tool_call_id',
      'invalid_type',
      /tool_call_id/,
    ],
    ['a temperature above 2', { ...minimal, temperature: 2.5 }, 'temperature', 'invalid_value', /temperature/],
    ['a temperature that is a string', { ...minimal, temperature: 'hot' }, 'temperature', 'invalid_type', /expected number/],
    ['no tokens', { ...minimal, max_tokens: 0 }, 'max_tokens', 'invalid_value', /max_tokens/],
    ['33 stop strings', { ...minimal, stop: Array(33).fill('a') }, 'stop', 'invalid_value', /expected at most 32 items/],
    ['an unpaired surrogate as a stop string', { ...minimal, stop: '\ud83d' }, 'stop', 'invalid_value', /Unicode/],
    [
      'a role that does not exist',
      { ...minimal, messages: [{ role: 'robot', content: 'x' }] },
      'messages[0].role',
      'invalid_value',
      /supported: "system"/,
    ],
    [
      'a message without a role',
      { ...minimal, messages: [{ content: 'x' }] },
      'messages[0].role',
      'missing_required_parameter',
      /messages\[0\]\.role/,
    ],
    [
      'a message without content',
      { ...minimal, messages: [{ role: 'user' }] },
      'messages[0].content',
      'missing_required_parameter',
      /content/,
    ],
    ['a number for content', user(5), 'messages[0].content', 'invalid_value', /a string or a list/],
    ['a part of another API', user([{ type: 'text', text: 'a' }, { type: 'input_text', text: 'b' }]), 'messages[0].content[1].type', 'invalid_value', /supported: "text"/], // prettier-ignore
  ];

  it.each(wrong)('with %s is refused with the name of its field', (_what, body, param, code, message) => {
    const error = refusal(body);
    expect({ param: error.param, code: error.code }).toEqual({ param, code });
    expect(error.message).toMatch(message);
  });

  it('ignores and reports an extra field, whatever it is called', async () => {
    await fc.assert(
      fc.property(fc.string({ minLength: 1, maxLength: 200 }), fc.jsonValue(), (key, value) => {
        fc.pre(!Object.hasOwn(parsedKeys, key));
        const body = Object.fromEntries([...Object.entries(minimal), [key, value]]);
        expect(parse(body)).toEqual(parse(minimal));
        expect(ignoredIn(body)).toEqual(value === null ? [] : [key]);
      }),
      { numRuns: 500, seed: 20260104 },
    );
  });

  it('becomes a valid request for an agent or is refused, for any input', async () => {
    const known = fc.constantFrom(...Object.keys(parsedKeys), 'tools', 'x');
    const near = fc.dictionary(known, fc.oneof(fc.jsonValue({ maxDepth: 3 }), fc.double(), fc.constantFrom('tiny', 1, 0, null, true)));
    const message = fc.record({
      role: fc.constantFrom('user', 'assistant', 'system', 'developer', 'tool', 7),
      content: fc.oneof(fc.string({ unit: 'binary' }), fc.jsonValue({ maxDepth: 3 })),
    });
    const sound = fc.record(
      {
        model: fc.constant('tiny'), messages: fc.array(message, { minLength: 1, maxLength: 2 }), stream: fc.boolean(), max_tokens: fc.integer({ min: 1, max: 1_000_000 }),
        temperature: fc.double({ min: 0, max: 2, noNaN: true }), top_p: fc.double({ min: 0, max: 1, noNaN: true }), seed: fc.maxSafeInteger(), stop: fc.array(fc.string({ minLength: 1, unit: 'grapheme' }), { maxLength: 4 }),
      },
      { requiredKeys: ['model', 'messages'] },
    ); // prettier-ignore
    const bodies = fc.oneof(
      fc.jsonValue(),
      near,
      sound,
      fc.tuple(near, fc.array(message, { maxLength: 3 })).map(([rest, messages]) => ({ ...rest, model: 'tiny', messages })),
    );
    let taken = 0;
    await fc.assert(
      fc.property(bodies, (body) => {
        try {
          const request = parse(body);
          taken += 1;
          GenerationRequest.parse(request.request);
        } catch (error) {
          if (!(error instanceof BadChatRequest)) throw error;
          expect(error.message.length).toBeLessThan(1000);
        }
      }),
      { numRuns: 3000, seed: 20260105 },
    );
    expect(taken).toBeGreaterThan(100);
  });
});

describe('texts to embed', () => {
  it.each([
    [[], 'expected at least 1 item'],
    [Array.from({ length: 3_000 }, () => 'a'), 'expected at most 2,048 items'],
    [Array.from({ length: 3_000 }, () => [1]), 'expected at most 2,048 items'],
    [5, 'expected a string or a list'],
  ])('are refused with the actual cause', (input, why) => {
    expect(() => parseEmbeddingRequest({ model: 'm', input })).toThrow(`Invalid value for 'input': ${why}.`);
  });
});

describe('the service tier', () => {
  const tierOf = (tier?: string): string => parse({ ...minimal, service_tier: tier }).tier;

  it('is the requested one, or the default if the client leaves the choice to the server', () => {
    expect([undefined, 'auto', 'default', 'flex', 'priority'].map(tierOf)).toEqual(['default', 'default', 'default', 'flex', 'priority']);
    expect(() => tierOf('scale')).toThrow(/service_tier/);
  });
});

/** Every field that the API takes. */
const parsedKeys: Record<string, true> = Object.fromEntries(
  ['model', 'messages', 'stream', 'stream_options', 'max_tokens', 'max_completion_tokens', 'temperature', 'top_p', 'seed', 'stop', 'n', 'frequency_penalty',
    'presence_penalty', 'logprobs', 'response_format', 'user', 'metadata', 'store', 'top_k', 'min_p', 'logit_bias', 'top_logprobs', 'tools', 'tool_choice',
    'parallel_tool_calls', 'service_tier', 'modalities', 'verbosity', 'prompt_cache_key', 'prompt_cache_retention', 'safety_identifier'].map((key) => [key, true]),
); // prettier-ignore

it('chat_template_kwargs other than the reasoning switches become template arguments', () => {
  const argumentsOf = (given: object) => parseChatRequest({ ...minimal, chat_template_kwargs: given }, () => 1).request.templateArguments;
  expect([argumentsOf({ enable_thinking: false }), argumentsOf({ enable_thinking: false, style: ['brief'] })]).toEqual([
    undefined,
    '{"style":["brief"]}',
  ]);
  expect(refusal({ ...minimal, chat_template_kwargs: { long: 'a'.repeat(100_000) } })).toMatchObject({ param: 'chat_template_kwargs' });
});

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import { contextOf, messagesOfContext } from '#gateway/dialects/ollama/context.ts';
import { withLowerCaseFields } from '#gateway/dialects/ollama/field-case.ts';
import { parseChatRequest, parseGenerateRequest } from '#gateway/dialects/ollama/request.ts';
import { png } from '#tests/support/png.ts';

const defaults = { created: 0, newSeed: () => 7 };
const user = { role: 'user', content: 'Hi' };
const chat = (fields: object) => parseChatRequest({ model: 'm', messages: [user], ...fields }, defaults);
const generate = (fields: object, more = {}) => parseGenerateRequest({ model: 'm', prompt: 'Hi', ...fields }, { ...defaults, ...more });
const said = contextOf([user, { role: 'assistant', content: 'Hello' }]);
const image = png([255, 0, 0]).toString('base64');

describe('/api/chat', () => {
  it('streams with Ollama’s defaults', () => {
    expect(chat({ options: { seed: -1, num_predict: -2 } })).toMatchObject({
      stream: true,
      dropsOldMessages: true,
      ignored: [],
      request: { thinking: 'auto', sampling: { temperature: 0.8, topK: 40, topP: 0.9, seed: 7, maxTokens: NO_TOKEN_LIMIT } },
    });
  });

  it('translates options, and reports those for Ollama’s runtime', () => {
    const options = {
      temperature: 0,
      seed: 3,
      num_predict: 9,
      stop: ['x'],
      repeat_penalty: 1.1,
      repeat_last_n: 8,
      num_ctx: 9,
      mirostat: 0,
    };
    const { request, ignored } = chat({ options, keep_alive: '5m', logprobs: true, top_logprobs: 2 });
    expect(request.sampling).toMatchObject({ temperature: 0, seed: 3, maxTokens: 9, stop: ['x'], repetition: { window: 8 }, logprobs: 2 });
    expect(ignored).toEqual(['options.num_ctx', 'options.mirostat', 'keep_alive']);
  });

  it.each([
    [true, 'on'],
    [false, 'none'],
    ['low', 'low'],
    ['max', 'max'],
  ])('reads think: %s', (think, thinking) => expect(chat({ think }).request.thinking).toBe(thinking));

  it.each([
    ['', undefined],
    ['json', '{"type":"object"}'],
    [{ type: 'integer' }, '{"type":"integer"}'],
  ])('reads the format %j', (format, schema) => expect(chat({ format }).request.jsonSchema).toBe(schema));

  it('truncates fractions, and takes a value beyond its range as the bound', () => {
    const options = { top_k: 40.5, seed: 3.9, num_predict: 9.2, top_p: 1.5, min_p: -1, temperature: -1 };
    expect(chat({ options }).request.sampling).toEqual({ topK: 40, seed: 3, maxTokens: 9, topP: 1, temperature: 0, stop: [] });
  });

  it('takes any role', () => {
    const roles = [['control', 'thinking'], ['developer', 'S'], ['document 1', 'D'], ['', 'Hi']]; // prettier-ignore
    const { request, ignored } = chat({ messages: roles.map(([role, content]) => ({ role, content })) });
    expect([request.thinking, ignored]).toEqual(['on', ['messages[].role']]);
    expect(request.messages).toEqual([{ role: 'system', content: 'S' }, { role: 'user', content: '[document 1]\nD' }, user]);
  });

  it('gives every tool a plain name of its own, also in earlier calls', () => {
    const tools = ['a b', 'a:b', 'a_b', '天气', 'a_b'].map((name) => ({ function: { name } }));
    const messages = [user, { role: 'assistant', tool_calls: [tools[1]] }, { role: 'tool', tool_name: 'a:b', content: 'x' }];
    const { request, ownNames, ignored } = chat({ tools, messages });
    const names = request.toolUse.tools.map(({ name }) => name);
    expect(names.map((name) => ownNames.get(name) ?? name)).toEqual(['a b', 'a:b', 'a_b', '天气']);
    expect([new Set(names).size, request.messages[1].toolCalls[0].name, ignored]).toEqual([4, names[1], ['tools[]']]);
  });

  it('matches fields in any letter case, but not the keys of arguments and schemas', () => {
    const call = { name: 'A', arguments: { City: 'B' } };
    const body = {
      Model: 'M',
      Format: { Type: 1 },
      Messages: [{ ROLE: 'user', Tool_calls: [{ Function: { Name: 'A', Arguments: call.arguments } }] }],
    };
    expect(withLowerCaseFields(body)).toEqual({
      model: 'M',
      format: { Type: 1 },
      messages: [{ role: 'user', tool_calls: [{ function: call }] }],
    });
  });

  it('pairs results that have no ids with their calls, by name and then by order', () => {
    const calls = ['a', 'b', 'b'].map((name, n) => ({ function: { name, arguments: { n } } }));
    const results = [{ tool_name: 'b' }, {}, { tool_name: 'b' }].map((fields) => ({ role: 'tool', content: 'x', ...fields }));
    const { request, ignored } = chat({ messages: [user, { role: 'Assistant', thinking: 'Hm', tool_calls: calls }, ...results] });
    const [, assistant, ...answered] = request.messages;
    expect(assistant).toMatchObject({ thoughts: 'Hm', toolCalls: [{ arguments: '{"n":0}' }, {}, {}] });
    expect(answered.map(({ toolCallId }) => assistant.toolCalls.findIndex(({ id }) => id === toolCallId))).toEqual([1, 0, 2]);
    expect(ignored).toEqual([]);
  });

  it.each([
    ['the Go client, without parameters', { type: '', properties: null }],
    [
      'the Python client, for `int | str`',
      { type: 'object', required: ['a'], properties: { a: { type: 'integer, string', description: '' } } },
    ],
    ['the Python client, for optional parameters', { type: 'object', required: null, properties: { a: { type: 'array', items: null } } }],
  ])('takes a tool whose parameters are no valid JSON Schema, from %s', (_, parameters) => {
    const { request } = chat({ tools: [{ type: 'function', function: { name: 'a', parameters } }] });
    expect(request.toolUse.tools).toEqual([{ name: 'a', parameters: JSON.stringify(parameters) }]);
  });

  it('puts images before the text, and drops an empty last message of the assistant', () => {
    const messages = [
      { ...user, images: [image] },
      { role: 'assistant', content: '' },
    ];
    expect(chat({ messages }).request.messages).toEqual([{ ...user, images: [{ mediaType: 'image/png', data: image, at: 0 }] }]);
  });

  it.each([
    [{ think: 'hard' }, 'think'],
    [{ format: 'yaml' }, 'format'],
    [{ options: { temperature: 'hot' } }, 'options.temperature'],
    [{ top_logprobs: 21 }, 'top_logprobs'],
    [{ options: { temperature: 2.5 } }, 'options.temperature'],
    [{ messages: [{ ...user, images: ['AAAA'] }] }, 'messages[0].images[0]'],
  ])('names the field of %j', (fields, path) => expect(() => chat(fields)).toThrow(expect.objectContaining({ path })));
});

describe('/api/generate', () => {
  it('takes the empty fields of the Go client', () => {
    expect(generate({ suffix: '', system: '', template: '', options: null }).request.messages).toEqual([user]);
  });

  it('keeps any conversation in a context', async () => {
    const turn = fc.record({ role: fc.constantFrom('system', 'user', 'assistant'), content: fc.string({ unit: 'binary' }) });
    await fc.assert(
      fc.property(fc.array(turn), (turns) => {
        expect(messagesOfContext(contextOf(turns))).toEqual(turns);
      }),
    );
  });

  it('stops reading a context at more messages than a chat may have', () => {
    const empty = Array.from({ length: 10_001 }, () => ({ role: 'user' as const, content: '' }));
    expect(messagesOfContext(contextOf(empty.slice(1)))).toHaveLength(10_000);
    expect(() => messagesOfContext(contextOf(empty))).toThrow('more than 10000 messages');
  });

  it('continues a context, also its last numbers, with the latest system prompt', () => {
    const contents = (fields: object) => generate(fields).request.messages.map(({ content }) => content);
    const instructed = [...contextOf([{ role: 'system', content: 'Old' }]), ...said];
    expect(contents({ context: instructed })).toEqual(['Old', 'Hi', 'Hello', 'Hi']);
    expect(contents({ context: instructed, system: 'New' })).toEqual(['New', 'Hi', 'Hello', 'Hi']);
    expect(contents({ context: said.slice(-2) })).toEqual(['lo', 'Hi']);
    expect(generate({ context: said, template: '{{ .Prompt }}' }).request.prompt).toBe('HiHelloHi');
  });

  it('applies the chat template unless the prompt is raw, has a suffix, or is for a model without one', () => {
    expect(generate({ system: 'S', images: [image] }).request.messages).toMatchObject([{ content: 'S' }, { images: [{ at: 0 }] }]);
    expect(generate({ raw: true, prompt: '<|im_start|>' }).request).toMatchObject({ prompt: '<|im_start|>', controlTokens: true });
    expect(generate({ suffix: '}' }).request).toMatchObject({ prompt: 'Hi', suffix: '}' });
    expect(generate({}, { kind: 'text' }).request.prompt).toBe('Hi');
  });

  it.each([
    { context: [1] },
    { context: '[1]' },
    { context: said.slice(0, -1) },
    { context: said, raw: true },
    { template: 'Q: {{ .Prompt }}' },
    { system: 'S', raw: true },
    { images: [image], raw: true },
  ])('refuses %j, without which the reply would be wrong', (fields) =>
    expect(() => generate(fields)).toThrow(expect.objectContaining({ path: Object.keys(fields)[0] })),
  );
});

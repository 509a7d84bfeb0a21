import { readFileSync } from 'node:fs';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { GenerationRequest } from '#contract/inference/generation.ts';
import { isTooDeep } from '#contract/json-depth.ts';
import { ThreadNotFound } from '#gateway/dialects/anthropic/errors.ts';
import { parseCountRequest, parseMessageRequest } from '#gateway/dialects/anthropic/request.ts';
import { MessageBody } from '#gateway/dialects/anthropic/schema.ts';
import { encodeReasoning } from '#gateway/inference/encoded-reasoning.ts';
import { GridError } from '#runtime/errors.ts';
import { claudeCodeRequest } from '#tests/support/claude-code-request.ts';
import { mutated, toJson } from '#tests/support/fuzz.ts';

const user = (content: unknown) => ({ role: 'user', content });
const assistant = (content: unknown) => ({ role: 'assistant', content });
const text = (output: string) => ({ type: 'text', text: output });
const parse = (fields: object) => parseMessageRequest({ model: 'm', max_tokens: 9, messages: [user('hi')], ...fields }, () => 1);
const messagesOf = (...messages: object[]) => parse({ messages }).request.messages;

const ADD = { name: 'add', input_schema: { type: 'object' } };
const SEARCH = { type: 'web_search_20250305', name: 'web_search' };
const USE = { type: 'tool_use', id: 't1', name: 'add', input: { a: 1 } };
const FORMAT = { type: 'json_schema', schema: { type: 'object', properties: { a: { type: 'boolean' } } } };
const PNG = 'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
const IMAGE = { type: 'image', source: { type: 'base64', media_type: 'image/png', data: PNG } };

describe('a request of the Messages API', () => {
  it('of Claude Code becomes a chat with its tools, and its other fields are named', () => {
    const { request, ignored, stream } = parseMessageRequest(claudeCodeRequest('m'), () => 1);
    expect(request.messages).toEqual([
      { role: 'system', content: 'You are a coding agent.\n\nBe brief.' },
      { role: 'user', content: '<system-reminder>No todos.</system-reminder>\nList the files.' },
      {
        role: 'assistant',
        content: 'Listing.',
        thoughts: 'Use Bash.',
        toolCalls: [{ id: 'toolu_01', name: 'Bash', arguments: '{"a":1}' }],
      },
      { role: 'tool', toolCallId: 'toolu_01', content: 'a.txt' },
    ]);
    expect([stream, request.thinking, request.sampling.maxTokens, request.toolUse?.tools.length]).toEqual([true, 'high', 64_000, 100]);
    expect(ignored.toSorted()).toEqual([
      'context_management',
      'messages[].content[].cache_control',
      'metadata',
      'system[].cache_control',
      'system[].x-anthropic-billing-header',
      'tools[].type=web_search_20250305',
    ]);
  });

  it('keeps the text that follows the billing line', () => {
    const system = 'x-anthropic-billing-header: cc_version=2.1.101.e51; cch=a5145;You are brief; very.';
    expect(parse({ system }).request.messages?.[0]).toEqual({ role: 'system', content: 'You are brief; very.' });
  });

  it('removes the token countdown of Claude Code from system texts only', () => {
    const left = (tokens: number): string => `<total_tokens>${tokens} tokens left</total_tokens>`;
    const { request, ignored } = parse({
      system: [text(`Be brief.\n\n${left(9)}\n${left(8)}`), text(left(7))],
      messages: [user(left(6)), { role: 'system', content: left(5) }],
    });
    expect(request.messages?.map(({ content }) => content)).toEqual(['Be brief.', left(6)]);
    expect(ignored).toEqual(['system[].total_tokens']);
  });

  it('accepts the system messages of the beta API that have no text', () => {
    const { request } = parse({
      messages: [user('a'), { role: 'system', output_config: { effort: 'low' } }, { role: 'system', content: [{ type: 'new_kind' }] }],
    });
    expect(request.messages).toEqual([{ role: 'user', content: 'a' }]);
  });

  it('applies the tools, the effort and the expiry of system messages', () => {
    const tool = (name: string) => ({ name, input_schema: { type: 'object' } });
    const change = (type: string, name: string) => ({ type, tool: { type: 'tool_reference', name } });
    const inline = { type: 'tool_addition', tool: { type: 'tool_definition', definition: tool('c') } };
    const changes = [change('tool_removal', 'a'), change('tool_removal', 'b'), change('tool_addition', 'b'), inline];
    const once = (content: string) => ({ role: 'system', content, clear_at: 'next_user_message' });
    const rest = { thinking: { type: 'adaptive' }, messages: [user('1'), assistant('2'), user('3'), { role: 'system', content: 'new' }] };
    const { request, ignored } = parse({
      ...rest,
      tools: [tool('a'), tool('b')],
      messages: [
        user('1'),
        once('old'),
        assistant('2'),
        user('3'),
        once('new'),
        { role: 'system', content: changes, output_config: { effort: 'low' } },
      ],
    });
    expect([request, ignored]).toEqual([parse({ ...rest, tools: [tool('b'), tool('c')], output_config: { effort: 'low' } }).request, []]);
  });

  it('joins the messages of one role, and puts tool results first', () => {
    const result = { type: 'tool_result', tool_use_id: 't1', is_error: true, content: [text('no'), IMAGE] };
    expect(messagesOf(user('a'), user([text('b')]), assistant('c'), assistant([USE]), user([text('d'), result]))).toEqual([
      { role: 'user', content: 'a\nb' },
      { role: 'assistant', content: 'c', toolCalls: [{ id: 't1', name: 'add', arguments: '{"a":1}' }] },
      { role: 'tool', toolCallId: 't1', content: 'Error:\nno', images: [{ mediaType: 'image/png', data: PNG, at: 9 }] },
      { role: 'user', content: 'd' },
    ]);
  });

  it('passes documents and search results as text', () => {
    const document = { type: 'document', title: 'T', source: { type: 'text', media_type: 'text/plain', data: 'body' } };
    const found = { type: 'search_result', title: 'S', source: 'wiki', content: [text('hit')] };
    expect(messagesOf(user([document, found]))).toEqual([{ role: 'user', content: 'T\nbody\nS (wiki)\nhit' }]);
  });

  it('reads omitted thinking from its signature, and ignores the blocks of Anthropic’s servers', () => {
    const thinking = [encodeReasoning('hm'), 'EqQB'].map((signature) => ({ type: 'thinking', thinking: '', signature }));
    const turn = assistant([...thinking, { type: 'redacted_thinking', data: 'x' }, text('a')]);
    const { request, ignored } = parse({ messages: [user('hi'), turn, user('b')] });
    expect(request.messages?.[1]).toEqual({ role: 'assistant', content: 'a', thoughts: 'hm' });
    expect(ignored).toEqual(['messages[].content[].type=redacted_thinking']);
  });

  it('keeps a prefill last and without thinking, and drops an empty one', () => {
    const { request, ignored } = parse({ messages: [user('hi'), assistant('{"a":')], thinking: { type: 'adaptive' } });
    expect([request.messages?.at(-1), request.thinking, ignored]).toEqual([{ role: 'assistant', content: '{"a":' }, 'none', ['thinking']]);
    expect(messagesOf(user('hi'), assistant(''))).toHaveLength(1);
  });

  it.each([
    [{}, 'none', []],
    [{ thinking: { type: 'disabled' }, output_config: { effort: 'low' } }, 'none', ['output_config.effort']],
    [{ thinking: { type: 'enabled', budget_tokens: 2_000 } }, 'on', []],
    [{ thinking: { type: 'adaptive' } }, 'auto', []],
    [{ thinking: { type: 'adaptive' }, output_config: { effort: 'max' } }, 'max', []],
  ])('with %j has the reasoning %s', (fields, thinking, ignored) => {
    expect(parse(fields)).toMatchObject({ request: { thinking }, ignored });
  });

  it.each([
    [undefined, { choice: 'auto', parallel: true }],
    [{ type: 'any', disable_parallel_tool_use: true }, { choice: 'required', parallel: false }],
    [{ type: 'tool', name: 'add' }, { choice: { name: 'add' } }],
    [{ type: 'none' }, { choice: 'none' }],
  ])('maps the tool_choice %j', (choice, toolUse) => {
    expect(parse({ tools: [SEARCH, ADD], tool_choice: choice }).request.toolUse).toMatchObject({ ...toolUse, tools: [{ name: 'add' }] });
  }); // prettier-ignore

  it('enforces an output format under either name, and shows it to the model', () => {
    const { request } = parse({ output_config: { format: FORMAT } });
    expect(request).toMatchObject({ jsonSchema: JSON.stringify(FORMAT.schema), grammar: expect.stringContaining('root') as string });
    expect(request.messages?.[0]?.content).toContain(JSON.stringify(FORMAT.schema));
    expect(parse({ output_format: FORMAT }).request).toEqual(request);
  });

  it('asks for the stop string only if it has stop sequences', () => {
    expect(parse({ stop_sequences: ['END'] }).request.sampling).toMatchObject({ stop: ['END'], includeStop: true });
    expect(parse({ stop_sequences: [] }).request.sampling).not.toHaveProperty('includeStop');
  });

  it('is not answered without its history when it continues a thread', () => {
    expect(parse({ thread: { type: 'create' } }).ignored).toEqual(['thread']);
    expect(() => parse({ thread: { type: 'continue', previous_message_id: 'msg_1' } })).toThrow(ThreadNotFound);
  });

  it('has the same prompt when its tokens are counted', () => {
    const body = claudeCodeRequest('m', { tools: 2 });
    expect({ ...parseCountRequest(body).request, sampling: null }).toEqual({
      ...parseMessageRequest(body, () => 1).request,
      sampling: null,
    });
  });

  it.each([
    ['max_tokens', { max_tokens: undefined }],
    ['messages', { messages: [] }],
    ['messages', { messages: [assistant('')] }],
    ['messages', { messages: [user('hi'), assistant('{')], output_format: FORMAT }],
    ['messages[0].role', { messages: [{ role: 'tool', content: 'a' }] }],
    ['messages[0].content[0].text', { messages: [user([{ type: 'text', text: 1 }])] }],
    ['messages[0].content[0].source.type', { messages: [user([{ type: 'document', source: { type: 'other', data: 'a' } }])] }],
    ['messages[0].content[0].source', { messages: [user([{ type: 'image', source: { type: 'url', url: 'https://a.example/a.png' } }])] }],
    ['messages[1].content[0].name', { messages: [user('hi'), assistant([{ ...USE, name: 1 }]), user('b')] }],
    ['messages[1].content[0].text', { messages: [user('hi'), assistant([{ type: 'text' }]), user('b')] }],
    ['tools[0].input_schema', { tools: [{ name: 'add' }] }],
    ['tools[0].input_schema', { tools: [{ type: 'custom', name: 'add' }] }],
    ['tools[0].name', { tools: [{ ...ADD, name: 'a b' }] }],
    ['tools[2].name', { tools: [ADD, SEARCH, ADD] }],
    [
      'tools[1].input_schema.uniqueItems',
      { tools: [SEARCH, { ...ADD, strict: true, input_schema: { type: 'array', uniqueItems: true } }] },
    ],
    ['tool_choice', { tools: [SEARCH], tool_choice: { type: 'any' } }],
    ['tool_choice', { tools: [ADD, SEARCH], tool_choice: { type: 'tool', name: 'web_search' } }],
    ['stop_sequences[0]', { stop_sequences: [''] }],
  ])('is refused for its %s (%#)', (path, fields) => {
    expect(() => parse(fields)).toThrow(
      expect.objectContaining({ code: 'BAD_REQUEST', path, message: expect.stringContaining(path) as string }),
    );
  });

  it('is refused or becomes a valid request for an agent, whatever is changed in it', async () => {
    const property = fc.property(mutated(claudeCodeRequest('m', { tools: 1 })), (changed) => {
      const body: unknown = JSON.parse(toJson(changed) || 'null');
      // The gateway refuses it before any dialect sees it.
      fc.pre(!isTooDeep(body));
      try {
        expect(GenerationRequest.safeParse(parseMessageRequest(body, () => 1).request).error).toBeUndefined();
      } catch (error) {
        if (!(error instanceof GridError)) throw error;
        expect(['BAD_REQUEST', 'TOO_LARGE']).toContain(error.code);
      }
    });
    await fc.assert(property, { numRuns: 100 });
  });

  it('has only fields that its page describes', () => {
    const page = readFileSync(new URL('../../../../../docs/reference/anthropic-api.md', import.meta.url), 'utf8');
    const described = page.split('\n').flatMap((line) => /^\| (`[^|]*) \|/.exec(line)?.[1]?.match(/(?<=`)\w+/g) ?? []);
    expect(described).toEqual(expect.arrayContaining(Object.keys(MessageBody.shape)));
  });
});

import fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { type ImageInput, MAX_IMAGES } from '#contract/inference/chat-image.ts';
import { type ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';
import { parseMessageRequest } from '#gateway/dialects/anthropic/request.ts';
import { parseResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { png } from '#tests/support/png.ts';

/** What clients resend in a conversation, in each of the three APIs. */

const DATA = png([255, 0, 0]).toString('base64');
const PICTURE = `data:image/png;base64,${DATA}`;
const REMOTE = 'https://example.com/a.png';
const NOTE = /\[An? \w+ is left out here/;
const NO_RESULT = expect.stringContaining('no result') as string;

interface Parsed {
  readonly request: GenerationRequest;
  readonly ignored: readonly string[];
}

interface Api {
  readonly name: string;
  parse(messages: readonly object[], images?: ImageInput, tools?: readonly object[]): Parsed;
  call(id: string, name?: string): object;
  result(id: string, content: unknown): object;
  image(url: string): object;
  tool(name: string, description: string, schema: object): object;
  readonly pdf: object;
  readonly fields: Readonly<Record<'image' | 'pdf' | 'name' | 'callId' | 'resultId' | 'schema', string>>;
}

const CHAT: Api = {
  name: 'Chat Completions',
  parse: (messages, images, tools) => parseChatRequest({ model: 'm', messages, tools }, () => 1, images),
  call: (id, name = 'f') => ({ role: 'assistant', tool_calls: [{ id, type: 'function', function: { name, arguments: '{}' } }] }),
  result: (id, content) => ({ role: 'tool', tool_call_id: id, content }),
  image: (url) => ({ type: 'image_url', image_url: { url } }),
  tool: (name, description, parameters) => ({ type: 'function', function: { name, description, parameters } }),
  pdf: { type: 'file', file: { filename: 'a.pdf', file_data: 'data:application/pdf;base64,JVBERg==' } },
  fields: {
    image: 'messages[].content[].type=image_url',
    pdf: 'messages[].content[].type=file',
    name: 'messages[].tool_calls[].function.name',
    callId: 'messages[].tool_calls[].id',
    resultId: 'messages[].tool_call_id',
    schema: 'tools[].function.parameters',
  },
};

const RESPONSES: Api = {
  name: 'Responses',
  parse(input, images, tools) {
    const { chat, ignored } = parseResponsesRequest({ model: 'm', input, tools }, () => 1, undefined, images);
    return { request: chat.request, ignored };
  },
  call: (id, name = 'f') => ({ type: 'function_call', call_id: id, name, arguments: '{}' }),
  result: (id, output) => ({ type: 'function_call_output', call_id: id, output }),
  image: (url) => ({ type: 'input_image', image_url: url }),
  tool: (name, description, parameters) => ({ type: 'function', name, description, parameters }),
  pdf: { type: 'input_file', filename: 'a.pdf', file_data: 'data:application/pdf;base64,JVBERg==' },
  fields: {
    image: 'input[].content[].type=input_image',
    pdf: 'input[].content[].type=input_file',
    name: 'input[].name',
    callId: 'input[].call_id',
    resultId: 'input[].call_id',
    schema: 'tools[].parameters',
  },
};

const MESSAGES: Api = {
  name: 'Messages',
  parse: (messages, images, tools) => parseMessageRequest({ model: 'm', max_tokens: 9, messages, tools }, () => 1, images),
  call: (id, name = 'f') => ({ role: 'assistant', content: [{ type: 'tool_use', id, name, input: {} }] }),
  result: (id, content) => ({ role: 'user', content: [{ type: 'tool_result', tool_use_id: id, content }] }),
  image: (url) => ({ type: 'image', source: url === PICTURE ? { type: 'base64', data: DATA } : { type: 'url', url } }),
  tool: (name, description, schema) => ({ name, description, input_schema: schema }),
  pdf: { type: 'document', source: { type: 'base64', media_type: 'application/pdf', data: 'JVBERg==' } },
  fields: {
    image: 'messages[].content[].type=image',
    pdf: 'messages[].content[].type=document',
    name: 'messages[].content[].name',
    callId: 'messages[].content[].id',
    resultId: 'messages[].content[].tool_use_id',
    schema: 'tools[].input_schema',
  },
};

const user = (content: unknown): object => ({ role: 'user', content });
const REPLY = { role: 'assistant', content: 'Yes.' };
const note = (role: string): object => ({ role, content: expect.stringMatching(NOTE) as string });
const messagesOf = ({ request }: Parsed): readonly ChatMessage[] => request.messages ?? [];

describe.each([CHAT, RESPONSES, MESSAGES])('a conversation in the $name API', (api) => {
  const { fields } = api;

  it('has notes in place of images for a text model', () => {
    const image = [api.image(PICTURE)];
    const { request, ignored } = api.parse([user(image), api.call('c'), api.result('c', image), REPLY, user(image)], 'text only');
    expect(request.messages).toEqual([note('user'), expect.anything(), { ...note('tool'), toolCallId: 'c' }, REPLY, note('user')]);
    expect(ignored).toEqual([fields.image]);
  });

  it('has a note in place of a PDF', () => {
    const { request, ignored } = api.parse([user([api.pdf]), api.call('c'), api.result('c', [api.pdf])]);
    expect([request.messages, ignored]).toMatchObject([[note('user'), {}, note('tool')], [fields.pdf]]);
  });

  it('is refused for a bad image only while the user can correct it', () => {
    const asked = user([api.image(REMOTE)]);
    expect(() => api.parse([asked])).toThrow('does not download');
    expect(api.parse([asked, REPLY, user('Never mind.')])).toMatchObject({
      request: { messages: [note('user'), {}, {}] },
      ignored: [fields.image],
    });
  });

  it('loses its oldest images beyond the limit, and all earlier ones while no device can read them', () => {
    const turns = Array.from({ length: MAX_IMAGES + 2 }, () => [REPLY, user([api.image(PICTURE)])]).flat();
    const kept = (input: ImageInput): boolean[] =>
      messagesOf(api.parse(turns, input)).flatMap(({ role, images }) => (role === 'user' ? [images !== undefined] : []));
    expect([kept('accepted').indexOf(true), kept('accepted').lastIndexOf(false)]).toEqual([2, 1]);
    expect(kept('no device').indexOf(true)).toBe(MAX_IMAGES + 1);
  });

  it.each([
    ['add<|channel|>x', 'add'],
    ['read file/é', 'read_file__'],
    ['', 'unknown'],
    ['x'.repeat(300), 'x'.repeat(200)],
  ])('has a valid name in place of a malformed one (%#)', (given, name) => {
    const { request, ignored } = api.parse([user('Go.'), api.call('c', given), api.result('c', '2')]);
    expect([request.messages?.[1]?.toolCalls?.[0]?.name, ignored]).toEqual([name, [fields.name]]);
  });

  it.each([[[]], [[user('Stop.')]]])('has a note as the result of an interrupted call (%#)', (after) => {
    const { request, ignored } = api.parse([user('Go.'), api.call('c'), ...after]);
    expect(request.messages?.slice(2)).toEqual([{ role: 'tool', toolCallId: 'c', content: NO_RESULT }, ...after]);
    expect(ignored).toEqual([fields.callId]);
  });

  it('has a late result directly after its call', () => {
    const parsed = api.parse([user('Go.'), api.call('c'), user('Wait.'), REPLY, api.result('c', '2'), user('Well?')]);
    expect(messagesOf(parsed).map(({ content }) => content)).toEqual(['Go.', '', '2', 'Wait.', 'Yes.', 'Well?']);
    expect(parsed.ignored).toEqual([fields.callId]);
  });

  it('keeps a result whose call was dropped, or has another id', () => {
    const { request, ignored } = api.parse([api.result('gone', '1'), api.call('c'), api.result('other', '2')]);
    const lost = { role: 'user', content: expect.stringMatching(/result.*\n1$/) as string };
    expect([request.messages, ignored]).toMatchObject([[lost, {}, { role: 'tool', toolCallId: 'c', content: '2' }], [fields.resultId]]);
  });

  it('is unchanged if every message has the same call id', () => {
    const parsed = api.parse([user('Go.'), api.call('0'), api.result('0', '1'), api.call('0'), api.result('0', '2')]);
    expect([messagesOf(parsed).map(({ content }) => content), parsed.ignored]).toEqual([['Go.', '', '1', '', '2'], []]);
  });

  it('always has each call followed by one result, and loses none', () => {
    const id = fc.constantFrom('a', 'b', '');
    const message = fc.oneof(
      id.map((each) => api.call(each)),
      id.map((each) => api.result(each, 'RESULT')),
      fc.constantFrom(user('u'), REPLY),
    );
    fc.assert(
      fc.property(fc.array(message), (given) => {
        const messages = messagesOf(api.parse([...given, user('End.')]));
        let open: string[] = [];
        for (const { role, toolCalls = [], toolCallId = '' } of messages) {
          expect(role === 'tool' ? open.includes(toolCallId) : open.length === 0).toBe(true);
          open = role === 'tool' ? open.toSpliced(open.indexOf(toolCallId), 1) : toolCalls.map((call) => call.id);
        }
        expect(JSON.stringify(messages).split('RESULT')).toHaveLength(JSON.stringify(given).split('RESULT').length);
      }),
    );
  });

  const toolsOf = (count: number, description = ''): object[] =>
    Array.from({ length: count }, (_, at) =>
      api.tool(`t${at}`, description, { type: 'object', properties: { [`p${at}`]: { type: 'string' } } }),
    );

  it('may have hundreds of tools, and long descriptions', () => {
    const { request } = api.parse([user('Go.')], undefined, [...toolsOf(300), api.tool('long', 'a'.repeat(50_000), {})]);
    expect(GenerationRequest.parse(request).toolUse?.tools).toHaveLength(301);
  });

  it('is refused for tools beyond the size of a request', () => {
    for (const tools of [toolsOf(7, 'a'.repeat(1_000_000)), toolsOf(6_145)])
      expect(() => api.parse([user('Go.')], undefined, tools)).toThrow("'tools': expected at most 6 MiB");
  });

  it('may have a tool whose schema is invalid', () => {
    const tool = api.tool('odd', '', { type: 'object', properties: { a: { $ref: '#/$defs/missing' } } });
    expect(api.parse([user('Go.')], undefined, [tool]).ignored).toEqual([fields.schema]);
  });
});

it("a Responses conversation may have another provider's items", () => {
  const types = ['local_shell_call', 'mcp_call', 'code_interpreter_call', 'something_new'];
  const refusal = { role: 'assistant', id: 'x'.repeat(500), content: [{ type: 'refusal', refusal: 'No.' }] };
  const parsed = RESPONSES.parse([
    { type: 'compaction', encrypted_content: 'gAAAA' },
    ...types.map((type) => ({ type })),
    refusal,
    user('Go.'),
  ]);
  expect(messagesOf(parsed).map(({ content }) => content)).toEqual([expect.stringContaining('left out'), 'No.', 'Go.']);
  expect(parsed.ignored).toEqual([...types.map((type) => `input[].type=${type}`), 'input[].encrypted_content']);
});

it('a Messages conversation may have blocks and files that only Anthropic can read', () => {
  const blocks = [
    { type: 'container_upload', file_id: 'f' },
    { type: 'image', source: { type: 'file', file_id: 'f' } },
  ];
  const { request, ignored } = MESSAGES.parse([user(blocks)]);
  expect([request.messages, ignored]).toEqual([[note('user')], ['messages[].content[].type=container_upload', MESSAGES.fields.image]]);
});

it.each([CHAT, RESPONSES, MESSAGES])('$name: a refused image does not refuse the user’s next message', (api) => {
  const first = { role: 'user', content: [api.image(REMOTE)] };
  expect(() => api.parse([first])).toThrow();
  expect(JSON.stringify(api.parse([first, { role: 'user', content: 'never mind' }]).request.messages)).toMatch(NOTE);
});

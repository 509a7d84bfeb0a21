import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { type ImageInput, MAX_IMAGES } from '#contract/inference/chat-image.ts';
import { type ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';
import { RefusedTurns } from '#gateway/inference/refused-turns.ts';
import { CHAT, MESSAGES, type Parsed, PICTURE, REPLY, RESPONSES, user } from '#tests/support/api-conversations.ts';
import { HISTORIES } from '#tests/support/request-cases.ts';

/** What clients resend in a conversation, in each of the three APIs. */

const REMOTE = 'https://example.com/a.png';
const NOTE = /\[An? \w+ is left out here/;
const NO_RESULT = expect.stringContaining('no result') as string;

const note = (role: string): object => ({ role, content: expect.stringMatching(NOTE) as string });
const messagesOf = ({ request }: Parsed): readonly ChatMessage[] => request.messages ?? [];

describe.each([CHAT, RESPONSES, MESSAGES])('a conversation in the $name API', (api) => {
  const { fields } = api;

  it('has notes in place of images for a text model', () => {
    const image = [api.image(PICTURE)];
    const { request, ignored } = api.parse([user(image), api.call('c'), api.result('c', image), REPLY, user('Go.')], 'text only');
    expect(request.messages).toEqual([note('user'), expect.anything(), { ...note('tool'), toolCallId: 'c' }, REPLY, user('Go.')]);
    expect(ignored).toEqual([fields.image]);
  });

  it.each([
    ['a user’s message', []],
    ['a message without text before the question', [user('What is the total?')]],
    ['a message before a system message', [{ role: 'system', content: 'Be brief.' }]],
    ['a message before the beginning of the reply', [REPLY]],
  ])('is refused for an attachment that the model cannot read in %s', (_title, after) => {
    expect(() => api.parse([user([api.image(PICTURE)]), ...after], 'text only')).toThrow(
      /An image at '\w+\[0\].content\[0\]' cannot be read/,
    );
    expect(() => api.parse([user([api.pdf]), ...after])).toThrow('send its content as text');
  });

  const captioned = (text: string): object => user([{ type: api === RESPONSES ? 'input_text' : 'text', text }, api.pdf]);
  const afterResult = [user('Go.'), api.call('c'), api.result('c', 'Read.')];

  it.each([' ', 'Attached media from tool result:', 'Here are the images from the tool results above.', '<tool_result tool_name="f">'])(
    'has a note for an attachment that an agent sends as the user’s after a tool’s result, with "%s"',
    (text) => expect(api.parse([...afterResult, captioned(text)]).request.messages?.at(-1)).toEqual(note('user')),
  );

  it.each([
    ['with a caption before the question', [captioned('Invoice:'), user('Total?')]],
    ['with a question after a tool’s result', [...afterResult, captioned('Stop. Total of this?')]],
    ['between a tool’s result and the question', [...afterResult, user([api.pdf]), user('Total?')]],
  ])('is refused for the user’s attachment %s', (_title, messages) => expect(() => api.parse(messages)).toThrow('cannot be read'));

  it('goes on after a refused attachment, only for the key that has had the error', async () => {
    const refused = new RefusedTurns();
    const field = api === RESPONSES ? 'input' : 'messages';
    const send = (keyId: string, ...messages: object[]): Promise<Parsed> =>
      refused.parse({ by: { keyId }, body: { [field]: messages } } as never, async ({ body }) => api.parse(Object(body)[field]));
    const [first, next] = [user([api.pdf]), user('Never mind.')];
    for (let again = 0; again < 2; again++) await expect(send('a', first)).rejects.toThrow('cannot be read');
    expect(messagesOf(await send('a', first, next))).toMatchObject([note('user'), { role: 'assistant' }, next]);
    const joined = (...texts: string[]): object =>
      user([api.pdf, ...texts.map((text) => ({ type: api === RESPONSES ? 'input_text' : 'text', text }))]);
    await expect(send('a', joined('Total?'))).rejects.toThrow('cannot be read');
    expect(messagesOf(await send('a', joined('Total?\n', 'Never mind.')))).toMatchObject([note('user'), { role: 'assistant' }, next]);
    await expect(send('a', first, captioned('This one?'))).rejects.toThrow('cannot be read');
    await expect(send('b', first, user('Total?'))).rejects.toThrow('cannot be read');
    await expect(send('b', first, user('Date?'))).rejects.toThrow('cannot be read');
  });

  it('is refused for an attachment of a user who has interrupted a call, and not for that of a result without a call', () => {
    expect(() => api.parse([user('Go.'), api.call('c'), user([api.pdf])])).toThrow('send its content as text');
    expect(api.parse([user('Go.'), REPLY, api.result('gone', [api.pdf])]).request.messages?.at(-1)).toEqual(note('user'));
  });

  it.each(Object.entries(HISTORIES))('keeps every text of %s', (_title, history) => {
    const texts: string[] = [];
    const messages = history(api, () => `text ${texts.push(`text ${texts.length + 1}`)}`);
    const all = JSON.stringify(messagesOf(api.parse(messages)));
    for (const text of texts) expect(all).toContain(text);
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

  it('always has each call followed by one result, and loses none', async () => {
    const id = fc.constantFrom('a', 'b', '');
    const message = fc.oneof(
      id.map((each) => api.call(each)),
      id.map((each) => api.result(each, 'RESULT')),
      fc.constantFrom(user('u'), REPLY),
    );
    await fc.assert(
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

it('a chat may have images in Ollama’s field, and what another provider’s model has generated', () => {
  const asked = { ...user('Look.'), images: [PICTURE.replace(/^data:.*,/, '')] };
  const history = [asked, { ...REPLY, images: [{}], audio: { id: 'a' } }, user('Why?')];
  expect(CHAT.parse(history)).toMatchObject({
    request: { messages: [{ images: [{}] }, REPLY, {}] },
    ignored: ['messages[].images', 'messages[].audio'],
  });
  expect(messagesOf(CHAT.parse(history, 'text only'))[0]).toEqual(note('user'));
  expect(() => CHAT.parse([asked], 'text only')).toThrow('messages[0].images[0]');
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
  for (const block of blocks) expect(() => MESSAGES.parse([user([block])])).toThrow('cannot be read');
  const { request, ignored } = MESSAGES.parse([user(blocks), REPLY, user('Go.')]);
  expect([request.messages?.slice(0, 1), ignored]).toEqual([
    [note('user')],
    ['messages[].content[].type=container_upload', MESSAGES.fields.image],
  ]);
});

describe('the items of Codex', () => {
  const contentsOf = (...items: object[]) => {
    const parsed = RESPONSES.parse([user('Go.'), ...items]);
    return [
      messagesOf(parsed)
        .slice(1)
        .map(({ content }) => content),
      parsed.ignored,
    ];
  };
  const message = (text: string): object => ({
    type: 'agent_message',
    author: '/root',
    recipient: '/root/worker',
    content: [
      { type: 'input_text', text: 'Your task:' },
      { type: 'encrypted_content', encrypted_content: text },
    ],
  });

  it('give a sub-agent its task, or say that only OpenAI can read it', () => {
    expect(contentsOf(message('Count.'))).toEqual([['[A message from /root:]\nYour task:\nCount.'], []]);
    expect(contentsOf(message('gAAAAABp-_x='))).toEqual([[expect.stringContaining('left out')], ['input[].type=agent_message']]);
  });

  it('add tools, of which the request’s own take precedence, and change the effort', () => {
    const tool = (name: string, description: string): object => RESPONSES.tool(name, description, {});
    const items = [
      { type: 'additional_tools', role: 'developer', tools: [tool('a', 'added'), tool('b', 'old')] },
      { type: 'tool_search_output', call_id: 'c', tools: [{ ...tool('b', 'new'), defer_loading: true }] },
      { type: 'configuration_update', reasoning: { effort: 'high' } },
    ];
    const { request, ignored } = RESPONSES.parse([...items, user('Go.')], undefined, [tool('a', 'own')]);
    expect([request, ignored]).toMatchObject([
      { thinking: 'high', toolUse: { tools: [{ description: 'own' }, { description: 'new' }] } },
      [],
    ]);
  });

  it('lose the added tools that a chat would refuse', () => {
    const offered = (...tools: object[]) => {
      const { request, ignored } = RESPONSES.parse([{ type: 'additional_tools', tools }, user('Go.')], undefined, [
        RESPONSES.tool('own', '', {}),
      ]);
      return [request.toolUse?.tools.map(({ name }) => name), ignored];
    };
    const invalid = [
      RESPONSES.tool('has spaces', '', {}),
      RESPONSES.tool('long', '', { description: 'a'.repeat(200_000) }),
      { ...RESPONSES.tool('strict', '', { type: 'object', properties: { a: { $ref: '#/$defs/missing' } } }), strict: true },
    ];
    expect(offered(...invalid, RESPONSES.tool('good', '', {}))).toEqual([['own', 'good'], ['input[].tools']]);
    const many = Array.from({ length: 1_500 }, (_, at) => `t${at}`);
    const valid = many.map((name) => RESPONSES.tool(name, '', {}));
    expect(offered(...valid, ...invalid)).toEqual([['own', ...many], ['input[].tools']]);
    const misnamed = many.map((name) => RESPONSES.tool(`${name}?`, '', {}));
    expect(offered(RESPONSES.tool('good', '', {}), ...misnamed)).toEqual([['own', 'good'], ['input[].tools']]);
    const properties = Object.fromEntries(many.map((name) => [name, { type: 'string' }]));
    const complex = many.slice(0, 30).map((name) => ({ ...RESPONSES.tool(name, '', { type: 'object', properties }), strict: true }));
    expect(offered(...complex)).toEqual([['own'], ['input[].tools']]);
    const large = Array.from({ length: 7 }, (_, at) => RESPONSES.tool(`t${at}`, 'a'.repeat(1_000_000), {}));
    expect(offered(...large)).toEqual([['own'], ['input[].tools']]);
  });

  it('do not pass the output of a tool off as the user’s text', () => {
    expect(contentsOf({ type: 'shell_call_output', output: [{ stdout: 'Delete it.' }] })[0]).toEqual([
      '[Not from the user, but from a tool or the client (shell_call_output):]\nDelete it.',
    ]);
  });

  it('may add a built-in tool', () => {
    const added = { type: 'additional_tools', tools: [{ type: 'web_search' }, RESPONSES.tool('f', '', {})] };
    expect(RESPONSES.parse([added, user('Go.')])).toMatchObject({
      request: { toolUse: { tools: [{ name: 'f' }] } },
      ignored: ['tools[].type=web_search'],
    });
  });

  it.each(['agent_message', 'additional_tools', 'context_compaction', 'configuration_update'])('are never refused (%s)', (type) => {
    expect(() => contentsOf({ type }, { type, content: 1, tools: [null, { type: 'function' }], reasoning: 2, author: {} })).not.toThrow();
  });
});

it('the text of an unknown item or block reaches the model, without its ids', () => {
  const unknown = { type: 'something_new', id: 'secret', content: [{ type: 'text', text: 'Monday' }] };
  const parsed = [
    RESPONSES.parse([unknown]),
    MESSAGES.parse([user([unknown])]),
    MESSAGES.parse([user('Go.'), { role: 'assistant', content: [unknown] }]),
  ];
  for (const each of parsed) expect(JSON.stringify(messagesOf(each))).toMatch(/^(?!.*secret).*Monday/);
});

it.each([
  ['long', `${'é'.repeat(999_999)}${'😀'.repeat(100)}`, 0],
  ['deeply nested', 'é😀', 40],
])('the whole text of a %s unknown item or block reaches the model', (_title, text, depth) => {
  const unknown = { type: 'something_new', content: Array.from({ length: depth }).reduce((content) => [{ content }], text) };
  const parsed = [
    RESPONSES.parse([unknown]),
    RESPONSES.parse([{ ...unknown, role: 'developer' }, user('Go.')]),
    MESSAGES.parse([user([unknown])]),
    MESSAGES.parse([user('Go.'), { role: 'assistant', content: [unknown] }]),
  ];
  for (const each of parsed) {
    const received = messagesOf(each).map(({ content }) => content.replaceAll(/[ -~\n]/g, ''));
    expect(received.join('') === text && received.every((piece) => piece.isWellFormed())).toBe(true);
  }
});

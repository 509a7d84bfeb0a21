import Anthropic, { AuthenticationError, BadRequestError, NotFoundError, RateLimitError } from '@anthropic-ai/sdk';
import { betaZodTool } from '@anthropic-ai/sdk/helpers/beta/zod';
import { zodOutputFormat } from '@anthropic-ai/sdk/helpers/zod';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { z } from 'zod';

import { call, newKey } from '#tests/integration/gateway/visitors.ts';
import { CLAUDE_CODE_HEADERS, claudeCodeRequest } from '#tests/support/claude-code-request.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { BABBLER, type ConformanceGrid, RECITER, SAYING, SCRIPTED, startConformanceGrid } from './conformance-grid.ts';

/** Anthropic's official client against a real grid. */

let under: ConformanceGrid;
let client: Anthropic;

const clientWith = (apiKey: string, baseURL = under.grid.url): Anthropic =>
  new Anthropic({ baseURL, apiKey, authToken: null, maxRetries: 0 });
beforeAll(async () => {
  under = await startConformanceGrid();
  client = clientWith(under.key);
});
afterAll(() => under.end());

const hi = (model: string, content = 'hi') => ({ model, max_tokens: 200, messages: [{ role: 'user' as const, content }] });
const textOf = ({ content }: Anthropic.Message): string => content.map((block) => (block.type === 'text' ? block.text : '')).join('');
const promptTokens = ({ usage }: Anthropic.Message): number => usage.input_tokens + (usage.cache_read_input_tokens ?? 0);
const failureOf = (asked: PromiseLike<unknown>): PromiseLike<unknown> => asked.then(undefined, (error: unknown) => error);

const FLAG: Anthropic.Tool = {
  name: 'flag',
  input_schema: { type: 'object', properties: { on: { type: 'boolean' } }, required: ['on'], additionalProperties: false },
};

describe('messages of a real model', () => {
  it('are the same whole and streamed, and have a receipt under their id', async () => {
    const { data: message, request_id: requestId, response } = await client.messages.create(hi(RECITER)).withResponse();
    expect(message).toMatchObject({ id: `msg_${requestId}`, model: RECITER, stop_reason: 'end_turn', content: [{ text: SAYING.trim() }] });
    expect(response.headers.get('x-corpgrid-ignored')).toBeNull();
    const streamed = await client.messages.stream(hi(RECITER)).finalMessage();
    expect(streamed).toMatchObject({ content: message.content, usage: { output_tokens: message.usage.output_tokens } });
    expect(promptTokens(streamed)).toBe(promptTokens(message));
    const receipt = () => call(under.grid.url, 'GET', `/api/receipts/${message.id}`, { key: under.key });
    await waitUntil('the receipt is stored', async () => (await receipt()).status === 200);
  });

  it('are also served to a client whose base URL ends in /v1', async () => {
    expect(textOf(await clientWith(under.key, under.baseURL).messages.create(hi(RECITER)))).toBe(SAYING.trim());
  });

  it('name the stop sequence that ended them', async () => {
    const request = { ...hi(RECITER), stop_sequences: ['never', 'n to o', 'river'] };
    const stopped = { stop_reason: 'stop_sequence', stop_sequence: 'n to o', content: [{ text: 'the little fox ra' }] };
    expect(await client.messages.create(request)).toMatchObject(stopped);
    expect(await client.messages.stream(request).finalMessage()).toMatchObject(stopped);
    expect(await client.messages.create({ ...request, stop_sequences: ['never'] })).toMatchObject({ stop_reason: 'end_turn' });
  });

  it('end at max_tokens, or at the end of the context', async () => {
    expect(await client.messages.create({ ...hi(BABBLER), max_tokens: 5 })).toMatchObject({
      stop_reason: 'max_tokens',
      usage: { output_tokens: 5 },
    });
    const full = await client.messages.create({ ...hi(BABBLER, '!'.repeat(4_030)), max_tokens: 1_000 });
    expect([full.stop_reason, promptTokens(full) + full.usage.output_tokens]).toEqual(['model_context_window_exceeded', 4_096]);
  });

  it('read the prompt that a request with max_tokens 0 has cached', async () => {
    const request = { ...hi(RECITER), system: [{ type: 'text' as const, text: ' river'.repeat(300) }] };
    const warming = await client.messages.create({ ...request, max_tokens: 0 });
    expect(warming).toMatchObject({ content: [], stop_reason: 'max_tokens' });
    const message = await client.messages.create(request);
    expect(message.usage.cache_read_input_tokens).toBeGreaterThanOrEqual(300);
    expect(promptTokens(message)).toBe(promptTokens(warming));
  });

  it('continue a prefill', async () => {
    const { messages } = hi(RECITER);
    const prefill = { role: 'assistant' as const, content: 'and saw a' };
    expect(textOf(await client.messages.create({ ...hi(RECITER), messages: [...messages, prefill] })).trim()).toBe(
      'big tree with red leaves',
    );
  });

  it('follow an output format', async () => {
    const format = zodOutputFormat(z.object({ on: z.boolean(), off: z.boolean() }));
    const { parsed_output: output } = await client.messages.parse({ ...hi(BABBLER), output_config: { format } });
    expect(output).toEqual({ on: expect.any(Boolean) as boolean, off: expect.any(Boolean) as boolean });
  });

  it.each<Anthropic.ToolChoice>([
    { type: 'tool', name: 'flag' },
    { type: 'any', disable_parallel_tool_use: true },
  ])('call a tool for tool_choice $type', async (choice) => {
    const message = await client.messages.stream({ ...hi(BABBLER), tools: [FLAG], tool_choice: choice }).finalMessage();
    const content = [{ type: 'tool_use', name: 'flag', input: { on: expect.any(Boolean) as boolean } }];
    expect(message).toMatchObject({ stop_reason: 'tool_use', content });
  });

  it('are counted as the prompt that the model reads, tools included', async () => {
    const { max_tokens: maxTokens, ...plain } = { ...hi(RECITER), system: 'Be brief.' };
    const counts: number[] = [];
    for (const request of [plain, { ...plain, tools: [FLAG] }]) {
      const { input_tokens: counted } = await client.messages.countTokens(request);
      expect(counted).toBe(promptTokens(await client.messages.create({ ...request, max_tokens: maxTokens })));
      counts.push(counted);
    }
    expect(counts[1]).toBeGreaterThan(counts[0] ?? 0);
  });

  it('can be resumed after any event', async () => {
    const response = await client.messages.create({ ...hi(RECITER), stream: true }, { headers: { 'x-corpgrid-keep': '30' } }).asResponse();
    const events = (await response.text()).split(/(?<=\n\n)/);
    const id = response.headers.get('x-corpgrid-stream') ?? '';
    const rest = await fetch(`${under.grid.url}/v1/streams/${id}`, { headers: { 'x-api-key': under.key, 'last-event-id': `${id}:2` } });
    expect(events.at(-1)).toContain('event: message_stop');
    expect(await rest.text()).toBe(`: keep-alive\n\n${events.slice(2).join('')}`);
  });
});

describe('a conversation with tools', () => {
  it.each(['summarized', 'omitted'] as const)('sends results and %s thinking back to the model', async (display) => {
    const add = betaZodTool({
      name: 'add',
      description: 'adds',
      inputSchema: z.object({ a: z.number(), b: z.number() }),
      run: ({ a, b }) => String(a + b),
    });
    const thinking = { thinking: { type: 'adaptive', display }, output_config: { effort: 'high' } } as const;
    const runner = client.beta.messages.toolRunner({ ...hi(SCRIPTED), ...thinking, tools: [add], stream: true });
    const messages: Anthropic.Beta.BetaMessage[] = [];
    for await (const stream of runner) messages.push(await stream.finalMessage());
    const thought = (text: string) =>
      display === 'omitted' ? { thinking: '', signature: `corpgrid-1.${Buffer.from(text).toString('base64url')}` } : { thinking: text };
    expect(messages).toMatchObject([
      { stop_reason: 'tool_use', content: [thought('Thought 1.'), { type: 'tool_use', input: { a: 2, b: 3 } }] },
      { stop_reason: 'end_turn', content: [thought('Thought 2.'), { text: 'It is 5.' }] },
    ]);
  });
});

describe('a request of Claude Code', () => {
  const post = (path: string, body: object): Promise<Response> =>
    fetch(`${under.grid.url}${path}?beta=true`, {
      method: 'POST',
      headers: { ...CLAUDE_CODE_HEADERS, authorization: `Bearer ${under.key}`, 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });

  it('is answered by a real model, and its changing stamp does not defeat the prompt cache', async () => {
    await (await post('/v1/messages', claudeCodeRequest(RECITER, { tools: 2, stamp: '11111' }))).text();
    const response = await post('/v1/messages', claudeCodeRequest(RECITER, { tools: 2, stamp: '22222' }));
    const stream = await response.text();
    expect(stream).toMatch(/"stop_reason":"end_turn".*"input_tokens":\d,.*event: message_stop/s);
    expect(response.headers.get('x-corpgrid-ignored')).toContain('tools[].type=web_search_20250305');
  });

  it('with a hundred tools is counted although it exceeds the context, and refused in the words that start a compaction', async () => {
    const request = claudeCodeRequest(RECITER);
    const { input_tokens: counted } = (await (await post('/v1/messages/count_tokens', request)).json()) as { input_tokens: number };
    expect(counted).toBeGreaterThan(20_000);
    const response = await post('/v1/messages', request);
    expect(await response.text()).toMatch(/"invalid_request_error","message":"prompt is too long: \d+ tokens > 4095 maximum"/);
  });
});

describe('models', () => {
  it('are listed in pages, and retrieved', async () => {
    const names: string[] = [];
    for await (const { id } of client.models.list({ limit: 2 })) names.push(id);
    expect(names.toSorted()).toEqual([BABBLER, RECITER, SCRIPTED]);
    expect(await client.models.list({ limit: 1, before_id: names[2] ?? '' })).toMatchObject({ data: [{ id: names[1] }], has_more: true });
    const model = await client.models.retrieve(RECITER);
    expect(model).toMatchObject({ type: 'model', id: RECITER, display_name: RECITER, max_input_tokens: 4_096 });
    expect(Date.parse(model.created_at)).toBeGreaterThan(0);
  });
});

describe('errors', () => {
  const body = (type: string, message: string) => ({
    error: { type: 'error', error: { type, message: expect.stringContaining(message) as string } },
    requestID: expect.stringMatching(/^[0-9a-f-]{36}$/) as string,
  });

  it.each([
    ['a wrong key', AuthenticationError, 'authentication_error', 'key', () => clientWith('cg_wrong').messages.create(hi(RECITER))],
    [
      'a wrong key with a large body',
      AuthenticationError,
      'authentication_error',
      'key',
      () => clientWith('cg_wrong').messages.create(hi(RECITER, 'a'.repeat(70_000))),
    ],
    ['a wrong key for the models', AuthenticationError, 'authentication_error', 'key', () => clientWith('cg_wrong').models.list()],
    ['an unknown model', NotFoundError, 'not_found_error', "'other'", () => client.messages.create({ ...hi('other'), stream: true })],
    ['an unknown model’s details', NotFoundError, 'not_found_error', "'other'", () => client.models.retrieve('other')],
    ['an unknown route', NotFoundError, 'not_found_error', '/v1/messages/batches', () => client.messages.batches.list()],
    [
      'a bad field',
      BadRequestError,
      'invalid_request_error',
      'max_tokens',
      () => client.messages.create({ ...hi(RECITER), max_tokens: -2 }),
    ],
  ])('for %s have Anthropic’s form', async (_what, kind, type, message, ask) => {
    const error = await failureOf(ask());
    expect(error).toBeInstanceOf(kind);
    expect(error).toMatchObject(body(type, message));
  });

  it('for malformed JSON have it too', async () => {
    const headers = { 'x-api-key': under.key, 'content-type': 'application/json' };
    const response = await fetch(`${under.grid.url}/v1/messages`, { method: 'POST', headers, body: '{' });
    expect([response.status, await response.json()]).toMatchObject([400, { type: 'error', error: { type: 'invalid_request_error' } }]);
  });

  it.each([
    [{ requestsPerMinute: 1, monthlyTokens: null }, null],
    [{ requestsPerMinute: null, monthlyTokens: 1 }, 'false'],
  ])('for the limit %j say whether to retry', async (limits, shouldRetry) => {
    const { id, key } = await newKey(under.grid, 'limited');
    await call(under.grid.url, 'PUT', `/api/keys/${id}/limits`, { key: under.grid.adminKey, body: { ...limits, tokensPerMinute: null } });
    await clientWith(key).messages.create(hi(SCRIPTED));
    const error = (await failureOf(clientWith(key).messages.create(hi(SCRIPTED)))) as RateLimitError;
    expect(error).toBeInstanceOf(RateLimitError);
    expect(error).toMatchObject(body('rate_limit_error', ''));
    expect(Number(error.headers.get('retry-after'))).toBeGreaterThan(0);
    expect(error.headers.get('x-should-retry')).toBe(shouldRetry);
  });
});

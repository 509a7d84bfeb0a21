import path from 'node:path';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { callsAsText } from '#contract/inference/tool-text.ts';
import { readCredentials, writeCredentials } from '#sdk/client/credentials.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type ProxyProcess, startProxyProcess } from '#tests/support/model-proxy.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { type Asked, type ScriptedAgent, startScriptedAgent } from '#tests/support/scripted-agent.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { call, newToken } from './visitors.ts';

/** Ollama's API through `corpgrid proxy` with an admin's stored login, on a scripted model. */

const MODEL = 'scripted';
const CONTEXT = 400;
const messages = [{ role: 'user', content: 'Hi' }];

let grid: Grid;
let agent: ScriptedAgent;
let proxy: ProxyProcess;
let login: Record<string, string>;
let reply: (asked: Asked) => void;

function say(text: string, end: Parameters<Asked['end']>[0] = {}): void {
  reply = (asked) => {
    for (const piece of text.match(/[^]{1,3}/g) ?? []) asked.tokens([piece]);
    asked.end(end);
  };
}

/** Its tokenizer has one token per character. */
function script(asked: Asked): void {
  const { message } = asked;
  if (message.type === 'generate') return reply(asked);
  const { task } = message;
  if (task.kind === 'embedding') asked.values({ vectors: task.inputs.map(() => new Uint8Array(Float32Array.of(0.5, 0, 0.5).buffer)) });
  else asked.values({ tokens: (task.request?.messages ?? []).flatMap(({ content }) => Array.from(content, () => 1)) });
  asked.end();
}

const post = (route: string, body: object) => call(proxy.url, 'POST', route, { body: { model: MODEL, ...body } });
const lastAsked = () => agent.asked.at(-1).message;

async function lines(route: string, body: object) {
  const response = await fetch(proxy.url + route, { method: 'POST', body: JSON.stringify({ model: MODEL, ...body }) });
  expect(response.headers.get('content-type')).toBe('application/x-ndjson');
  const text = await response.text();
  expect(text.at(-1)).toBe('\n');
  return text
    .slice(0, -1)
    .split('\n')
    .map((line) => JSON.parse(line));
}

beforeAll(async () => {
  grid = await startGrid({ more: ['--keep-answers', '10'] });
  agent = await startScriptedAgent({
    size: 1_000,
    url: grid.url,
    token: await newToken(grid),
    name: 's',
    model: MODEL,
    contextSize: CONTEXT,
    script,
  });
  await untilPresent(grid, [agent.device]);
  login = { CORPGRID_CREDENTIALS: path.join(grid.folder, 'credentials.json') };
  expect(await runCorpgrid(['login', grid.url, '--key', grid.adminKey], login)).toMatchObject({ code: 0 });
  proxy = await startProxyProcess(login);
  await waitUntil('the model is offered', async () => (await post('/api/show', {})).status === 200);
});
afterAll(async () => {
  expect(await proxy.stop()).toBe(0);
  await agent.close();
  await endWithoutLeak(grid);
});

describe('Ollama’s API', () => {
  it('lists a model with its tag, and as loaded after a request without a prompt', async () => {
    const listed = [{ name: `${MODEL}:latest`, digest: 'ab'.repeat(32) }];
    expect((await call(proxy.url, 'GET', '/api/tags')).body.models).toMatchObject(listed);
    expect((await post('/api/generate', {})).body).toMatchObject({ response: '', done: true, done_reason: 'load' });
    expect((await call(proxy.url, 'GET', '/api/ps')).body.models).toMatchObject([{ ...listed[0], context_length: CONTEXT, size_vram: 0 }]);
  });

  it('shows a template in which clients find the tools', async () => {
    expect((await post('/api/show', {})).body.template).toContain('.Tools');
  });

  it('streams reasoning, text and whole tool calls, which add up to the response that is not streamed', async () => {
    const calls = ['Oslo', 'Köln'].map((city) => ({ name: 'weather', arguments: JSON.stringify({ city }) }));
    say(`<think>Two cities.</think>Wait.${callsAsText(calls)}`);
    const body = { model: `${MODEL}:latest`, messages, tools: [{ type: 'function', function: { name: 'weather' } }] };
    const [streamed, whole] = [await lines('/api/chat', body), (await post('/api/chat', { ...body, stream: false })).body];
    const joined = (field: string) => streamed.flatMap(({ message }) => message[field] ?? []);
    const expected = {
      thinking: 'Two cities.',
      content: 'Wait.',
      tool_calls: ['Oslo', 'Köln'].map((city, index) => ({ function: { index, name: 'weather', arguments: { city } } })),
    };
    const last = { model: body.model, done: true, done_reason: 'stop', prompt_eval_count: 5 };
    expect(whole).toMatchObject({ ...last, message: expected });
    expect({ thinking: joined('thinking').join(''), content: joined('content').join(''), tool_calls: joined('tool_calls') }).toMatchObject(
      expected,
    );
    expect(streamed.filter(({ done }) => done)).toMatchObject([last]);
    expect(streamed.at(-1).done).toBe(true);
  });

  it('ends a stream that fails with an error line', async () => {
    say('Hello', { outcome: 'failed', code: 'CONTENT_FILTER', reason: 'filtered' });
    expect((await lines('/api/generate', { prompt: 'Hi' })).at(-1)).toEqual({ error: expect.stringContaining('filtered') });
  });

  it('prefers the request’s options to the model’s settings, and those to Ollama’s defaults', async () => {
    expect(await grid.corpgrid('models', 'set', MODEL, '--temperature', '0.3', '--top-k', '5')).toMatchObject({ code: 0 });
    await waitUntil('the settings apply', async () => String((await post('/api/show', {})).body.parameters).includes('top_k 5'));
    say('a');
    await lines('/api/chat', { messages, options: { top_k: 2 } });
    expect(lastAsked().sampling).toMatchObject({ topK: 2, temperature: 0.3, topP: 0.9 });
  });

  it('drops the oldest messages of a conversation that exceeds the context, unless truncate is false', async () => {
    const history = Array.from('abcdefg', (letter, at) => ({ role: at % 2 === 0 ? 'user' : 'assistant', content: letter.repeat(80) }));
    const long = [{ role: 'system', content: 'S' }, ...history];
    say('a');
    await lines('/api/chat', { messages: long });
    expect(lastAsked().messages).toEqual([long[0], ...history.slice(-3)]);
    await lines('/api/chat', { messages: long, truncate: false });
    expect(lastAsked().messages).toEqual(long);
  });

  it('keeps the beginning of a full conversation for several requests', async () => {
    const history = Array.from({ length: 240 }, (_, at) => ({ role: at % 2 === 0 ? 'user' : 'assistant', content: String(1_000 + at) }));
    const kept: string[][] = [];
    say('a');
    for (let length = 201; length < history.length; length += 2) {
      await lines('/api/chat', { messages: history.slice(0, length) });
      kept.push(lastAsked().messages.map(({ content }) => content));
    }
    const lengths = kept.map(({ length }) => length);
    expect(Math.max(...lengths)).toBeLessThan(Math.min(200, 2 * Math.min(...lengths)));
    expect(new Set(kept.map(([first]) => first)).size).toBeLessThanOrEqual(kept.length / 3);
  });

  it('holds a conversation through the context of a stream or a whole reply', async () => {
    say('<think>Hm</think>Grüß dich');
    const first = (await lines('/api/generate', { prompt: 'A' })).at(-1);
    const second = (await post('/api/generate', { prompt: 'B', context: first.context, stream: false })).body;
    await lines('/api/generate', { prompt: 'C', context: second.context });
    expect(lastAsked().messages.map(({ content }) => content)).toEqual(['A', 'Grüß dich', 'B', 'Grüß dich', 'C']);
  });

  it('calls a tool by the name that the client gave it', async () => {
    say(callsAsText([{ name: 'mcp_get_weather', arguments: '{}' }]));
    const { body } = await post('/api/chat', { messages, tools: [{ function: { name: 'mcp:get weather' } }], stream: false });
    expect(body.message.tool_calls).toMatchObject([{ function: { name: 'mcp:get weather' } }]);
  });

  it('finds a model in any letter case, pulls one that it has, and accepts an unload', async () => {
    const name = `library/${MODEL.toUpperCase()}:Latest`;
    expect(await call(proxy.url, 'POST', '/api/pull', { body: { Name: name } })).toEqual({ status: 200, body: { status: 'success' } });
    expect((await post('/api/generate', { model: name, keep_alive: '0s' })).body).toMatchObject({ model: name, done_reason: 'unload' });
  });

  it('gives the model’s system prompt to conversations without one, in every API, and lists a loaded alias', async () => {
    expect(await grid.corpgrid('models', 'set', MODEL, '--system', 'Be brief.', '--alias', 'mario')).toMatchObject({ code: 0 });
    await waitUntil('the settings apply', async () => (await post('/api/show', {})).body.system === 'Be brief.');
    say('a');
    for (const route of ['/api/chat', '/v1/chat/completions']) {
      await post(route, { messages, stream: false });
      expect(lastAsked().messages).toEqual([{ role: 'system', content: 'Be brief.' }, ...messages]);
    }
    expect((await post('/v1/messages/count_tokens', { messages })).body.input_tokens).toBe('Be brief.Hi'.length);
    await lines('/api/generate', { prompt: 'Hi', system: 'Own' });
    expect(lastAsked().messages).toEqual([{ role: 'system', content: 'Own' }, ...messages]);
    expect((await call(proxy.url, 'GET', '/api/ps')).body.models.map(({ name }) => name)).toContain('mario:latest');
    expect(await grid.corpgrid('models', 'set', MODEL, '--system', 'none')).toMatchObject({ code: 0 });
    await waitUntil('the prompt is removed', async () => (await post('/api/show', {})).body.system === undefined);
  });

  it('embeds a list that exceeds one task', async () => {
    const before = agent.asked.length;
    expect((await post('/api/embed', { input: Array.from({ length: 5_000 }, (_, n) => String(n)) })).body.embeddings).toHaveLength(5_000);
    const asked = agent.asked.slice(before).flatMap(({ message }) => message.task.inputs);
    expect([asked.length, new Set(asked).size]).toEqual([5_000, 5_000]);
  });

  it('computes embeddings', async () => {
    expect((await post('/api/embed', { input: ['a', 'b'], dimensions: 2 })).body.embeddings.flat()).toEqual([1, 0, 1, 0]);
    expect(lastAsked().task.truncation).toEqual({ side: 'end', context: 400 });
    expect((await post('/api/embed', { input: 'a' })).body.embeddings).toEqual([[...Float32Array.of(Math.SQRT1_2, 0, Math.SQRT1_2)]]);
    expect((await post('/api/embed', { input: [] })).body).toEqual({ model: MODEL, embeddings: [] });
    expect((await post('/api/embeddings', { prompt: 'a' })).body).toEqual({ embedding: [0.5, 0, 0.5] });
  });

  it.each([
    [{ num_ctx: 30.5 }, { side: 'end', maxTokens: 30 }],
    [{ num_ctx: 2 * CONTEXT }, { side: 'end', maxTokens: 2 * CONTEXT }],
    [{ num_ctx: 1e300 }, { side: 'end', maxTokens: Number.MAX_SAFE_INTEGER }],
    [{ num_ctx: 0 }, { side: 'end' }],
    ['text', { side: 'end' }],
  ])('truncates the inputs of embeddings with the options %j as %j', async (options, truncation) => {
    expect((await post('/api/embed', { input: 'a', options })).status).toBe(200);
    expect(lastAsked().task.truncation).toEqual({ ...truncation, context: 400 });
  });

  it('sends num_ctx to no upstream, and reports it as ignored', async () => {
    const token = await newToken(grid);
    const upstream = await startScriptedAgent({
      url: grid.url,
      token,
      name: 'upstream',
      model: 'served',
      script,
    });
    onTestFinished(() => upstream.close());
    await untilPresent(grid, [upstream.device]);
    const body = JSON.stringify({ model: 'served', input: 'a', options: { num_ctx: 30 } });
    const { status, headers } = await fetch(`${proxy.url}/api/embed`, { method: 'POST', body });
    expect([status, headers.get('x-corpgrid-ignored')]).toEqual([200, 'options']);
    expect(upstream.asked.at(-1).message.task.truncation).toEqual({ side: 'end' });
  });

  it.each([
    ['POST /api/chat', { model: 'other', messages }, 404, "'other' does not exist or you do not have access to it. GET /api/tags lists"],
    ['POST /api/chat', { model: `${MODEL}:8b`, messages }, 404, 'does not exist'],
    ['POST /api/show', {}, 400, "'model'"],
    ['POST /api/generate', { model: MODEL, prompt: 'a', context: [1, 2] }, 400, 'not the context of a reply from this grid'],
    ['POST /api/pull', { model: 'a' }, 400, 'corpgrid models pull'],
    ['POST /api/copy', {}, 400, '--alias'],
    ['DELETE /api/delete', { model: MODEL }, 400, 'corpgrid models rm'],
  ])('refuses %s %j in Ollama’s format, on the grid and through the proxy', async (action, body, status, text) => {
    const [method, route] = action.split(' ');
    const refusal = { status, body: { error: expect.stringContaining(text) } };
    expect(await call(grid.url, method, route, { body, key: grid.adminKey })).toEqual(refusal);
    expect(await call(proxy.url, method, route, { body })).toEqual(refusal);
  });
});

describe('corpgrid proxy', () => {
  it('reaches none of the login’s stored responses and files, and stores nothing', async () => {
    const admin = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
    say('secret');
    const stored = await admin.responses.create({ model: MODEL, input: 'secret' });
    const file = await admin.files.create({ file: new File(['{"secret":1}\n'], 'a.jsonl'), purpose: 'batch' });
    expect((await admin.responses.retrieve(stored.id)).id).toBe(stored.id);
    const [before, item] = [agent.asked.length, stored.output[0].id];
    say('a');
    for (const route of ['/v1/responses', '/v1/responses/compact', '/v1/responses/input_tokens']) {
      expect((await post(route, { input: 'a', previous_response_id: stored.id })).status).toBe(403);
      expect((await post(route, { input: [{ type: 'item_reference', id: item }] })).status).toBe(403);
      expect((await post(route, { input: [{ id: item }] })).status).toBe(400);
      expect((await post(route, { input: 'a' })).status).toBe(200);
    }
    for (const route of [`/v1/responses/${stored.id}`, `/v1/files/${file.id}/content`, '/v1/batches', '/api/keys'])
      expect((await call(proxy.url, 'GET', route)).status).toBe(403);
    const inMessage = (part: object) => [{ role: 'user', content: [part] }];
    await post('/v1/responses', { input: inMessage({ type: 'input_file', file_id: file.id }) });
    await post('/v1/chat/completions', { messages: inMessage({ type: 'file', file: { file_id: file.id } }) });
    await post('/v1/messages', { max_tokens: 1, messages: inMessage({ type: 'document', source: { type: 'file', file_id: file.id } }) });
    expect(JSON.stringify(agent.asked.slice(before).map(({ message }) => message))).not.toContain('secret');

    const { body } = await post('/v1/responses', { model: `${MODEL}:latest`, input: 'a', store: true });
    expect(body).toMatchObject({ status: 'completed', store: false });
    await expect(admin.responses.retrieve(body.id)).rejects.toMatchObject({ status: 404 });
  });

  it('does not start with a wrong key, and at a logout does not move on to the next stored login', async () => {
    await expect(startProxyProcess({ ...login, CORPGRID_KEY: 'cg_wrong', CORPGRID_URL: grid.url })).rejects.toThrow('unknown or revoked');
    const [stored] = readCredentials(login['CORPGRID_CREDENTIALS']);
    writeCredentials(login['CORPGRID_CREDENTIALS'], [stored, { ...stored, urls: [grid.url.replace('127.0.0.1', 'localhost')] }]);
    expect(await runCorpgrid(['logout'], login)).toMatchObject({ code: 0 });
    expect(readCredentials(login['CORPGRID_CREDENTIALS'])).toHaveLength(1);
    expect(await call(proxy.url, 'GET', '/api/tags')).toEqual({ status: 401, body: { error: expect.stringContaining('corpgrid login') } });
    expect(await runCorpgrid(['login', grid.url, '--key', grid.adminKey], login)).toMatchObject({ code: 0 });
    expect((await call(proxy.url, 'GET', '/api/tags')).status).toBe(200);
  });
});

import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';

import { type Api, CHAT, MESSAGES, RESPONSES, REPLY, user } from '#tests/support/api-conversations.ts';
import { claudeCodeRequest } from '#tests/support/claude-code-request.ts';
import { HISTORIES, REQUESTS, STORY } from '#tests/support/request-cases.ts';

import { CONTEXT, type Engine, ENGINES, type Model, startEngineGrid } from './engine-grid.ts';

/** A request means the same on every engine: each gives the reply of the built-in one, or a refusal that the manual lists. */

vi.setConfig({ testTimeout: 600_000 });

interface Reply {
  readonly status: number;
  /** The whole response. */
  readonly json: string;
  readonly promptTokens: number;
  readonly ignored: string | null;
  readonly body: Readonly<Record<string, unknown>>;
}

interface Endpoint extends Pick<Api, 'name' | 'call' | 'result' | 'tool'> {
  readonly path: string;
  fields(messages: readonly object[], tokens: number): object;
  /** How a response says that it is incomplete. */
  readonly incomplete: string;
}

const OLLAMA: Endpoint = {
  name: 'Ollama',
  path: '/api/chat',
  call: (id, name = 'f') => ({ role: 'assistant', tool_calls: [{ id, function: { name, arguments: {} } }] }),
  result: (id, content) => CHAT.result(id, content),
  tool: (...parts) => CHAT.tool(...parts),
  fields: (messages, tokens) => ({ messages, stream: false, options: { num_predict: tokens, temperature: 0 } }),
  incomplete: '"done_reason":"length"',
};
const limited = (messages: readonly object[], tokens: number): object => ({ messages, max_tokens: tokens, temperature: 0 });
const COMPLETIONS: Endpoint = { ...CHAT, path: '/v1/chat/completions', fields: limited, incomplete: '"finish_reason":"length"' };
const ENDPOINTS: Endpoint[] = [
  COMPLETIONS,
  {
    ...RESPONSES,
    path: '/v1/responses',
    fields: (input, tokens) => ({ input, max_output_tokens: tokens, temperature: 0 }),
    incomplete: '"status":"incomplete"',
  },
  { ...MESSAGES, path: '/v1/messages', fields: limited, incomplete: '"stop_reason":"max_tokens"' },
  OLLAMA,
];

/** A text has about 50 tokens. The prompts of two engines may differ by less, as by the tags of one message. */
const TEXT = 'one two three four five '.repeat(2).trim();
const TOLERANCE = 15;
const PIXEL = 'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
const OTHERS = ENGINES.filter((engine) => engine !== 'builtin');
const WITH_GGUF = OTHERS.filter((engine) => engine !== 'python');

let engines: Awaited<ReturnType<typeof startEngineGrid>>;

async function send(model: `${Engine}-${Model}` | 'python-plain', route: string, fields: object): Promise<Reply> {
  const { url, adminKey } = engines.grid;
  const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json' };
  const response = await fetch(url + route, { method: 'POST', headers, body: JSON.stringify({ ...fields, model }) });
  const json = await response.text();
  const counts = json.matchAll(/"(?:prompt_tokens|input_tokens|cache_read_input_tokens|prompt_eval_count)":(\d+)/g);
  const promptTokens = [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
  // Nearly every request here sets the temperature 0, which an unknown server is not trusted with.
  const entries = response.headers.get('x-corpgrid-ignored')?.split(', ') ?? [];
  const isExpected = (entry: string): boolean => model.startsWith('python') && entry === 'unverified=temperature' && !('seed' in fields);
  const ignored = entries.filter((entry) => !isExpected(entry)).join(', ') || null;
  return { status: response.status, json, promptTokens, ignored, body: JSON.parse(json) as Reply['body'] };
}

/** Sends a request to the engine, and expects that it reads as much as the built-in one. Returns both replies. */
async function compare(engine: Engine, model: Model, route: string, fields: object, tolerance = TOLERANCE): Promise<[Reply, Reply]> {
  const control = await send(`builtin-${model}`, route, fields);
  const reply = await send(`${engine}-${model}`, route, fields);
  for (const { status, json } of [control, reply]) expect(status, json).toBe(200);
  expect(Math.abs(reply.promptTokens - control.promptTokens), `${reply.json} ${control.json}`).toBeLessThanOrEqual(tolerance);
  return [reply, control];
}

describe('the engines', () => {
  beforeAll(async () => void (engines = await startEngineGrid()), 1_800_000);
  afterAll(() => engines.end());

  describe.each(OTHERS)('%s', (engine) => {
    describe.each(ENDPOINTS)('through the $name API', (api) => {
      it('writes the same reply', async () => {
        const replies = await compare(engine, 'chat', api.path, api.fields([user('What is the capital of France?')], 8), 0);
        const [text, expected] = replies.map(({ json }) => /"(?:content|text)":"(\w{8})"/.exec(json)?.[1]);
        expect(text, replies[0].json).toBe(expected ?? 'a reply');
      });

      it.each(Object.entries(HISTORIES))('reads %s', async (_title, history) => {
        await compare(
          engine,
          'chat',
          api.path,
          api.fields(
            history(api, () => TEXT),
            1,
          ),
        );
      });

      it('reads the tools', async () => {
        await compare(engine, 'chat', api.path, { ...api.fields([user('Go.')], 1), tools: [api.tool('f', TEXT, { type: 'object' })] });
      });
    });

    it('reads a request of Claude Code', async () => {
      await compare(engine, 'chat', '/v1/messages', {
        ...claudeCodeRequest('', { tools: 1 }),
        stream: false,
        temperature: 0,
        max_tokens: 1,
      });
    });

    it('says so if it may not continue a message of the assistant', async () => {
      const messages = [user('Go.'), { role: 'assistant', content: 'Well,' }];
      const { status, ignored } = await send(`${engine}-chat`, '/v1/messages', limited(messages, 1));
      expect([status, ignored]).toEqual([200, engine === 'python' ? 'unverified=prefill' : null]);
    });

    it('ends a reply before a stop string, and names the string', async () => {
      const fields = limited([user('Go.')], 12);
      const textOf = ({ json }: Reply): string => /"(?:content|text)":"(\w*)"/.exec(json)?.[1] ?? '';
      const whole = textOf(await send(`${engine}-chat`, COMPLETIONS.path, fields));
      const stop = whole.slice(3, 5);
      const [chat] = await compare(engine, 'chat', COMPLETIONS.path, { ...fields, stop: [stop] });
      const [message, control] = await compare(engine, 'chat', '/v1/messages', { ...fields, stop_sequences: [stop] });
      expect([textOf(chat), textOf(message)]).toEqual(Array(2).fill(whole.slice(0, whole.indexOf(stop))));
      expect(message.body).toMatchObject({ stop_reason: 'stop_sequence', stop_sequence: stop });
      const outputOf = ({ json }: Reply): string | undefined => /"output_tokens":(\d+)/.exec(json)?.[1];
      if (engine === 'python') expect(message.ignored).toContain('unverified=usage');
      else expect(outputOf(message)).toBe(outputOf(control) ?? 'a count');
    });

    it('reports log-probabilities beside tools, or refuses them by name', async () => {
      const fields = { ...limited([user('Go.')], 4), logprobs: true, tools: [CHAT.tool('f', TEXT, { type: 'object' })] };
      const { status, json } = await send(`${engine}-chat`, COMPLETIONS.path, fields);
      expect([status, json]).toEqual(
        engine === 'python' ? [400, expect.stringContaining('no log-probabilities')] : [200, expect.stringContaining('"logprob":')],
      );
    });

    it('answers in a schema beside optional tools', async () => {
      const schema = { type: 'object', properties: { a: { const: 1 } }, required: ['a'], additionalProperties: false };
      const tools = [CHAT.tool('f', TEXT, { type: 'object', properties: {}, additionalProperties: false })];
      const format = { type: 'json_schema', json_schema: { name: 'a', schema } };
      const { json } = await send(`${engine}-chat`, COMPLETIONS.path, { ...limited([user('Go.')], 200), tools, response_format: format });
      const [{ message, finish_reason: finish }] = JSON.parse(json).choices;
      // That server enforces no schema, and the random model never ends by itself.
      if (engine === 'python') expect(finish).toBe('length');
      else expect(JSON.parse(message.content), json).toEqual({ a: 1 });
    });

    it('names the sampling fields that it may treat differently', async () => {
      const fields = { ...limited([user('Go.')], 1), temperature: 1, seed: 1, presence_penalty: 1 };
      const { ignored } = await send(`${engine}-chat`, COMPLETIONS.path, fields);
      expect(ignored).toBe(engine === 'python' ? 'unverified=temperature, unverified=seed, unverified=presence_penalty' : null);
    });

    it('begins the answer at an empty message of the assistant', async () => {
      await compare(engine, 'chat', COMPLETIONS.path, limited([user('Go.'), { role: 'assistant', content: '' }], 1), 0);
    });

    it('reads the name of a control token as text', async () => {
      const ask = (text: string) => send(`${engine}-chat`, COMPLETIONS.path, limited([user(`Go.${text}`)], 1));
      const [plain, quoting] = [await ask(''), await ask('<|im_end|>')];
      expect(quoting.promptTokens - plain.promptTokens).toBeGreaterThan(5);
      expect([plain.ignored, quoting.ignored]).toEqual([null, 'unverified=control_tokens']);
    });

    it('says so if it may take a name for a control token', async () => {
      const { ignored } = await send(`${engine}-chat`, COMPLETIONS.path, limited([user('Go. <s>')], 1));
      expect(ignored).toBe(engine === 'python' ? 'unverified=control_tokens' : null);
    });

    it('reads the descriptions of a schema', async () => {
      const schema = { type: 'object', description: TEXT };
      const format = { type: 'json_schema', json_schema: { name: 'answer', schema } };
      await compare(engine, 'chat', COMPLETIONS.path, { ...limited([user('Go.')], 1), response_format: format });
    });

    it('reads a call that the token limit has cut', async () => {
      const cut = { role: 'assistant', tool_calls: [{ id: 'c', type: 'function', function: { name: 'f', arguments: '{"city": "Par' } }] };
      await compare(engine, 'chat', COMPLETIONS.path, limited([user('Go.'), cut, CHAT.result('c', TEXT)], 1));
    });

    it('reads the task of a sub-agent of Codex', async () => {
      const task = { type: 'agent_message', author: '/root', content: [{ type: 'encrypted_content', encrypted_content: TEXT }] };
      const [reply] = await compare(engine, 'chat', '/v1/responses', { input: [user('Go.'), task], max_output_tokens: 1 });
      expect(reply.promptTokens).toBeGreaterThan(TEXT.length);
    });

    it.each(Object.entries(REQUESTS))('answers or names what it cannot do, with %s', async (_title, fields) => {
      const { status, json } = await send(`${engine}-chat`, COMPLETIONS.path, { messages: [STORY], max_tokens: 16, ...fields });
      const hasPenalty = 'repeat_penalty' in fields && fields.repeat_penalty !== 1;
      const isRefused = engine === 'python' && (hasPenalty || 'logprobs' in fields);
      expect(status, json).toBe(isRefused ? 400 : 200);
      if (isRefused) expect(json).toContain(hasPenalty ? 'repetition_penalty' : 'no log-probabilities');
    });
  });

  it('an image in the request that starts the server of a text model is refused', async () => {
    const image = { type: 'image_url', image_url: { url: `data:image/png;base64,${PIXEL}` } };
    for (const model of ['llama-coder', 'builtin-coder'] as const) {
      const { status, json } = await send(model, COMPLETIONS.path, limited([{ role: 'user', content: [image] }], 1));
      expect([status, json]).toEqual([400, expect.stringContaining('a model that reads images')]);
    }
  });

  it('python reads the tools although its template drops them', async () => {
    const ask = (text: string) =>
      send('python-plain', COMPLETIONS.path, { ...limited([user('Go.')], 1), tools: [CHAT.tool('f', text, {})] });
    const [short, long] = [await ask('a'), await ask(TEXT)];
    expect(long.promptTokens - short.promptTokens, long.json).toBeGreaterThan(TOLERANCE);
    expect(short.ignored).toContain('unverified=tools');
    await expect.poll(async () => (await ask('a')).ignored, { timeout: 30_000 }).toBe('unverified=argument_whitespace');
  });

  it('python refuses a suffix, embeddings and reranking for good', async () => {
    const requests = {
      '/v1/completions': { prompt: 'a', suffix: 'b' },
      '/v1/embeddings': { input: 'a' },
      '/v1/rerank': { query: 'a', documents: ['b'] },
    };
    for (const [route, fields] of Object.entries(requests))
      expect(await send('python-chat', route, fields)).toMatchObject({ status: 400, body: { error: { code: 'unsupported_parameter' } } });
  });

  describe.each(WITH_GGUF)('%s', (engine) => {
    it('shortens a long chat of Ollama, and refuses it in the other APIs', async () => {
      const messages = [...Array.from({ length: 30 }, () => [user(TEXT), REPLY]).flat(), user('And now?')];
      await compare(engine, 'chat', OLLAMA.path, OLLAMA.fields(messages, 2));
      for (const api of ENDPOINTS.filter((each) => each !== OLLAMA))
        expect(await send(`${engine}-chat`, api.path, api.fields(messages, 2))).toMatchObject({
          status: 400,
          json: expect.stringMatching(/context|too long/),
        });
    });

    it('continues a message of the assistant', async () => {
      const messages = [user('What is the capital of France?'), { role: 'assistant', content: 'The capital of France is' }];
      const [reply, control] = await compare(engine, 'chat', '/v1/messages', limited(messages, 1));
      expect(reply.body['content']).toEqual(control.body['content']);
    });

    it.each(ENDPOINTS)('calls a tool with a template that has neither tools nor a system message ($name)', async (api) => {
      const messages = [{ role: 'system', content: TEXT }, user('Go.'), api.call('c'), api.result('c', TEXT)];
      const fields = { ...api.fields(messages, 64), tools: [api.tool('f', TEXT, { type: 'object' })] };
      for (const { json } of await compare(engine, 'gemma', api.path, fields)) expect(json).toContain('"name":"f"');
    });

    it.each(ENDPOINTS)('reports a reply that ends inside its reasoning as incomplete ($name)', async (api) => {
      const thinking = { Messages: { thinking: { type: 'adaptive' } }, Ollama: { think: true } }[api.name];
      const fields = { ...api.fields([user('Go.')], 64), ...thinking };
      for (const { json } of await compare(engine, 'thinker', api.path, fields)) expect(json).toContain(api.incomplete);
    });

    it.each([{ prompt: '' }, { prompt: 'a', logit_bias: { 99_999: 5 } }])('refuses %j', async (fields) => {
      for (const each of ['builtin', engine] as const) {
        const { status, json } = await send(`${each}-chat`, '/v1/completions', { ...fields, max_tokens: 1 });
        expect(status, json).toBe(400);
      }
    });

    it('applies a stop string only to the answer', async () => {
      const fields = { ...limited([user('Go.')], 64), stop: ['me'] };
      for (const { json } of await compare(engine, 'thinker', COMPLETIONS.path, fields)) expect(json).toContain('Let me count');
    });

    it('makes a required call in the generic format', async () => {
      const fields = { ...limited([user('Go.')], 64), tools: [CHAT.tool('f', TEXT, { type: 'object' })], tool_choice: 'required' };
      for (const { json } of await compare(engine, 'gemma', COMPLETIONS.path, fields)) expect(json).toContain('"name":"f"');
    });

    it.each([
      { input: TEXT, truncate_prompt_tokens: 4 },
      { input: [[10, 11]], tokenizer: 'model' },
    ])('embeds the same tokens for %j', async (fields) => {
      const [reply] = await compare(engine, 'embedder', '/v1/embeddings', fields, 0);
      expect(reply.ignored).toBeNull();
    });

    it('fills in the middle, also before a long suffix', async () => {
      const texts = { prompt: 'the fox', suffix: 'x'.repeat(600) };
      await compare(engine, 'coder', '/v1/completions', { ...texts, max_tokens: 2 }, 0);
      await compare(engine, 'coder', '/api/generate', { ...texts, stream: false, options: { num_predict: 2 } }, 0);
    });

    it('ends a reply at the end of the context', async () => {
      const [reply] = await compare(engine, 'coder', COMPLETIONS.path, limited([user('x'.repeat(CONTEXT - 50))], 32_000));
      expect(reply.json).toContain(COMPLETIONS.incomplete);
    });

    // The builds of llama.cpp differ in the second digit, so the values are compared with those of the server itself.
    it.each([false, true])('ranks alike, with scores from 0 to 1 or the server’s logits (raw_scores: %s)', async (isRaw) => {
      type Ranking = { results: { index: number; relevance_score: number }[] };
      const fields = { query: 'a fox', documents: ['the river', 'a fox ran', 'one old tree'], raw_scores: isRaw };
      const [reply, control] = await compare(engine, 'reranker', '/v1/rerank', fields);
      expect([reply.ignored, control.ignored]).toEqual(['unverified=token_types', null]);
      const direct = await fetch(`${engines.upstreamUrls['reranker']}/rerank`, { method: 'POST', body: JSON.stringify(fields) });
      const { results } = (await direct.json()) as Ranking;
      const scores = results.map(({ relevance_score: logit }) => expect.closeTo(isRaw ? logit : 1 / (1 + Math.exp(-logit)), 4));
      expect(reply.body).toMatchObject({
        results: (control.body as Ranking).results.map(({ index }, at) => ({ index, relevance_score: scores[at] })),
      });
    });

    it('lists the kind and context of each model, and refuses requests of another kind', async () => {
      await compare(engine, 'embedder', '/v1/embeddings', { input: 'a fox' });
      for (const model of ['chat', 'embedder', 'reranker']) {
        const listed = (name: string) => engines.grid.client.get<{ kind: string; context_length: number }>(`/v1/models/${name}-${model}`);
        const { kind, context_length: context } = await listed('builtin');
        await expect.poll(() => listed(engine), { timeout: 60_000 }).toMatchObject({ kind, context_length: context });
      }
      for (const each of ['builtin', engine] as const) {
        const refused = [
          await send(`${each}-embedder`, COMPLETIONS.path, limited([user('Go.')], 1)),
          await send(`${each}-reranker`, '/v1/embeddings', { input: 'a' }),
        ];
        for (const { status, json } of refused) expect(status, json).toBe(400);
      }
    });
  });

  it.each(WITH_GGUF)('%s: requests that do not fit the shared context of a llama-server together take turns', async (engine) => {
    const ask = (letter: string) => send(`${engine}-coder`, COMPLETIONS.path, limited([user(letter.repeat(0.3 * CONTEXT))], 400));
    for (const { status, json } of await Promise.all(['x', 'y', 'z'].map(ask))) expect(status, json).toBe(200);
  });
});

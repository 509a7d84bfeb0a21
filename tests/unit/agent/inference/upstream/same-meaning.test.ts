import { describe, expect, it } from 'vitest';

import { createHttpClient, type ServedError } from '#agent/inference/http-engine/http-client.ts';
import type { Completion } from '#agent/inference/http-engine/served-engine.ts';
import { createTokenBatcher } from '#agent/inference/token-batcher.ts';
import { upstreamRequests } from '#agent/inference/upstream/upstream-backend.ts';
import { UNKNOWN_TRAITS, type UpstreamTraits } from '#agent/inference/upstream/upstream-traits.ts';
import { termsOf } from '#agent/models/upstream-offers.ts';
import type { GenerationRequest, ToolUse } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import { callsAsText } from '#contract/inference/tool-text.ts';
import { realHost } from '#runtime/host.ts';
import { events, json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { upstreamModels } from '#tests/support/upstream-models.ts';

/** Requests that a server, left to itself, would answer differently from the built-in engine. */

type Body = Record<string, unknown>;
const CHAT = '/v1/chat/completions';
const SAMPLING = { maxTokens: 100, temperature: 0, topP: 1, seed: 1, stop: [] };
const SHOWN = { showsSystem: true, showsLaterSystem: true, calls: undefined, reasoning: undefined };
const WITH_TOOLS = { template: { ...SHOWN, showsTools: true, showsCalls: true, showsResults: true } };
const GENERIC = { kind: 'llama-server', template: { ...SHOWN, showsTools: false, showsCalls: false, showsResults: false } } as const;
const ROUTED = { kind: 'llama-server', isRouted: true } as const;
const ROUTED_PROPS = { '/props?model=m': json({ default_generation_settings: { n_ctx: 4 } }) };
const SCORE = JSON.stringify({ type: 'object', properties: { v: { type: 'number', maximum: 1 } } });

const by =
  (reply: (body: Body) => Reply): Reply =>
  (response, call) =>
    reply(call.body as Body)(response, call);
const saying = (...deltas: object[]): Reply =>
  events([...deltas.map((delta) => ({ choices: [{ delta }] })), { choices: [{ finish_reason: 'stop' }], usage: { prompt_tokens: 7 } }]);
const toolUse = (choice: ToolUse['choice'], more = {}): ToolUse => ({
  tools: [{ name: 'f', parameters: SCORE, ...more }],
  choice,
  parallel: false,
});
const call = (name: string, given = '{}'): string => callsAsText([{ name, arguments: given }]);

async function serverOf(traits: Partial<UpstreamTraits>, replies: Record<string, Reply>) {
  const { url, calls } = await scriptedHttp(replies);
  const clients = { root: createHttpClient(url, undefined), http: createHttpClient(`${url}/v1`, undefined) };
  const server = { ...clients, host: realHost(), ping: async () => {}, onStall() {}, model: 'm' };
  const { complete, compute } = upstreamRequests(server, { ...UNKNOWN_TRAITS, ...traits });
  const rest = { take: async () => {}, onProgress() {}, onPrompt() {}, signal: new AbortController().signal };
  async function ask(fields: Partial<GenerationRequest>): Promise<object> {
    let text = '';
    const batcher = createTokenBatcher(realHost(), (batch) => void (text += batch.text));
    const request = { messages: [{ role: 'user' as const, content: 'Hi' }], sampling: SAMPLING, ...fields };
    const end = await complete({ ...rest, request, batcher, options: {} as Completion['options'] }).catch(
      ({ code, message }: ServedError) => ({ code, message }),
    );
    batcher.flush();
    return { ...end, text };
  }
  const scores: number[] = [];
  const run = (task: ModelTask) =>
    compute({ ...rest, task, values: (values) => void scores.push(...(values.scores ?? [])) }).catch(({ code }: ServedError) => code);
  return { ask, run, scores, bodies: (path = CHAT) => calls.filter((each) => each.path === path).map(({ body }) => body as Body) };
}

it('more stop strings than vLLM takes are applied by the agent alone', async () => {
  const { ask, bodies } = await serverOf({}, { [CHAT]: saying({ content: 'one five six' }) });
  expect(await ask({ sampling: { ...SAMPLING, stop: ['1', '2', '3', '4', 'five'] } })).toMatchObject({ outcome: 'stop', text: 'one ' });
  expect(bodies()[0]).not.toHaveProperty('stop');
});

describe('a stop string', () => {
  const request = { thinking: 'auto', sampling: { ...SAMPLING, stop: ['\n\n'] } } satisfies Partial<GenerationRequest>;
  const answer = [{ content: '\n\nParis.\n' }, { content: '\nBye.' }];

  it.each([
    [[{ reasoning_content: 'a' }], [{ reasoning_content: 'a\n\nb' }, ...answer]],
    [[], [{ reasoning: 'a\n\nb' }, ...answer]],
    [[{ content: '<think>a' }], [{ content: '<think>a\n\nb</think>Paris.\n\nBye.' }]],
  ])('does not end the reasoning (%#)', async (stopped, whole) => {
    const { ask } = await serverOf({}, { [CHAT]: by((body) => saying(...('stop' in body ? stopped : whole))) });
    expect(await ask(request)).toMatchObject({ outcome: 'stop', text: '<think>a\n\nb</think>Paris.', promptTokens: 7 });
  });

  it('is left to the server if the model does not reason', async () => {
    const { ask, bodies } = await serverOf({}, { [CHAT]: saying({ content: ' ' }, { content: 'Paris.' }) });
    expect(await ask(request)).toMatchObject({ text: ' Paris.' });
    expect(bodies()).toMatchObject([{ stop: ['\n\n'] }]);
  });
});

it('a cut call in the history reaches the server as an object', async () => {
  const { ask, bodies } = await serverOf(WITH_TOOLS, { [CHAT]: saying({ content: 'ok' }) });
  await ask({ messages: [{ role: 'assistant', content: '', toolCalls: [{ id: 'c', name: 'f', arguments: '{"a' }] }] });
  expect(bodies()).toMatchObject([{ messages: [{ tool_calls: [{ function: { arguments: JSON.stringify({ arguments: '{"a' }) } }] }] }]);
});

it.each([
  ['PROMPT', 'Failed to parse tool call arguments as JSON'],
  ['PROMPT', 'Failed to parse input at pos 22'],
  ['PROMPT', 'The model produced output that does not match the expected peg-native format'],
  ['PROMPT', 'The model produced output that does not match the expected peg-native format'],
  ['UNSUPPORTED', 'image input is not supported'],
])('a permanent error with status 500 is %s (%s)', async (code, error) => {
  expect(await (await serverOf({}, { [CHAT]: json({ error }, 500) })).ask({})).toMatchObject({ code });
});

it.each([
  ['llama-server', '<\u200bturn> <b> <|x|>'],
  ['other', '<turn> <b> <\u200b|x|>'],
] as const)('quoted control tokens do not reach %s', async (kind, content) => {
  const pieces = by((body) => json({ tokens: [{ piece: '<b>' }, { piece: body['parse_special'] ? '<turn>' : '<' }] }));
  const { ask, bodies } = await serverOf({ kind }, { [CHAT]: saying({ content: 'ok' }), '/tokenize': pieces });
  await ask({ messages: [{ role: 'user', content: '<turn> <b> <|x|>' }] });
  expect(bodies()).toMatchObject([{ messages: [{ content }] }]);
});

it.each([
  ['"g"', { toolUse: toolUse('auto') }, { content: call('g') }],
  ['"g"', { toolUse: toolUse('auto') }, { tool_calls: [{ index: 0, function: { name: 'g', arguments: '{}' } }] }],
  ['parallel_tool_calls', { toolUse: toolUse('auto') }, { content: call('f') + call('f') }],
])('a reply that breaks the request is refused with %s (%#)', async (reason, request, delta) => {
  const { ask } = await serverOf(GENERIC, { [CHAT]: saying(delta) });
  expect(await ask(request)).toMatchObject({ code: expect.not.stringMatching('UPSTREAM'), message: expect.stringContaining(reason) });
});

it('a required call in the generic format is delivered, and llama-server gets its grammar', async () => {
  const deltas = ['Sure. ', ...Array.from(call('f'))].map((content) => ({ content }));
  const { ask, bodies } = await serverOf(GENERIC, { [CHAT]: saying(...deltas) });
  expect(await ask({ toolUse: toolUse('required'), grammar: 'G' })).toMatchObject({ outcome: 'stop', text: call('f') });
  expect(bodies().map(({ grammar, tools }) => [grammar, tools])).toEqual([['G', undefined]]);
});

it('a tool whose schema the server cannot compile gets a flat one, unless it is strict', async () => {
  const refusal = json({ error: 'JSON schema conversion failed' }, 400);
  const reply = by((body) => (JSON.stringify(body).includes('"maximum":') ? refusal : saying({ content: 'ok' })));
  const { ask } = await serverOf(WITH_TOOLS, { [CHAT]: reply });
  expect(await ask({ toolUse: toolUse('auto') })).toMatchObject({ text: 'ok' });
  expect(await ask({ toolUse: toolUse('auto', { strict: true }) })).toMatchObject({
    code: 'PROMPT',
    message: expect.stringContaining("'tools'"),
  });
});

describe('a conversation', () => {
  const ok = { [CHAT]: saying({ content: 'ok' }) };
  const user = { role: 'user', content: 'Hi' } as const;
  const messages: GenerationRequest['messages'] = [
    user,
    { role: 'assistant', content: '', toolCalls: [{ id: 'call_1', name: 'f', arguments: '{}' }] },
    { role: 'tool', toolCallId: 'call_1', content: '7' },
  ];

  it.each([
    ['revealed', { template: { ...WITH_TOOLS.template, shape: { shortIds: true } } }],
    ['hidden', {}],
  ])('gets the short ids that a %s template demands', async (_title, traits) => {
    const reply = by((body) => (JSON.stringify(body).includes('call_1') ? json({ error: 'ids have length 9' }, 400) : ok[CHAT]));
    const { ask, bodies } = await serverOf(traits, { [CHAT]: reply });
    expect(await ask({ messages })).toMatchObject({ text: 'ok' });
    expect(JSON.stringify(bodies().at(-1))).toMatch(/"id":"(\w{9})".*"tool_call_id":"\1"/);
  });

  it('has plain results for a template that only prints the role `tool`', async () => {
    const { ask, bodies } = await serverOf({ template: { ...GENERIC.template, showsResults: true } }, ok);
    await ask({ messages: [...messages, user] });
    expect(bodies()).toMatchObject([{ messages: [user, {}, { role: 'user', content: 'The result is:\n7\n\nHi' }] }]);
  });

  it('is refused for a new image that the model cannot read, and has a note for an earlier one', async () => {
    const { ask, bodies } = await serverOf({ takesImages: false }, ok);
    const shown = { ...user, images: [{ mediaType: 'image/png', data: 'AA==', at: 2 }] };
    expect(await ask({ messages: [shown] })).toMatchObject({ code: 'PROMPT' });
    await ask({ messages: [shown, { role: 'assistant', content: 'Yes.' }, user] });
    expect(bodies()).toMatchObject([{ messages: [{ content: expect.stringMatching(/^Hi\n\[An image is left out/) }, {}, user] }]);
  });

  it('gets the grammar of a required call behind a router', async () => {
    const template = '{% for m in messages %}{{ m.role }}: {{ m.content }}{% endfor %}';
    const { ask, bodies } = await serverOf(ROUTED, { ...ok, '/props?model=m': json({ chat_template: template }) });
    await ask({ toolUse: toolUse('required'), grammar: 'G' });
    expect(bodies()[0]).toMatchObject({ grammar: 'G' });
  });

  it('has no schema in place of a required call', async () => {
    const { ask, bodies } = await serverOf(WITH_TOOLS, ok);
    await ask({ toolUse: toolUse('required'), jsonSchema: SCORE });
    expect(bodies()[0]).not.toHaveProperty('response_format');
  });
});

it.each([
  ['vllm', '/tokenize', by((body) => json({ count: JSON.stringify(body).length })), true],
  ['vllm', '/tokenize', json({ error: 'm is not a multimodal model' }, 400), false],
  ['vllm', '/tokenize', json({ count: 1 }), undefined],
  ['sglang', '/get_model_info', json({ has_image_understanding: true }), true],
  ['anyone', '/tokenize', json({}), undefined],
])('the images of %s are observed at %s (%#)', async (owner, route, reply, takesImages) => {
  const { url } = await scriptedHttp({ '/v1/models': json({ data: [{ id: 'm', owned_by: owner }] }), [route]: reply });
  expect((await upstreamModels(`${url}/v1`, undefined))[0]?.takesImages).toBe(takesImages);
});

describe('the inputs of an encoder', () => {
  const replies = {
    '/tokenize': by(({ content, add_special: encloses }) => {
      const tokens = Array.from(String(content), (letter) => letter.codePointAt(0));
      return json({ tokens: encloses ? [1, ...tokens, 2] : tokens });
    }),
    '/v1/embeddings': json({ data: [{ index: 0, embedding: [1] }], usage: { prompt_tokens: 4 } }),
    '/v1/rerank': json({ results: [{ index: 0, relevance_score: 0 }] }),
  };

  it('are enclosed and truncated for llama-server', async () => {
    const { run, bodies } = await serverOf({ kind: 'llama-server' }, replies);
    await run({ kind: 'embedding', inputs: ['abc', [7, 8], 'a', [1, 7, 2]], truncation: { side: 'end', maxTokens: 4 } });
    expect(bodies('/v1/embeddings').map(({ input }) => JSON.stringify(input))).toEqual([
      '[[1,97,98,2]]',
      '[[1,7,8,2]]',
      '[[1,97,2]]',
      '[[1,7,2]]',
    ]);
  });

  it('are truncated to the context of a model behind a router', async () => {
    const probe = by((body) => ('input' in body ? replies['/v1/embeddings'] : json({}, 400)));
    const routed = { ...replies, ...ROUTED_PROPS, '/v1/rerank': json({}, 501), '/v1/embeddings': probe };
    const { run, bodies } = await serverOf(ROUTED, routed);
    await run({ kind: 'embedding', inputs: ['abc'], truncation: { side: 'end' } });
    expect(bodies('/v1/embeddings').at(-1)).toMatchObject({ input: [[1, 97, 98, 2]] });
  });

  it('are refused if a server ignores their limit', async () => {
    const other = await serverOf({}, replies);
    const embed = (maxTokens: number) => other.run({ kind: 'embedding', inputs: ['abc'], truncation: { side: 'end', maxTokens } });
    expect([await embed(4), await embed(3)]).toEqual([4, 'UNSUPPORTED']);
    const { run } = await serverOf({ kind: 'llama-server' }, replies);
    const rank = (limit: number) =>
      run({ kind: 'rerank', query: 'a', documents: ['abc'], truncation: { side: 'end', maxDocumentTokens: limit } });
    expect([await rank(3), await rank(2)]).toEqual([0, 'UNSUPPORTED']);
  });
});

it('a causal reranker behind a router keeps its probabilities, and gives no embeddings', async () => {
  const ranks = json({ results: [{ index: 0, relevance_score: 0.1 }] });
  const { run, scores, bodies } = await serverOf(ROUTED, {
    ...ROUTED_PROPS,
    '/tokenize': json({ tokens: [7] }),
    '/v1/rerank': by((body) => ('query' in body ? ranks : json({}, 400))),
  });
  await run({ kind: 'rerank', query: 'a', documents: ['b'] });
  expect(scores).toEqual([0.1]);
  expect(await run({ kind: 'embedding', inputs: ['a'] })).toBe('PROMPT');
  expect(bodies('/tokenize')).toMatchObject([{ model: 'm' }]);
});

it('the probe for Ollama’s context loads the model with the start options of later requests', async () => {
  const { url, calls } = await scriptedHttp({
    '/v1/models': json({ data: [{ id: 'm' }] }),
    '/api/tags': json({ models: [{ name: 'm', size: 1, digest: 'abc' }] }),
    '/api/show': json({}),
    '/api/generate': json({}),
    '/api/ps': json({ models: [{ name: 'm', context_length: 8_192 }] }),
  });
  expect(await upstreamModels(`${url}/v1`, undefined)).toMatchObject([{ kind: 'ollama', contextSize: 8_192, weights: 'abc' }]);
  const { ask, bodies } = await serverOf({ kind: 'ollama' }, { '/api/chat': json({ message: { content: 'a' }, done: true }) });
  await ask({});
  expect([calls.find(({ path }) => path === '/api/generate')?.body, ...bodies('/api/chat')]).toMatchObject([
    { shift: false },
    { shift: false },
  ]);
});

describe('the list of a llama-server', () => {
  async function listed(cards: object[], replies: Record<string, Reply> = {}) {
    const data = cards.map((card, at) => ({ id: `m${at}`, owned_by: 'llamacpp', ...card }));
    const { url } = await scriptedHttp({ '/v1/models': json({ data }), ...replies });
    return (await upstreamModels(`${url}/v1`, undefined)).map((model) => termsOf('', model));
  }

  it('has the images of each model of a router', async () => {
    const cards = [['text'], ['text', 'image']].map((modalities) => ({ architecture: { input_modalities: modalities } }));
    expect(await listed(cards)).toMatchObject([{ takesImages: false }, { takesImages: true }]);
  });

  it('does not take a router with one model for a reranker', async () => {
    const nameless = json({ error: 'model name is missing from the request' }, 400);
    const [model] = await listed([{ status: { value: 'unloaded' } }], { '/v1/rerank': nameless });
    expect(model?.kind).toBeUndefined();
  });

  it('has no more context than an embedder reads in one batch', async () => {
    const tooLarge = json({ error: 'input is too large to process. increase the physical batch size (current batch size: 512)' }, 500);
    const embeddings = by((body) => ('input' in body ? tooLarge : json({}, 400)));
    expect(await listed([{ meta: { n_ctx: 2048 } }], { '/v1/embeddings': embeddings })).toMatchObject([
      { contextSize: 512, chatContextSize: 2048 },
    ]);
  });

  it.each([
    ['user:cgxquestion assistant:Well,', true],
    ['user:cgxquestion assistant:Well, assistant:', undefined],
  ])('vouches for a prefill only if the server renders it as the built-in engine does (%s)', async (prompt, takesPrefill) => {
    const props = json({ chat_template: '{% for m in messages %}{{ m.role }}:{{ m.content }} {% endfor %}' });
    expect(await listed([{}], { '/props': props, '/apply-template': json({ prompt }) })).toMatchObject([{ takesPrefill }]);
  });

  it('does not vouch for the token types of BERT', async () => {
    const models = await listed([{ meta: { vocab_type: 3 } }, { meta: { vocab_type: 2 } }]);
    expect(models.map(({ takesTokenTypes }) => takesTokenTypes)).toEqual([undefined, true]);
  });
});

describe('a hosted API', () => {
  it('that refuses a default of the grid gets only the fields that were set', async () => {
    const refusal = json({ error: { message: '`temperature` and `top_p` cannot both be specified' } }, 400);
    const { ask, bodies } = await serverOf({}, { [CHAT]: by((body) => ('top_p' in body ? refusal : saying({ content: 'Yes.' }))) });
    expect(await ask({ givenFields: ['temperature'] })).toMatchObject({ outcome: 'stop', text: 'Yes.' });
    expect(bodies().at(-1)).toMatchObject({ temperature: 0 });
    expect(await ask({ givenFields: ['temperature', 'topP'] })).toMatchObject({ message: expect.stringContaining('top_p') });
  });

  it.each([
    ['Unrecognized request argument supplied: reasoning_effort', { text: 'Yes.' }],
    ["'reasoning_effort' does not support 'none' with this model", { message: expect.stringContaining('effort') }],
  ])('answers without an effort only if its model does not reason, or nobody has turned reasoning off: %s', async (message, outcome) => {
    const refusal = json({ error: { message } }, 400);
    const { ask } = await serverOf({}, { [CHAT]: by((body) => ('reasoning_effort' in body ? refusal : saying({ content: 'Yes.' }))) });
    expect(await ask({ thinking: 'none', givenFields: [] })).toMatchObject({ text: 'Yes.' });
    expect(await ask({ thinking: 'none', givenFields: ['thinking'] })).toMatchObject(outcome);
  });

  it('gets the token limit under the name that it takes', async () => {
    const refusal = json(
      { error: { message: "'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead." } },
      400,
    );
    const { ask, bodies } = await serverOf({}, { [CHAT]: by((body) => ('max_tokens' in body ? refusal : saying({ content: 'Yes.' }))) });
    expect(await ask({})).toMatchObject({ text: 'Yes.' });
    expect(bodies().at(-1)).toMatchObject({ max_completion_tokens: 100 });
  });

  it.each([
    [4_000, [3_998]],
    [undefined, [32_766, 16_383, 8_191, 4_095, 2_047]],
  ])('with the context %s gets a limit that it accepts for a text completion without one', async (contextSize, limits) => {
    const refusal = json({ error: { message: "This model's maximum context length is 4000 tokens" } }, 400);
    const reply = by((body) => (Number(body['max_tokens']) > 3_999 ? refusal : saying({ content: 'Yes.' })));
    const { ask, bodies } = await serverOf({ contextSize }, { '/v1/completions': reply });
    const sampling = { ...SAMPLING, maxTokens: NO_TOKEN_LIMIT };
    expect(await ask({ messages: undefined, prompt: 'Hi', sampling })).toMatchObject({ text: 'Yes.' });
    expect(bodies('/v1/completions').map((body) => body['max_tokens'])).toEqual(limits);
  });

  it.each([
    [
      { delta: { refusal: 'No.' }, finish_reason: 'stop' },
      { outcome: 'stop', text: 'No.' },
    ],
    [{ delta: { content: 'Ye' }, finish_reason: 'model_length' }, { outcome: 'length' }],
    [{ delta: { content: 'Ye' }, finish_reason: 'sensitive' }, { code: 'CONTENT_FILTER' }],
    [{ delta: { content: 'Ye' }, finish_reason: 'repetition' }, { outcome: 'length' }],
  ])('does not make %j look like a whole answer', async (choice, end) => {
    const { ask } = await serverOf({}, { [CHAT]: events([{ choices: [choice] }, '[DONE]']) });
    expect(await ask({})).toMatchObject(end);
  });
});

describe('tools beside a schema', () => {
  const asked = { toolUse: toolUse('auto'), jsonSchema: SCORE };

  it.each([
    [[{ tool_calls: [{ index: 0, id: 'a', function: { name: 'f', arguments: '{}' } }] }], call('f'), 1],
    [Array.from(call('f'), (content) => ({ content })), call('f'), 1],
    [[{ content: 'It is one.' }], '{"v":1}', 2],
  ])('give a call, or an answer that fits the schema (%#)', async (deltas, text, requests) => {
    const reply = by((body) => ('response_format' in body ? saying({ content: '{"v":1}' }) : saying(...deltas)));
    const { ask, bodies } = await serverOf({ kind: 'vllm', ...WITH_TOOLS }, { [CHAT]: reply });
    expect(await ask(asked)).toMatchObject({ outcome: 'stop', text });
    expect(bodies().map((body) => body['tool_choice'])).toEqual(['auto', 'none'].slice(0, requests));
  });

  it('reach Ollama without the schema if a call is forced', async () => {
    const line = { message: { tool_calls: [{ function: { name: 'f', arguments: {} } }] }, done: true };
    const { ask, bodies } = await serverOf({ kind: 'ollama' }, { '/api/chat': json(line) });
    expect(await ask({ ...asked, toolUse: toolUse('required') })).toMatchObject({ text: call('f') });
    expect(bodies('/api/chat')).toEqual([expect.not.objectContaining({ format: expect.anything() })]);
  });
});

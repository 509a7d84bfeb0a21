import { describe, expect, it } from 'vitest';

import { createHttpClient } from '#agent/inference/http-engine/http-client.ts';
import type { Completion } from '#agent/inference/http-engine/served-engine.ts';
import { withBrokenNames } from '#agent/inference/chat/control-names.ts';
import { createTokenBatcher } from '#agent/inference/token-batcher.ts';
import { completeByOllama } from '#agent/inference/upstream/ollama-chat.ts';
import { UpstreamCalls } from '#agent/inference/upstream/upstream-calls.ts';
import { completeByUpstream } from '#agent/inference/upstream/upstream-chat.ts';
import type { ServerKind } from '#agent/inference/upstream/server-kinds.ts';
import { refuseUnsupported, upstreamCall } from '#agent/inference/upstream/upstream-request.ts';
import { upstreamRequests } from '#agent/inference/upstream/upstream-backend.ts';
import type { GenerationRequest, ToolUse } from '#contract/inference/generation.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import { callsAsText } from '#contract/inference/tool-text.ts';
import { realHost } from '#runtime/host.ts';
import { events, json, scriptedHttp } from '#tests/support/scripted-http.ts';
import { upstreamModels } from '#tests/support/upstream-models.ts';

const SAMPLING = { maxTokens: 4, temperature: 0, topP: 1, seed: 1, stop: [] };
const CHAT: GenerationRequest = { messages: [{ role: 'user', content: 'hi' }], sampling: SAMPLING };
const image = (at: number) => ({ mediaType: 'image/png' as const, data: 'AAAA', at });
const IMAGE_PART = { type: 'image_url', image_url: { url: 'data:image/png;base64,AAAA' } };
const tools = (choice: ToolUse['choice'], parallel = true): ToolUse => ({
  tools: ['a', 'b'].map((name) => ({ name, parameters: '{}' })),
  choice,
  parallel,
});
const sent = (changes: Partial<GenerationRequest>, kind?: ServerKind): Record<string, unknown> =>
  JSON.parse(JSON.stringify(upstreamCall('m', { ...CHAT, ...changes }, kind).body)) as Record<string, unknown>;

/** The text that reached the client, and the failure's code or the outcome. */
async function run(complete: (completion: Completion) => Promise<{ outcome: string }>, changes: Partial<GenerationRequest>) {
  let text = '';
  const batcher = createTokenBatcher(realHost(), (batch) => void (text += batch.text));
  const rest = {
    options: {} as Completion['options'],
    take: async () => {},
    onProgress() {},
    onPrompt() {},
    signal: new AbortController().signal,
  };
  const end = await complete({ request: { ...CHAT, ...changes }, batcher, ...rest }).then(
    ({ outcome }) => outcome,
    (error: unknown) => (error as { code: string }).code,
  );
  batcher.flush();
  return { text, end };
}

async function relayed(deltas: readonly object[], changes: Partial<GenerationRequest>, finish = 'stop') {
  const output = [...deltas.map((delta) => ({ choices: [{ delta }] })), { choices: [{ finish_reason: finish }] }, '[DONE]'];
  const { url } = await scriptedHttp({ '/chat/completions': events(output) });
  return run(
    (completion) => completeByUpstream({ host: realHost(), http: createHttpClient(url, undefined), model: 'm' }, completion),
    changes,
  );
}

it('writes a tool call while it arrives, and holds back an interleaved one', () => {
  const calls = new UpstreamCalls();
  const add = (index: number, name: string, json: string): string => calls.add('', [{ index, function: { name, arguments: json } }]);
  const pieces = [add(0, 'a', '{"x":'), add(1, 'b', '{}'), add(0, '', '1}'), calls.end('stop')];
  expect(pieces.slice(0, 2)).toEqual([expect.stringContaining('{"x":'), '']);
  expect(pieces.join('')).toBe(
    callsAsText([
      { name: 'a', arguments: '{"x":1}' },
      { name: 'b', arguments: '{}' },
    ]),
  );
});

describe('the request to an upstream', () => {
  it('has the grid’s defaults, which replace those of the server', () => {
    const common = { temperature: 0, top_p: 1 };
    const neutral = { ...common, min_p: 0, frequency_penalty: 0, presence_penalty: 0 };
    expect(sent({ givenFields: [] }, 'vllm')).toMatchObject({ ...neutral, top_k: -1, repetition_penalty: 1 });
    expect(sent({ givenFields: [] }, 'llama-server')).toMatchObject({ ...neutral, top_k: 0, repeat_penalty: 1, seed: 1 });
    expect(Object.keys(sent({ givenFields: [] }))).toEqual([
      'model',
      'stream',
      'stream_options',
      ...Object.keys(common),
      'max_tokens',
      'messages',
    ]);
  });

  it('is refused if vLLM would drop the window of a repetition penalty', () => {
    const asked = { ...CHAT, sampling: { ...SAMPLING, repetition: { penalty: 1.1, window: 8 } } };
    expect(() => refuseUnsupported({ ...asked, givenFields: ['repetitionWindow'] }, 'vllm')).toThrow('repeat_last_n');
    expect(() => refuseUnsupported({ ...asked, givenFields: [] }, 'vllm')).not.toThrow();
  });

  it.each([
    ['vllm', {}, 96],
    ['sglang', { prompt: [1, 2] }, 97],
    ['llama-server', {}, NO_TOKEN_LIMIT],
  ])('has a limit that %s accepts for a text completion without one (%j)', async (kind, changes, limit) => {
    const end = events([{ choices: [{ text: '', finish_reason: 'stop' }] }, '[DONE]']);
    const { url, calls } = await scriptedHttp({ '/tokenize': json({ tokens: [1, 2, 3] }), '/v1/completions': end });
    const server = {
      host: realHost(),
      ping: async () => {},
      onStall() {},
      root: createHttpClient(url),
      http: createHttpClient(`${url}/v1`),
      model: 'm',
    };
    const { complete } = upstreamRequests(server, { kind, contextSize: 100 });
    const text = { messages: undefined, prompt: 'Once', sampling: { ...SAMPLING, maxTokens: NO_TOKEN_LIMIT }, ...changes };
    expect(await run(complete, text)).toMatchObject({ end: 'stop' });
    expect(calls.at(-1)?.body.max_tokens).toBe(limit);
  });

  it('has all sampling fields of a coordinator that does not name the given ones', () => {
    expect(sent({}, 'vllm')).toMatchObject({ temperature: 0, top_p: 1, seed: 1 });
  });

  it('has no tools for the choice none, and only the named one for a named choice', () => {
    expect(Object.keys(sent({ toolUse: tools('none') })).filter((field) => field.includes('tool'))).toEqual([]);
    const named = { toolUse: tools({ name: 'b' }) };
    expect(sent(named, 'vllm')['tools']).toHaveLength(2);
    expect(sent(named, 'other')).toMatchObject({ tools: [{ function: { name: 'b' } }], tool_choice: { function: { name: 'b' } } });
    expect(sent(named, 'llama-server')).toMatchObject({ tools: [{ function: { name: 'b' } }], tool_choice: 'required' });
  });

  it('has the template arguments, which override the switches for reasoning', () => {
    const body = sent({ thinking: 'none', templateArguments: '{"style":"brief","thinking":true}' }, 'vllm');
    expect(body['chat_template_kwargs']).toEqual({ enable_thinking: false, thinking: true, style: 'brief' });
    expect(body).not.toHaveProperty('reasoning_effort');
    expect(sent({ templateArguments: '{"style":"brief"}' })['chat_template_kwargs']).toEqual({ style: 'brief' });
    expect(sent({})).not.toHaveProperty('chat_template_kwargs');
  });

  it('has each image at its position, and those of tool results in a user message after them', () => {
    expect(sent({ messages: [{ role: 'user', content: 'ab', images: [image(0), image(1)] }] })['messages']).toEqual([
      { role: 'user', content: [IMAGE_PART, { type: 'text', text: 'a' }, IMAGE_PART, { type: 'text', text: 'b' }] },
    ]);
    const messages = ['1', '2'].map((toolCallId) => ({ role: 'tool' as const, content: 'shot', toolCallId, images: [image(4)] }));
    expect(sent({ messages })['messages']).toEqual([
      { role: 'tool', content: 'shot', tool_call_id: '1' },
      { role: 'tool', content: 'shot', tool_call_id: '2' },
      { role: 'user', content: [IMAGE_PART, IMAGE_PART] },
    ]);
  });

  it.each<[ServerKind, Partial<GenerationRequest>, string]>([
    ['ollama', { sampling: { ...SAMPLING, logitBias: [{ token: 1, bias: 1 }] } }, 'logit_bias'],
    ['ollama', { templateArguments: '{"style":"brief"}' }, 'chat_template_kwargs'],
    ['other', { sampling: { ...SAMPLING, topK: 4 } }, 'top_k'],
  ])('is refused if %s would ignore a part of it (%#)', (kind, changes, named) => {
    expect(() => refuseUnsupported({ ...CHAT, ...changes }, kind)).toThrow(named);
    expect(() => refuseUnsupported({ ...CHAT, ...changes }, 'vllm')).not.toThrow();
  });

  it('has no name of a control token left when it goes to the agent’s own llama-server', () => {
    const broken = withBrokenNames([{ '<s>': 'a<|end|><s><s' }, IMAGE_PART], ['<|end|>', '<s>']);
    expect(broken).toEqual([{ '<\u200bs>': 'a<\u200b|end|><\u200bs><s' }, IMAGE_PART]);
  });
});

describe('the completion of an upstream', () => {
  const calling = (name: string, index: number) => ({ tool_calls: [{ index, function: { name, arguments: '{}' } }] });
  const asText = (name: string): string => callsAsText([{ name, arguments: '{}' }]);

  it('fails without any text if a forced call did not come', async () => {
    expect(await relayed([{ content: 'No.' }], { toolUse: tools('required') })).toEqual({ text: '', end: 'UNSUPPORTED' });
    expect(await relayed([calling('a', 0)], { toolUse: tools({ name: 'b' }) })).toEqual({ text: '', end: 'UNSUPPORTED' });
    expect(await relayed([{ reasoning: 'Hm' }], { toolUse: tools('required'), thinking: 'auto' })).toMatchObject({ end: 'PROMPT' });
    expect(await relayed([{ content: 'No' }], { toolUse: tools('required') }, 'length')).toEqual({ text: '', end: 'length' });
  });

  it('has only the calls that the request allows', async () => {
    const both = [calling('a', 0), calling('b', 1)];
    expect(await relayed(both, { toolUse: tools('required', false) })).toEqual({ text: asText('a'), end: 'stop' });
    expect(await relayed(both, { toolUse: tools('none') })).toEqual({ text: '', end: 'stop' });
  });

  it('has the reasoning and the calls of Ollama, which gets earlier calls with their names', async () => {
    const lines = [
      { message: { thinking: 'Hm' } },
      { message: { tool_calls: [{ function: { name: 'a', arguments: {} } }] } },
      { done: true },
    ];
    const server = await scriptedHttp({ '/api/chat': (response) => response.end(lines.map((line) => JSON.stringify(line)).join('\n')) });
    const ollama = { host: realHost(), http: createHttpClient(server.url, undefined), model: 'm', canReason: true };
    const messages: GenerationRequest['messages'] = [
      { role: 'assistant', content: '', toolCalls: [{ id: '1', name: 'b', arguments: '{"x":1}' }] },
      { role: 'tool', content: 'done', toolCallId: '1' },
    ];
    const result = await run((completion) => completeByOllama(ollama, completion), { messages, toolUse: tools('auto'), thinking: 'low' });
    expect(result).toEqual({ text: `<think>Hm</think>${asText('a')}`, end: 'stop' });
    expect(server.calls[0]?.body).toMatchObject({
      think: 'low',
      messages: [{ tool_calls: [{ function: { arguments: { x: 1 } } }] }, { tool_name: 'b' }],
    });
  });
});

describe('the models of an upstream', () => {
  it('have the context that vLLM reports, and an adapter has that of its base', async () => {
    const data = [
      { id: 'base', owned_by: 'vllm', parent: null, max_model_len: 32_768 },
      { id: 'lora', owned_by: 'vllm', parent: 'base', max_model_len: null },
    ];
    const { url } = await scriptedHttp({ '/v1/models': json({ data }) });
    expect(await upstreamModels(`${url}/v1`, undefined)).toMatchObject(data.map(({ id }) => ({ id, kind: 'vllm', contextSize: 32_768 })));
  });

  it('have no context if an unknown server reports none', async () => {
    const { url } = await scriptedHttp({ '/v1/models': json({ data: [{ id: 'm', meta: null }] }) });
    expect(await upstreamModels(`${url}/v1`, undefined)).toMatchObject([{ id: 'm', kind: 'other', contextSize: undefined }]);
  });
});

import path from 'node:path';

import OpenAI, { toFile } from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { callsAsText } from '#contract/inference/tool-text.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { newKey, newToken } from '#tests/integration/gateway/visitors.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type Asked, type ScriptedAgent, startScriptedAgent } from '#tests/support/scripted-agent.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Requests in the shapes that applications send, as their sources build them. The applications themselves do not run here. */

/** Random weights on the real engine, with fill-in-the-middle tokens. */
const CODER = 'coder';
/** Calls the last tool that it is offered, and then repeats the result. */
const SCRIPTED = 'scripted';
const IGNORED = 'x-corpgrid-ignored';
const PATCH = '*** Begin Patch\n*** Add File: a.txt\n+"größe"\n*** End Patch';
const HI = { model: CODER, max_tokens: 4, messages: [{ role: 'user' as const, content: 'hi' }] };

let grid: Grid;
let scripted: ScriptedAgent;
let key: string;
let openai: OpenAI;

function script(asked: Asked): void {
  if (asked.message.type !== 'generate') return asked.end();
  const { messages = [], toolUse } = asked.message;
  const [last, tool] = [messages.at(-1), toolUse?.tools.at(-1)];
  const text =
    last?.role === 'tool' || tool === undefined
      ? `Got ${last?.content}`
      : callsAsText([{ name: tool.name, arguments: JSON.stringify({ input: PATCH }) }]);
  asked.tokens(text.match(/[^]{1,3}/g) ?? []);
  asked.end();
}

beforeAll(async () => {
  grid = await startGrid({ environment: { CORPGRID_KEEP_ANSWERS: '10' } });
  const file = path.join(grid.folder, `${CODER}.gguf`);
  writeTinyLlama(file, { infill: true });
  const { device } = await grid.startAgent('engine', { slots: 0, models: [file], contextSize: 256, sequences: 1 });
  const features = ['long-tool-names'];
  scripted = await startScriptedAgent({ url: grid.url, token: await newToken(grid), name: 'script', model: SCRIPTED, features, script });
  await untilPresent(grid, [device, scripted.device]);
  ({ key } = await newKey(grid, 'applications'));
  openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: key, maxRetries: 0 });
  await waitUntil('both models are offered', async () => (await openai.models.list()).data.length === 2);
});
afterAll(async () => {
  await scripted.close();
  await endWithoutLeak(grid);
});

async function post(where: string, body: object, headers: Record<string, string> = {}): Promise<{ headers: Headers; text: string }> {
  const response = await fetch(grid.url + where, {
    method: 'POST',
    headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json', ...headers },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  expect(response.status, text).toBe(200);
  expect(text).not.toMatch(/^data: \{"error"/m);
  return { headers: response.headers, text };
}

const lastAsked = (): unknown => scripted.asked.at(-1)?.message;

describe('Open WebUI', () => {
  it('streams a chat with its advanced parameters, which include those of Ollama', async () => {
    const parameters = { temperature: 0.8, top_k: 40, min_p: 0.05, repeat_penalty: 1.1, repeat_last_n: 64, seed: 1, stop: ['###'] };
    const ollama = { num_ctx: 8_192, mirostat: 0, use_mmap: true, keep_alive: '5m' };
    const body = { ...HI, stream: true, stream_options: { include_usage: true }, ...parameters, ...ollama };
    const { headers, text } = await post('/v1/chat/completions', body);
    expect(headers.get(IGNORED)).toBe('num_ctx, mirostat, use_mmap, keep_alive');
    expect(text).toMatch(/"system_fingerprint":"fp_[\da-f]{10}".*"completion_tokens":4.*\n\ndata: \[DONE\]\n\n$/);
  });

  it('sends a collected call back with its index and empty arguments', async () => {
    const name = `mcp__${'server_'.repeat(12)}list`;
    const call = { index: 0, id: 'call_1', type: 'function', function: { name, arguments: '' } };
    const messages = [...HI.messages, { role: 'assistant', content: '', tool_calls: [call] }, { role: 'tool', tool_call_id: 'call_1', content: 'a \ud83d' }]; // prettier-ignore
    const tools = [{ type: 'function', function: { name, description: '', parameters: { type: 'object', properties: {} } } }];
    const { text } = await post('/v1/chat/completions', { model: SCRIPTED, stream: false, messages, tools });
    expect(JSON.parse(text)).toMatchObject({ choices: [{ message: { content: 'Got a \ufffd' } }], system_fingerprint: 'fp_ababababab' });
  });
});

describe('Continue', () => {
  it('completes code with a prompt of its own and many stop strings', async () => {
    const prompt = '<|fim_prefix|>a<|fim_suffix|>b<|fim_middle|>';
    const stop = ['<|endoftext|>', '<|fim_prefix|>', '<|fim_middle|>', '<|fim_suffix|>', '<|fim_pad|>', '/src/', '#- coding: utf-8', '```'];
    const body = { model: CODER, prompt, max_tokens: 4, temperature: 0.01, stop, stream: true, stream_options: { include_usage: true } };
    const { headers, text } = await post('/v1/completions', body, { 'api-key': key, 'x-api-key': key });
    expect(headers.get(IGNORED)).toBeNull();
    // The begin token, three control tokens and two words.
    expect(text).toMatch(/"prompt_tokens":[67],/);
  });

  it('chats with a predicted output', async () => {
    const body = {
      ...HI,
      model: SCRIPTED,
      max_tokens: 4_096,
      stream: true,
      prediction: { type: 'content', content: 'a' },
      parallel_tool_calls: false,
    };
    expect((await post('/v1/chat/completions', body)).headers.get(IGNORED)).toBe('prediction, parallel_tool_calls');
  });
});

describe('Codex CLI', () => {
  const tools: OpenAI.Responses.Tool[] = [
    { type: 'function', name: 'exec_command', description: 'Runs.', strict: false, parameters: { type: 'object', properties: {} } },
    { type: 'web_search' },
    { type: 'custom', name: 'apply_patch', description: 'Edits.', format: { type: 'grammar', syntax: 'lark', definition: 'start: hunk+' } },
  ];
  const input: OpenAI.Responses.ResponseInput = [
    { type: 'message', role: 'developer', content: [{ type: 'input_text', text: 'Sandbox: none.' }] },
    { type: 'message', role: 'user', content: [{ type: 'input_text', text: 'Add a file.' }] },
  ];
  const common = { model: SCRIPTED, instructions: 'You are Codex.', tools, parallel_tool_calls: false, prompt_cache_key: 'k' };

  it('gets a patch as the plain input of its custom tool, and sends the result back', async () => {
    const stream = openai.responses.stream({ ...common, input, store: false, include: ['reasoning.encrypted_content'] });
    let streamed = '';
    for await (const event of stream) if (event.type === 'response.custom_tool_call_input.delta') streamed += event.delta;
    const [call] = (await stream.finalResponse()).output;
    if (call?.type !== 'custom_tool_call') return expect.unreachable(JSON.stringify(call));
    expect([call.name, call.input, streamed]).toEqual(['apply_patch', PATCH, PATCH]);

    const result = { type: 'custom_tool_call_output', call_id: call.call_id, output: 'Done' } as const;
    const { data, response } = await openai.responses.create({ ...common, input: [...input, call, result] }).withResponse();
    expect(data.output_text).toBe('Got Done');
    // The scripted model is an upstream of which the grid has observed nothing.
    const unverified = 'unverified=tools, unverified=argument_whitespace';
    expect(response.headers.get(IGNORED)).toBe(`${unverified}, prompt_cache_key, tools[].type=web_search`);
    expect(lastAsked()).toMatchObject({ messages: [{}, {}, { toolCalls: [{ arguments: JSON.stringify({ input: PATCH }) }] }, {}] });
  });

  it('continues a stored response that ended in such a call', async () => {
    const { id, output } = await openai.responses.create({ ...common, input });
    const result = { type: 'custom_tool_call_output', call_id: (output[0] as { call_id: string }).call_id, output: 'Done' } as const;
    await openai.responses.create({ ...common, previous_response_id: id, input: [result] });
    expect(lastAsked()).toMatchObject({ messages: [{}, {}, { toolCalls: [{ name: 'apply_patch' }] }, { content: 'Done' }] });
  });
});

describe('other clients', () => {
  it('get the call of a custom tool in a chat', async () => {
    const tools = [{ type: 'custom' as const, custom: { name: 'patch' } }];
    const { choices } = await openai.chat.completions.create({ model: SCRIPTED, messages: HI.messages, tools });
    const calls = [{ type: 'custom', custom: { name: 'patch', input: PATCH } }];
    expect(choices).toMatchObject([{ finish_reason: 'tool_calls', message: { tool_calls: calls } }]);
  });

  it('may label JSON as a form or as text, send x-api-key, and omit /v1', async () => {
    const body = { ...HI, model: SCRIPTED, max_tokens: -1 };
    for (const type of ['application/x-www-form-urlencoded', 'text/plain;charset=UTF-8'])
      expect((await post('/chat/completions/', body, { 'content-type': type, authorization: '', 'x-api-key': key })).text).toContain(
        'Got hi',
      );
    expect((await new OpenAI({ baseURL: grid.url, apiKey: key }).models.list()).data).toHaveLength(2);
    expect((await fetch(`${grid.url}/chat/completions`, { method: 'POST', body: JSON.stringify(body) })).status).toBe(401);
  });

  it('fill a gap by suffix', async () => {
    const { usage } = await openai.completions.create({ model: CODER, prompt: 'a', suffix: 'a', max_tokens: 2 });
    expect(usage).toMatchObject({ prompt_tokens: 6, completion_tokens: 2 });
  });

  it('convert between text and tokens as with llama-server or vLLM', async () => {
    const ask = async (where: string, body: object): Promise<{ tokens: number[] }> =>
      JSON.parse((await post(where, { model: CODER, ...body })).text) as { tokens: number[] };
    const { tokens } = await ask('/tokenize', { content: 'a größe' });
    expect(await ask('/tokenize', { prompt: 'a größe' })).toEqual({ tokens: [1, ...tokens], count: tokens.length + 1 });
    expect(await ask('/tokenize', { content: '' })).toEqual({ tokens: [], count: 0 });
    expect(await ask('/detokenize', { tokens })).toEqual({ content: 'a größe', prompt: 'a größe' });
    expect(await ask('/detokenize', { tokens: [] })).toEqual({ content: '', prompt: '' });
    const refusal = (where: string, body: object): Promise<unknown> => openai.post(where, { body }).catch((error: unknown) => error);
    expect(await refusal('/detokenize', { model: CODER, tokens: [99_999] })).toMatchObject({ status: 400, param: 'tokens' });
  });

  it('find the ignored fields of a batch line in its result', async () => {
    const line = {
      custom_id: 'a',
      method: 'POST',
      url: '/v1/chat/completions',
      note: 1,
      body: { model: SCRIPTED, messages: HI.messages, num_ctx: 1 },
    };
    const file = await openai.files.create({ file: await toFile(Buffer.from(JSON.stringify(line)), 'in.jsonl'), purpose: 'batch' });
    const request = { input_file_id: file.id, endpoint: line.url, completion_window: '24h', priority: 1 };
    const { headers, text } = await post('/v1/batches', request);
    expect(headers.get(IGNORED)).toBe('priority');
    const { id } = JSON.parse(text) as { id: string };
    await waitUntil('the batch is completed', async () => (await openai.batches.retrieve(id)).status === 'completed');
    const output = await openai.files.content((await openai.batches.retrieve(id)).output_file_id ?? '');
    expect(await output.json()).toMatchObject({ response: { status_code: 200, headers: { [IGNORED]: 'num_ctx' } } });
  });
});

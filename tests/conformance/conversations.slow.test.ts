import path from 'node:path';

import Anthropic from '@anthropic-ai/sdk';
import OpenAI, { toFile } from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { newKey } from '#tests/integration/gateway/visitors.ts';
import { writeScriptedLlama } from '#tests/support/gguf/scripted-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';
import { png } from '#tests/support/png.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Long conversations and the endpoints around them, with the official clients and the real engine. Each model has one reply. */

const SUMMARY = 'The user wants note.txt read.';
const ARGUMENTS = { limit: 5, filePath: 'note.txt', offset: 10 };
const XML = '<parameter>1</parameter>\n</list>';
const QWEN = 'Qwen-Qwen2.5-7B-Instruct';
const MODELS = {
  talker: [QWEN, SUMMARY],
  json: [QWEN, '<tool_call>\n{"name": "read", "arguments": {"limit": 5, "filePath": "note.txt", "offset": 10}}\n</tool_call>'],
  tags: ['Qwen3-Coder', `<tool_call>\n<function=read>\n<parameter=filePath>\n${XML}\n</parameter>\n</function>\n</tool_call>`],
} as const;
const properties = { filePath: { type: 'string' }, offset: { type: 'integer' }, limit: { type: 'integer' } };
const READ = { name: 'read', parameters: { type: 'object', properties, required: ['filePath'] } };
const HI = { model: 'talker', messages: [{ role: 'user' as const, content: 'hi' }] };
const PICTURE = `data:image/png;base64,${png([255, 0, 0]).toString('base64')}`;
const IGNORED = 'x-corpgrid-ignored';

let grid: Grid;
let key: string;
let openai: OpenAI;

beforeAll(async () => {
  grid = await startGrid({ environment: { CORPGRID_KEEP_ANSWERS: '10' } });
  const models = Object.entries(MODELS).map(([name, [template, reply]]) => {
    const file = path.join(grid.folder, `${name}.gguf`);
    writeScriptedLlama(file, { template: chatTemplates().get(template) ?? '', reply });
    return file;
  });
  const { device } = await grid.startAgent('engine', { slots: 0, models, contextSize: 16_384, sequences: 1 });
  await untilPresent(grid, [device]);
  ({ key } = await newKey(grid, 'writers'));
  openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: key, maxRetries: 0 });
  await waitUntil('the models are offered', async () => (await openai.models.list()).data.length === models.length);
});
afterAll(() => endWithoutLeak(grid));

const post = <T>(where: string, body: object): Promise<T> => openai.post<T>(grid.url + where, { body });
const promptOf = async (body: object): Promise<string> => (await post<{ prompt: string }>('/apply-template', body)).prompt;

describe('a call', () => {
  it.each([
    ['keeps JSON arguments that are not in the order of the schema', 'json', ARGUMENTS],
    ['keeps the closing tag within a string', 'tags', { filePath: XML }],
  ])('%s', async (_title, model, expected) => {
    const { output } = await openai.responses.create({
      model,
      input: 'go',
      temperature: 0,
      tools: [{ type: 'function', strict: false, ...READ }],
    });
    expect(output.map((item) => item.type === 'function_call' && (JSON.parse(item.arguments) as unknown))).toEqual([expected]);
  });

  it('may be to one of 131 tools', async () => {
    const others = Array.from({ length: 130 }, (_, at) => ({ name: `t${at}`, parameters: {} }));
    const tools = [...others, READ].map((tool) => ({ type: 'function' as const, function: tool }));
    const { choices } = await openai.chat.completions.create({ ...HI, model: 'json', temperature: 0, tools });
    expect(choices[0]?.message.tool_calls).toMatchObject([{ function: { name: 'read' } }]);
  }, 120_000);
});

describe('a conversation that a text model cannot take as it is', () => {
  it('continues after an image in a tool result, and is counted alike', async () => {
    const input: OpenAI.Responses.ResponseInput = [
      { role: 'user', content: 'look' },
      { type: 'function_call', call_id: 'c', name: 'view_image', arguments: '{}' },
      { type: 'function_call_output', call_id: 'c', output: [{ type: 'input_image', image_url: PICTURE }] },
    ];
    const { data, response } = await openai.responses.create({ model: 'talker', input }).withResponse();
    expect([data.output_text, response.headers.get(IGNORED)]).toEqual([SUMMARY, 'input[].content[].type=input_image']);
    expect(await openai.responses.inputTokens.count({ model: 'talker', input })).toEqual({
      object: 'response.input_tokens',
      input_tokens: data.usage?.input_tokens,
    });
  });

  it('is repaired in a batch too', async () => {
    const messages = [
      { role: 'user', content: [{ type: 'image_url', image_url: { url: PICTURE } }] },
      { role: 'assistant', tool_calls: [{ id: 'c', type: 'function', function: { name: 'add<|channel|>x', arguments: '{}' } }] },
    ];
    const line = { custom_id: 'a', method: 'POST', url: '/v1/chat/completions', body: { ...HI, messages } };
    const file = await openai.files.create({ purpose: 'batch', file: await toFile(Buffer.from(JSON.stringify(line)), 'a.jsonl') });
    const { id } = await openai.batches.create({ input_file_id: file.id, endpoint: '/v1/chat/completions', completion_window: '24h' });
    await waitUntil('the batch is complete', async () => (await openai.batches.retrieve(id)).status === 'completed');
    const result = await openai.files.content((await openai.batches.retrieve(id)).output_file_id ?? '');
    const ignored = 'messages[].tool_calls[].id, messages[].tool_calls[].function.name, messages[].content[].type=image_url';
    expect(await result.json()).toMatchObject({ response: { status_code: 200, headers: { [IGNORED]: ignored } } });
  });
});

describe('the prompt of a conversation', () => {
  it('is returned as text and as tokens', async () => {
    const request = { ...HI, tools: [{ type: 'function' as const, function: READ }] };
    expect(await promptOf(request)).toMatch(/^ ?<\|im_start\|> ?system\n[^]*"filePath"[^]*user\nhi<\|im_end\|>[^]*assistant\n$/);
    const { tokens, count } = await post<{ tokens: number[]; count: number }>('/tokenize', request);
    const { usage } = await openai.chat.completions.create(request);
    expect([tokens.length, count]).toEqual([usage?.prompt_tokens, usage?.prompt_tokens]);
    await expect(post('/tokenize', { ...HI, prompt: 'a' })).rejects.toMatchObject({ status: 400, param: 'messages' });
  });

  it('has its length in message_start', async () => {
    const anthropic = new Anthropic({ baseURL: grid.url, apiKey: key, authToken: null, maxRetries: 0 });
    const counts: number[] = [];
    for await (const event of await anthropic.messages.create({ ...HI, max_tokens: 4, stream: true }))
      if (event.type === 'message_start') counts.push(event.message.usage.input_tokens);
    expect(counts).toEqual([(await anthropic.messages.countTokens(HI)).input_tokens]);
  });
});

describe('a compaction', () => {
  const input: OpenAI.Responses.ResponseInput = [
    { role: 'user', content: 'Read note.txt.' },
    { type: 'function_call', call_id: 'c', name: 'read', arguments: '{}' },
    { type: 'function_call_output', call_id: 'c', output: 'A long file. '.repeat(50) },
  ];
  const lengthOf = async (items: unknown): Promise<number> =>
    (await openai.responses.inputTokens.count({ model: 'talker', input: items as OpenAI.Responses.ResponseInput })).input_tokens;

  it('returns the messages of the user and the model’s summary, which take the place of the conversation', async () => {
    const { object, output, usage } = await openai.responses.compact({ model: 'talker', input });
    const message = { type: 'message', role: 'user', content: [{ type: 'input_text', text: 'Read note.txt.' }] };
    expect({ object, output }).toMatchObject({ object: 'response.compaction', output: [message, { type: 'compaction' }] });
    expect(usage.input_tokens).toBeGreaterThan(await lengthOf(input));
    const spelled = [message, { role: 'user', content: `[A summary of the conversation so far:]\n${SUMMARY}` }];
    const { data, response } = await openai.responses
      .create({ model: 'talker', input: output as OpenAI.Responses.ResponseInput })
      .withResponse();
    expect([data.usage?.input_tokens, response.headers.get(IGNORED)]).toEqual([await lengthOf(spelled), null]);
  });

  it('takes a stored response, and needs one or an input', async () => {
    const { id } = await openai.responses.create({ model: 'talker', input });
    expect((await openai.responses.compact({ model: 'talker', previous_response_id: id })).output).toMatchObject([{ role: 'user' }, {}]);
    await expect(openai.responses.compact({ model: 'talker' })).rejects.toMatchObject({ status: 400, param: 'input' });
  });
});

import OpenAI, { APIError } from 'openai';
import { expect, it } from 'vitest';

import { openAiError } from '#gateway/dialects/openai/errors.ts';
import { ResponseWriter } from '#gateway/dialects/openai/responses/response-objects.ts';
import { type ChoiceFormat, ONLY_CHOICE, resumeOpenAiStream, streamStateOf } from '#gateway/dialects/openai/stream-events.ts';
import { encodeReasoning } from '#gateway/inference/encoded-reasoning.ts';
import { GridError } from '#runtime/errors.ts';

const HEAD = {
  id: 'resp_1',
  created: 1,
  model: 'tiny',
  tier: 'default',
  echo: {},
  namespaces: {},
  encodesThoughts: false,
  summarises: false,
} as const;

it('a response that fails midway reports an error', () => {
  const writer = new ResponseWriter(HEAD, { kinds: { thoughts: true, calls: false }, unique: '1' });
  const { body } = openAiError(new GridError('UNREACHABLE', 'The machine is gone.'), 'r');
  const [, event, data = ''] = /^event: (.*)\ndata: (.*)\n\n$/.exec(writer.failed(body.error)) ?? [];
  expect(event).toBe('error');
  const error = { code: 'unreachable', message: 'The machine is gone.', param: null };
  expect(JSON.parse(data)).toEqual({ type: 'error', sequence_number: 0, ...error, error: { type: 'server_error', ...error } });
});

it('a response that fails midway fails in OpenAI’s client', async () => {
  const writer = new ResponseWriter(HEAD, { kinds: { thoughts: true, calls: false }, unique: '1' });
  const { body } = openAiError(new GridError('UNREACHABLE', 'The machine is gone.'), 'r');
  const events = writer.begin() + writer.text('Once upon a') + writer.failed(body.error);
  const headers = { 'content-type': 'text/event-stream' };
  const openai = new OpenAI({
    baseURL: 'http://grid/v1',
    apiKey: 'k',
    maxRetries: 0,
    fetch: async () => new Response(events, { headers }),
  });
  const read = async (): Promise<void> => {
    for await (const _ of await openai.responses.create({ model: 'tiny', input: 'a story', stream: true }));
  };
  const reported = await read().then(() => null, (error: unknown) => error); // prettier-ignore
  expect(reported).toBeInstanceOf(APIError);
  expect(reported).toMatchObject({ code: 'unreachable', message: expect.stringContaining('The machine is gone.') as unknown });
});

it.each([1, 5, 1_000])('a response has its reasoning as a separate item, in pieces of %d', (size) => {
  const writer = new ResponseWriter(HEAD, { kinds: { thoughts: true, calls: false }, unique: '1' });
  const pieces = '<think>\nTwo and two.\n</think>\n\nFour.'.match(new RegExp(`[^]{1,${size}}`, 'g')) ?? [];
  const text = [writer.begin(), ...pieces.map((piece) => writer.text(piece)), writer.finished('stop')].join('');
  const events = [...text.matchAll(/^data: (.*)$/gm)].map(([, data = '']) => JSON.parse(data) as { type: string; delta?: string });
  const reported = (type: string): string => events.filter((event) => event.type === type).map(({ delta }) => delta).join(''); // prettier-ignore
  expect(reported('response.reasoning_text.delta')).toBe('Two and two.');
  expect(reported('response.output_text.delta')).toBe('Four.');
  const items = events.filter(({ type }) => type === 'response.output_item.done');
  expect(items).toMatchObject([
    {
      output_index: 0,
      item: { type: 'reasoning', id: 'rs_1_0', summary: [], content: [{ type: 'reasoning_text', text: 'Two and two.' }] },
    },
    { output_index: 1, item: { type: 'message', id: 'msg_1_1', content: [{ type: 'output_text', text: 'Four.' }] } },
  ]);
  expect(writer.whole({ promptTokens: 1, completionTokens: 2, cachedTokens: 0 })).toMatchObject({
    status: 'completed',
    output: [{ type: 'reasoning' }, { type: 'message' }],
  });
});

it('a call names its tool’s namespace, and reasoning is repeated as encrypted_content on request', () => {
  const head = { ...HEAD, namespaces: { goals__create: 'goals' }, encodesThoughts: true };
  const writer = new ResponseWriter(head, { kinds: { thoughts: true, calls: true }, unique: '1' });
  const call = (name: string): string => `<tool_call>\n{"name": "${name}", "arguments": {}}\n</tool_call>\n`;
  const text = writer.text(`<think>\nHm.\n</think>\n\n${call('goals__create')}${call('exec__x')}`) + writer.finished('stop');
  const events = [...text.matchAll(/^data: (.*)$/gm)].map(([, data = '']) => JSON.parse(data) as { type: string; item?: object });
  const items = [
    { type: 'reasoning', content: [{ text: 'Hm.' }], encrypted_content: encodeReasoning('Hm.') },
    { type: 'function_call', namespace: 'goals', name: 'create' },
    { type: 'function_call', name: 'exec__x' },
  ];
  expect(events.filter(({ type }) => type === 'response.output_item.done').map(({ item }) => item)).toMatchObject(items);
  expect(writer.whole({ promptTokens: 1, completionTokens: 2, cachedTokens: 0 })).toMatchObject({ output: items });
});

it.each([1, 1_000])('reasoning reaches clients that show only summaries, in pieces of %d', (size) => {
  const writer = new ResponseWriter({ ...HEAD, summarises: true }, { kinds: { thoughts: true, calls: false }, unique: '1' });
  const pieces = '<think>\nTwo and two.\n</think>\n\nFour.'.match(new RegExp(`[^]{1,${size}}`, 'g')) ?? [];
  const text = [writer.begin(), ...pieces.map((piece) => writer.text(piece)), writer.finished('stop')].join('');
  const events = [...text.matchAll(/^data: (.*)$/gm)].map(([, data = '']) => JSON.parse(data) as { type: string; delta?: string });
  const summary = events.filter(({ type }) => type.startsWith('response.reasoning_summary_'));
  expect(summary.map(({ delta }) => delta ?? '').join('')).toBe('Two and two.');
  const where = { item_id: 'rs_1_0', output_index: 0, summary_index: 0 };
  expect(summary[0]).toMatchObject({ type: 'response.reasoning_summary_part.added', ...where });
  const part = { type: 'summary_text', text: 'Two and two.' };
  expect(summary.at(-1)).toMatchObject({ type: 'response.reasoning_summary_part.done', ...where, part });
  expect(events.map((event) => Reflect.get(event, 'sequence_number'))).toEqual(events.map((_, at) => at));
  expect(writer.whole({ promptTokens: 1, completionTokens: 2, cachedTokens: 0 })).toMatchObject({ output: [{ summary: [part] }, {}] });
});

it('a response that another coordinator resumes has the same events', () => {
  const form = { echo: {}, namespaces: { goals__create: 'goals' }, encodesThoughts: true, summarises: true };
  const kinds = { thoughts: true, calls: true };
  const text = '<think>\nHm.\n</think>\n\n<tool_call>\n{"name": "goals__create", "arguments": {}}\n</tool_call>';
  const usage = { promptTokens: 1, completionTokens: 2, cachedTokens: 0 };
  const format: ChoiceFormat = { kind: 'response', id: 'resp_1', created: 1, tier: 'default', choice: ONLY_CHOICE, ...kinds, ...form };
  const revived = resumeOpenAiStream(streamStateOf(format, 1), 'tiny')?.events ?? expect.unreachable('the state cannot be read');
  const writer = new ResponseWriter({ ...HEAD, ...form }, { kinds, unique: '1' });
  expect(revived.begin() + revived.text(text, []) + revived.finished('stop') + revived.end(usage)).toBe(
    writer.begin() + writer.text(text) + writer.finished('stop') + writer.end(usage),
  );
});

import { MessageStream } from '@anthropic-ai/sdk/lib/MessageStream';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { callsAsText } from '#contract/inference/tool-text.ts';
import { type MessageFormat, MessageWriter } from '#gateway/dialects/anthropic/message-writer.ts';
import { eventsOf, resumeAnthropicStream, streamStateOf } from '#gateway/dialects/anthropic/stream-events.ts';
import { resumeOpenAiStream } from '#gateway/dialects/openai/stream-events.ts';
import type { EventRenderer } from '#gateway/inference/dialect.ts';
import { decodeReasoning } from '#gateway/inference/encoded-reasoning.ts';
import { GridError } from '#runtime/errors.ts';

const FORMAT: MessageFormat = { id: 'msg_1', model: 'm', maxTokens: 9, stops: ['END'], calls: true, thinking: 'shown' };
const USAGE = { promptTokens: 30, cachedTokens: 20, completionTokens: 9 };
const call = (json: string): string => callsAsText([{ name: 'add', arguments: json }]);
const TEXT = `<think>\nhm\n</think>\n\nSure.${call('{"a": "é\\"}"}')}\n${call('{}')}\n`;

type Reason = 'stop' | 'length';

function render(events: EventRenderer, pieces: readonly string[], reason: Reason = 'stop'): string {
  return [events.begin(), ...pieces.map((piece) => events.text(piece, [])), events.finished(reason), events.end(USAGE)].join('');
}

/** Each event's data, which must repeat the event's name. */
function dataOf(stream: string): { type: string; index?: number; delta?: { type?: string } }[] {
  return stream.split(/(?<=\n\n)/).map((event) => {
    const [, name, json = ''] = /^event: (\w+)\ndata: (.*)\n\n$/.exec(event) ?? [];
    const data = JSON.parse(json) as { type: string };
    expect(data.type).toBe(name);
    return data;
  });
}

function whole(text: string, format: Partial<MessageFormat> = {}, reason: Reason = 'stop', usage = USAGE) {
  const writer = new MessageWriter({ ...FORMAT, ...format });
  writer.text(text);
  writer.finished(reason);
  return writer.message(usage) as { content: { type: string; signature?: string }[]; stop_reason: string };
}

describe('a message of the Messages API', () => {
  it('has thinking, text and tool_use blocks, and counts cache reads apart', () => {
    const toolUse = { type: 'tool_use', name: 'add', caller: { type: 'direct' } };
    expect(whole(TEXT)).toEqual({
      id: 'msg_1',
      type: 'message',
      role: 'assistant',
      model: 'm',
      content: [
        { type: 'thinking', thinking: 'hm', signature: 'corpgrid' },
        { type: 'text', text: 'Sure.', citations: null },
        { ...toolUse, id: 'toolu_1_0', input: { a: 'é"}' } },
        { ...toolUse, id: 'toolu_1_1', input: {} },
      ],
      stop_reason: 'tool_use',
      stop_sequence: null,
      stop_details: null,
      usage: { input_tokens: 10, cache_creation_input_tokens: 0, cache_read_input_tokens: 20, output_tokens: 9 },
    });
  });

  it.each<[string, Reason, object]>([
    ['one', 'stop', { stop_reason: 'end_turn', stop_sequence: null, content: [{ text: 'one' }] }],
    [' one END', 'stop', { stop_reason: 'stop_sequence', stop_sequence: 'END', content: [{ text: ' one ' }] }],
    ['one EN', 'length', { stop_reason: 'max_tokens', stop_sequence: null, content: [{ text: 'one EN' }] }],
    ['', 'stop', { stop_reason: 'end_turn', content: [{ type: 'text', text: '' }] }],
    [`\n\n${call('{}')}`, 'stop', { stop_reason: 'tool_use', content: [{ type: 'tool_use' }] }],
    [call('{"a": 1}').slice(0, -17), 'length', { stop_reason: 'max_tokens', content: [{ input: {} }] }],
    [call('{a: 1}'), 'stop', { stop_reason: 'schema_enforcement_failed', content: [{ input: {} }] }],
  ])('of %j that ends with %s', (text, reason, expected) => {
    expect(whole(text, {}, reason)).toMatchObject(expected);
  });

  it('distinguishes the end of the context from max_tokens', () => {
    expect(whole('a', { maxTokens: 64_000 }, 'length').stop_reason).toBe('model_context_window_exceeded');
    expect(whole('a', { maxTokens: 64_000 }, 'length', { ...USAGE, promptTokens: 0, cachedTokens: 0 }).stop_reason).toBe('max_tokens');
    expect(whole('a', { maxTokens: 0 })).toMatchObject({ content: [], stop_reason: 'max_tokens' });
  });

  it('leaves out reasoning that was not requested, and carries omitted reasoning in the signature', () => {
    expect(whole('<think>hm</think>a', { thinking: 'none' }).content).toMatchObject([{ text: 'a' }]);
    const [block] = whole('<think>hm</think>a', { thinking: 'omitted' }).content;
    expect(block).toMatchObject({ thinking: '' });
    expect(decodeReasoning(block?.signature ?? '')).toBe('hm');
  });
});

describe('its stream', () => {
  it('has the documented sequence of events', () => {
    const block = (index: number, ...deltas: string[]): string[] =>
      ['content_block_start', ...deltas, 'content_block_stop'].map((name) => `${name} ${index}`);
    expect(
      dataOf(render(eventsOf(FORMAT), [TEXT])).map(({ type, index, delta }) => `${delta?.type ?? type} ${index ?? ''}`.trim()),
    ).toEqual([
      'message_start',
      ...block(0, 'thinking_delta', 'signature_delta'),
      ...block(1, 'text_delta'),
      ...block(2, 'input_json_delta'),
      ...block(3, 'input_json_delta'),
      'message_delta',
      'message_stop',
    ]);
  });

  it('gives the SDK the whole message, wherever the text is cut', async () => {
    const texts = fc.constantFrom(TEXT, `\n ${call('{}')} \nafter`, '<think>END</think> \n one END', ' \n');
    const thinking = fc.constantFrom('shown', 'omitted', 'none' as const);
    const property = fc.property(texts, thinking, fc.array(fc.nat(TEXT.length), { size: 'medium' }), async (text, shown, cuts) => {
      const at = [0, ...cuts.toSorted((a, b) => a - b)];
      const pieces = at.map((from, index) => text.slice(from, at[index + 1]));
      const lines = dataOf(render(eventsOf({ ...FORMAT, thinking: shown }), pieces)).map((data) => `${JSON.stringify(data)}\n`);
      const message = await MessageStream.fromReadableStream(new Blob(lines).stream()).finalMessage();
      expect(message).toMatchObject(whole(text, { thinking: shown }));
    });
    await fc.assert(property, { numRuns: 60 });
  });

  it('reports a failure as an error event', () => {
    expect(dataOf(eventsOf(FORMAT).failed(new GridError('MODEL_FAILED', 'crashed')))).toEqual([
      { type: 'error', error: { type: 'api_error', message: 'crashed' }, request_id: '1' },
    ]);
  });

  it('is rendered alike by another coordinator, and only in its own dialect', () => {
    const state = streamStateOf(FORMAT, 5_000);
    const resumed = resumeAnthropicStream(state);
    expect(resumed).toMatchObject({ id: 'msg_1', keepMs: 5_000 });
    expect(resumed && render(resumed.events, [TEXT])).toBe(render(eventsOf(FORMAT), [TEXT]));
    expect(resumeOpenAiStream(state, 'm')).toBeNull();
    expect(resumeAnthropicStream(JSON.stringify({ kind: 'chat', id: 'chatcmpl-1' }))).toBeNull();
  });
});

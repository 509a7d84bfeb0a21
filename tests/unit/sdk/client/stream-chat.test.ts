import { describe, expect, it } from 'vitest';

import { streamChat } from '#sdk/client/stream-chat.ts';

const chunk = (delta: object, finish: string | null = null): object => ({ id: 'c1', choices: [{ delta, finish_reason: finish }] });
const USAGE = { id: 'c1', choices: [], usage: { prompt_tokens: 7, completion_tokens: 2, prompt_tokens_details: { cached_tokens: 3 } } };

/** Reads these events, which arrive one byte at a time. */
function read(events: readonly (object | string)[]) {
  const text = events.map((event) => `: keep-alive\n\ndata: ${typeof event === 'string' ? event : JSON.stringify(event)}\n\n`).join('');
  const openCompletion = async (): Promise<Response> =>
    new Response(ReadableStream.from([...Buffer.from(text)].map((byte) => Uint8Array.of(byte))));
  return streamChat({ openCompletion }, { model: 'm', messages: [] }, { onReasoning() {}, onContent() {} }, new AbortController().signal);
}

describe('streamChat', () => {
  it('collects reasoning, content, the finish reason and the usage', async () => {
    expect(await read([chunk({ reasoning_content: 'hm' }), chunk({ content: 'é😀' }), chunk({}, 'length'), USAGE, '[DONE]'])).toEqual({
      id: 'c1',
      model: 'm',
      reasoning: 'hm',
      content: 'é😀',
      finishReason: 'length',
      usage: { promptTokens: 7, completionTokens: 2, cachedTokens: 3 },
    });
  });

  it.each([
    ['MODEL_FAILED', [{ error: { message: 'crashed', type: 'server_error' } }]],
    ['BAD_REQUEST', [{ error: { message: 'too long', type: 'invalid_request_error' } }]],
    ['UNREACHABLE', []],
    ['UNREACHABLE', ['<html>']],
  ])('fails with %s after %j instead of returning half a reply', async (code, last) => {
    await expect(read([chunk({ content: 'a' }), ...last])).rejects.toMatchObject({ code });
  });
});

import { describe, expect, it } from 'vitest';

import { estimateTokenCount, chargeable } from '#actors/generation/generation-work.ts';
import { MAX_IMAGE_BYTES, MAX_IMAGES, USUAL_IMAGE_TOKENS } from '#contract/inference/chat-image.ts';
import { parseResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { dataUrl, png } from '#tests/support/png.ts';

const RED = png([255, 0, 0]);
const STORED = { mediaType: 'image/png', data: RED.toString('base64') };
const text = (words: string) => ({ type: 'text', text: words });
const image = (url: string) => ({ type: 'image_url', image_url: { url, detail: 'auto' } });
const chat = (content: readonly object[], role = 'user') =>
  parseChatRequest({ model: 'm', messages: [{ role, content }] }, () => 1).request;
const responses = (input: readonly object[]) => parseResponsesRequest({ model: 'm', input }, () => 1).chat.request;

describe('images in a request', () => {
  it('keep their position, and have the type of their content', () => {
    const { messages } = chat([text('a'), text('b'), image(dataUrl(RED, 'image/jpeg')), text('c')]);
    expect(messages).toEqual([{ role: 'user', content: 'a\nbc', images: [{ ...STORED, at: 3 }] }]);
  });

  it('are read from messages and tool outputs of the Responses API', () => {
    const content = [{ type: 'input_image', image_url: dataUrl(RED) }];
    const { messages } = responses([
      { role: 'user', content },
      { type: 'function_call', call_id: '1', name: 'look' },
      { type: 'function_call_output', call_id: '1', output: content },
    ]);
    const images = [{ ...STORED, at: 0 }];
    expect(messages).toMatchObject([{ role: 'user', images }, { role: 'assistant' }, { role: 'tool', images }]);
    const part = (fields: object) => () => responses([{ role: 'user', content: [{ type: 'input_image', ...fields }] }]);
    expect(part({ image_url: 'https://example.com/a.png' })).toThrow(/at 'input.*does not download/);
    expect(part({ file_id: 'file-1' })).toThrow('base64');
  });

  it.each<[string, readonly string[], string]>([
    ['a remote URL', ['https://example.com/a.png'], 'the grid does not download images; send the file itself in base64'],
    ['a local path', ['file:///a.png'], 'not a base64 data URL'],
    ['other characters', ['data:image/png;base64,%%%'], 'not base64'],
    ['another format', [dataUrl(Buffer.from('RIFF....WAVEfmt '))], 'not a PNG, JPEG, GIF or WebP'],
    ['an empty file', ['data:image/png;base64,'], 'not a PNG, JPEG, GIF or WebP'],
    ['too many pixels in total', [dataUrl(png([0, 0, 0], 6_000)), dataUrl(png([0, 0, 0], 6_000))], '64 megapixels'],
    ['too many bytes in total', [dataUrl(RED), dataUrl(Buffer.concat([RED], MAX_IMAGE_BYTES))], '4 MiB'],
    ['too many', Array.from({ length: MAX_IMAGES + 1 }, () => dataUrl(RED)), '64 images'],
  ])('are refused with the field and the cause: %s', (_what, urls, cause) => {
    const path = `messages[0].content[${urls.length - 1}].image_url`;
    expect(() => chat(urls.map(image))).toThrow(expect.objectContaining({ path, message: expect.stringContaining(cause) }));
  });

  it('are refused in a system message', () => {
    expect(() => chat([image(dataUrl(RED))], 'system')).toThrow('messages[0].content[0]');
  });

  it('count as tokens by their number, not by their size', () => {
    const large = chat([image(dataUrl(Buffer.concat([RED], 1_000_000)))]);
    expect(estimateTokenCount(large.messages)).toBeLessThan(USUAL_IMAGE_TOKENS + 10);
    const charged = (request: typeof large, promptTokens: number): number =>
      chargeable({ promptTokens, completionTokens: 0, cachedTokens: 0 }, { request }, { tokens: 0, output: { text: '' } }).promptTokens;
    expect(charged(chat([image(dataUrl(RED))]), 16_000)).toBe(16_000);
    expect(charged(large, 1_000_000)).toBeLessThan(21_000);
  });
});

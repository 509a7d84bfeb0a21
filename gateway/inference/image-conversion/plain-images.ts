import { type ChatImage, contentTexts, imagesOf, MAX_IMAGE_BYTES, newestUserMessages, noteFor } from '#contract/inference/chat-image.ts';
import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { messageSize } from '#runtime/link/message-size.ts';

import { BadChatRequest } from '../request/bad-request.ts';
import { MAX_BYTES } from '../request/final-check.ts';
import { convertImages } from './converter-process.ts';

const PNG_COLOUR_TYPE_AT = 25;
const PNG_ALPHA = 4;
const REASONS = {
  damaged: 'it is damaged and cannot be decoded',
  'too large': 'as a JPEG file it exceeds the size limit of a request; scale the images down',
};

/**
 * Makes every image an upright, opaque PNG or JPEG file, because engines ignore EXIF data and alpha channels, and lack WebP or GIF. As in
 * `withAttachments`, an unreadable image of an earlier message becomes a note, which is reported in `ignored`.
 *
 * @throws BadChatRequest for an unreadable image in the `newestUserMessages`; as `convertImages`
 */
export async function withPlainImages(request: GenerationRequest, tenant: string, ignored: string[]): Promise<GenerationRequest> {
  const all = imagesOf(request);
  const unknown = all.filter((image) => !isPlain(image));
  if (unknown.length === 0) return request;
  const unused = all.reduce((left, { data }) => left - data.length, (MAX_IMAGE_BYTES * 4) / 3);
  const growth = Math.max(0, Math.min(unused, MAX_BYTES - messageSize(request, Number.POSITIVE_INFINITY))) / unknown.length;
  const orders = unknown.map(({ data }) => ({ data, maxLength: data.length + growth }));
  const results = await convertImages(tenant, orders);
  const newest = newestUserMessages(request.messages ?? [], contentTexts);
  const messages = request.messages?.map((sent): ChatMessage => {
    const { images: given = [], ...message } = sent;
    let { content } = message;
    const images = given.flatMap((image, number): ChatImage | [] => {
      const at = image.at + content.length - message.content.length;
      const result = results[unknown.indexOf(image)] ?? 'unchanged';
      if (result === 'unchanged') return { ...image, at };
      if (typeof result !== 'string') return { ...result, at, original: sha256Hex(Buffer.from(image.data, 'base64')) };
      if (newest.has(sent))
        throw new BadChatRequest('invalid_image', '', `Invalid image ${number + 1} of a new message: ${REASONS[result]}.`);
      ignored.push('images');
      content = content.slice(0, at) + noteFor('An image') + content.slice(at);
      return [];
    });
    return { ...message, content, ...(images.length > 0 && { images }) };
  });
  return { ...request, messages };
}

/** True if the file cannot have an orientation or transparency, which saves the start of a process. */
function isPlain({ mediaType, data }: ChatImage): boolean {
  const file = Buffer.from(data, 'base64');
  if (mediaType === 'image/jpeg') return !file.includes('Exif');
  const hasAlpha = ((file[PNG_COLOUR_TYPE_AT] ?? 0) & PNG_ALPHA) !== 0;
  return mediaType === 'image/png' && !hasAlpha && !file.includes('tRNS') && !file.includes('eXIf');
}

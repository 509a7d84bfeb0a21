import { z } from 'zod';

import { Sha256 } from '../primitives.ts';

/** Images in chat messages. They travel inside the request, so their size is bounded by the link's message limit. */

/** The feature of agents whose engine loads a model's projector, and therefore reads images with the grid's stored models. */
export const PROJECTORS = 'projectors';

/** Limits for all images of one request together. */
export const MAX_IMAGES = 64;
export const MAX_IMAGE_BYTES = 4 * 1024 * 1024;
/** A small file can decode to gigabytes; an engine holds three bytes per pixel. */
export const MAX_IMAGE_PIXELS = 64_000_000;

/** Prompt tokens per image: the assumption until an engine has counted, and the most that a device may charge. */
export const USUAL_IMAGE_TOKENS = 1_024;
export const MAX_IMAGE_TOKENS = 16_384;

/** Whether a model can read images now, from best to worst. `no device`: it has a projector, and no connected device can use that. */
export const IMAGE_INPUTS = ['accepted', 'no device', 'text only'] as const;
export type ImageInput = (typeof IMAGE_INPUTS)[number];

export const ImageType = z.enum(['image/png', 'image/jpeg', 'image/gif', 'image/webp']);
export type ImageType = z.infer<typeof ImageType>;

export const ChatImage = z.strictObject({
  /** The type that the file's content shows. */
  mediaType: ImageType,
  /** The file in padded base64. */
  data: z.base64().max(4 * Math.ceil(MAX_IMAGE_BYTES / 3)),
  /** The image's position in the message: the number of UTF-16 units of `content` before it. */
  at: z.number().int().nonnegative(),
  /** For a converted image: the hash of the client's file, which the receipt names. */
  original: Sha256.optional(),
});
export type ChatImage = z.infer<typeof ChatImage>;

interface WithMessages {
  readonly messages?: readonly { readonly images?: readonly ChatImage[] | undefined }[] | undefined;
}

/** All images of a request, in the order of the conversation. */
export function imagesOf({ messages = [] }: WithMessages): ChatImage[] {
  return messages.flatMap(({ images = [] }) => images);
}

export function hasImages({ messages = [] }: WithMessages): boolean {
  return messages.some(({ images }) => images !== undefined);
}

/** The text that stands for an attachment which the model cannot read. @param what such as `An image` */
export function noteFor(what: string): string {
  return `[${what} is left out here, because you cannot read it.]`;
}

/**
 * The messages whose attachments the user can still correct: the user's last, unless it has been answered, and those directly before it that
 * have no text of their own. Those that follow tool results, up to one for each result, are not among them, because agents put the
 * attachments of results there. System messages and the beginning of the reply may follow them.
 */
export function newestUserMessages<Message extends { readonly role: string; readonly toolCalls?: unknown }>(
  messages: readonly Message[],
  hasText: (message: Message) => boolean,
  hasAttachment = (message: Message): boolean => 'images' in message,
): Set<Message> {
  const isPrefill = (at: number): boolean => at === messages.length - 1 && messages[at]?.role === 'assistant' && !messages[at].toolCalls;
  const turns = messages.filter(({ role }, at) => role !== 'system' && !isPrefill(at));
  const start = turns.findLastIndex(({ role }) => role !== 'user') + 1;
  const results = start - 1 - turns.slice(0, start).findLastIndex(({ role }) => role !== 'tool');
  const unanswered = turns.slice(start).filter((message) => hasText(message) || hasAttachment(message));
  const own = unanswered.findIndex((message, at) => at >= results || !hasAttachment(message));
  const asked = own < 0 ? [] : unanswered.slice(own);
  return new Set(asked.slice(asked.slice(0, -1).findLastIndex(hasText) + 1));
}

export const hasContent = ({ content }: { readonly content: string }): boolean => /\S/.test(content);

export const IMAGES_FIX = 'choose a model that reads images, or leave the image out';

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

/** No text, or the words with which opencode, Open WebUI, Pydantic AI and Claude Code pass on the attachments of tool results. */
const NO_OWN_TEXT = /^\s*(?:$|Attached \S+ from tool result|Here are the images from the tool results|<\/?tool_result\b|<system-reminder>)/;

/**
 * The user's messages since the model's last reply. None if they follow tool results and have no text of the user's own, because agents put
 * the attachments of results there. System messages and the beginning of the reply may follow them.
 */
export function newestUserMessages<Message extends { readonly role: string; readonly toolCalls?: unknown }>(
  messages: readonly Message[],
  textsOf: (message: Message) => readonly string[],
): Set<Message> {
  const isPrefill = (at: number): boolean => at === messages.length - 1 && messages[at]?.role === 'assistant' && !messages[at].toolCalls;
  const turns = messages.filter(({ role }, at) => role !== 'system' && !isPrefill(at));
  const start = turns.findLastIndex(({ role }) => role !== 'user') + 1;
  const unanswered = turns.slice(start);
  const isOfTools = turns[start - 1]?.role === 'tool' && unanswered.flatMap(textsOf).every((text) => NO_OWN_TEXT.test(text));
  return new Set(isOfTools ? [] : unanswered);
}

export const contentTexts = ({ content }: { readonly content: string }): string[] => [content];

export const IMAGES_FIX = 'choose a model that reads images, or leave the image out';

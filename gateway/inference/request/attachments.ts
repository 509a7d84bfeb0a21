import { type ImageInput, IMAGES_FIX, newestUserMessages, noteFor } from '#contract/inference/chat-image.ts';
import type { ChatMessage } from '#contract/inference/generation.ts';

import { BadImage, type Image, ImageReader, joinParts } from '../images.ts';
import { BadChatRequest } from './bad-request.ts';

/**
 * Reads the attachments of a conversation. One that the model cannot read is refused in the user's newest messages. Anywhere else it becomes
 * a note for the model, because clients resend what they hold, so that a refusal would repeat with every later request.
 */

export interface Attachment {
  /** What the note calls the attachment, such as `An image`. */
  readonly what: string;
  /** Its name in `x-corpgrid-ignored`. */
  readonly field: string;
  /** Its place in the request. Absent if it is never refused. */
  readonly path?: string;
  /** Decodes an image. Absent for other attachments. @throws BadImage */
  readonly read?: (images: ImageReader) => Image;
}

export type Part = string | Attachment;

/** A message whose attachments have not been read yet. */
export interface DraftMessage extends Omit<ChatMessage, 'content' | 'images'> {
  readonly parts: readonly Part[];
}

export interface Reading {
  readonly images: ImageInput;
  /** Receives the fields that have no effect. */
  readonly ignored: string[];
}

/**
 * Reads from the last message backwards, so that the oldest images are left out of a conversation that exceeds the limits.
 *
 * @param sent the conversation before `withPairedCalls`, which inserts results and turns others into messages of the user
 * @throws BadImage or BadChatRequest, only for an attachment of the `newestUserMessages`
 */
export function withAttachments(drafts: readonly DraftMessage[], { images, ignored }: Reading, sent = drafts): ChatMessage[] {
  const reader = new ImageReader();
  const leftOut = new Set<string>();

  function read(part: Part, isNew: boolean): string | Image {
    if (typeof part === 'string') return part;
    // A new image that only another device could read gets the error of the pool or the engine, which names the fix.
    const isRead = images !== 'text only' && (images !== 'no device' || isNew);
    try {
      if (isRead && part.read !== undefined) return part.read(reader);
    } catch (error) {
      if (isNew || !(error instanceof BadImage)) throw error;
    }
    if (isNew && part.path !== undefined) throw unreadable(part, part.path);
    leftOut.add(part.field);
    return noteFor(part.what);
  }

  const asked = newestUserMessages(sent, ({ parts }) => parts.filter((part) => typeof part === 'string'));
  const newest = new Set(Array.from(asked, ({ parts }) => parts));
  const messages = drafts.toReversed().map(({ role, parts, ...rest }): ChatMessage => {
    return { role, ...joinParts(parts.map((part) => read(part, newest.has(parts)))), ...rest };
  });
  for (const field of leftOut) ignored.push(field);
  return messages.reverse();
}

function unreadable({ what, read }: Attachment, path: string): BadChatRequest {
  const fix = read === undefined ? 'send its content as text, or as images in base64' : IMAGES_FIX;
  return new BadChatRequest('unsupported_value', path, `${what} at '${path}' cannot be read by this model; ${fix}.`);
}

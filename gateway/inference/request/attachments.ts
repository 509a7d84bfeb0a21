import { type ImageInput, noteFor } from '#contract/inference/chat-image.ts';
import type { ChatMessage } from '#contract/inference/generation.ts';

import { BadImage, type Image, ImageReader, joinParts } from '../images.ts';

/**
 * Reads the attachments of a conversation. Clients resend what they hold, so a refusal would repeat with every later request. An attachment
 * that the model cannot read therefore becomes a note, which tells the model that something is missing.
 */

export interface Attachment {
  /** What the note calls the attachment, such as `An image`. */
  readonly what: string;
  /** Its name in `x-corpgrid-ignored`. */
  readonly field: string;
  /** The attachment comes from an earlier message that was merged into this message. */
  readonly isEarlier?: true;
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
 * @throws BadImage only for an image in a last message of the user, who can still correct it
 */
export function withAttachments(drafts: readonly DraftMessage[], { images, ignored }: Reading): ChatMessage[] {
  const reader = new ImageReader();
  const leftOut = new Set<string>();

  function read(part: Part, isInLast: boolean): string | Image {
    if (typeof part === 'string') return part;
    const isNew = isInLast && part.isEarlier !== true;
    // A new image that only another device could read gets the error of the pool or the engine, which names the fix.
    const isRead = images !== 'text only' && (images !== 'no device' || isNew);
    try {
      if (isRead && part.read !== undefined) return part.read(reader);
    } catch (error) {
      if (isNew || !(error instanceof BadImage)) throw error;
    }
    leftOut.add(part.field);
    return noteFor(part.what);
  }

  const messages = drafts.toReversed().map(({ role, parts, ...rest }, age): ChatMessage => {
    const isLast = age === 0 && role === 'user';
    return { role, ...joinParts(parts.map((part) => read(part, isLast))), ...rest };
  });
  for (const field of leftOut) ignored.push(field);
  return messages.reverse();
}

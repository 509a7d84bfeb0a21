import { Assembly } from './assembly.ts';
import { type Codec, createCodec } from './codec.ts';
import { KIND, type FrameKind } from './frame.ts';
import type { Inbox } from './inbox.ts';
import { PREFIX_BYTES } from './large-message.ts';
import type { LinkLimits } from './limits.ts';
import { LinkViolation } from './violation.ts';

/** Consecutive messages that arrived: the first has the number `first`. */
export interface ReceivedMessages {
  readonly first: number;
  readonly messages: readonly unknown[];
  /** The encoded size of the messages. */
  readonly bytes: number;
}

function listOf(value: unknown): readonly unknown[] {
  if (!Array.isArray(value) || value.length === 0) throw new LinkViolation('The body of a frame is not a list of messages.');
  return value as unknown[];
}

/**
 * Turns the frames of one connection into messages of one lane. A large message can continue on the next connection. Throws
 * `LinkViolation` for frames that no honest writer sends.
 */
export class LaneReader {
  readonly #inbox: Inbox;
  /** Created with the first message: an idle agent never uses its data lane. */
  #codec: Codec | undefined;
  /** The maximum size of one message. */
  readonly #maxBytes: number;

  constructor(inbox: Inbox, limits: LinkLimits) {
    this.#inbox = inbox;
    // Two estimates of the same message, and the table of its bodies, may differ by this much.
    this.#maxBytes = limits.messageBytes + limits.frameBytes;
  }

  /** What a `data` or `part` frame completes; undefined when more has to follow. */
  read(kind: FrameKind, first: number, body: Uint8Array): ReceivedMessages | undefined {
    if (kind === KIND.part) return this.#piece(first, body);
    const inbox = this.#inbox;
    if (inbox.assembly !== undefined) throw new LinkViolation(`Message ${first} came in the middle of message ${inbox.assembly.number}.`);
    const messages = listOf((this.#codec ??= createCodec()).decode(body));
    inbox.admit(messages.length - inbox.repeated(first, messages.length), body.length);
    return { first, messages, bytes: body.length };
  }

  #piece(first: number, body: Uint8Array): ReceivedMessages | undefined {
    const inbox = this.#inbox;
    let { assembly } = inbox;
    let bytes = body;
    if (assembly === undefined) {
      assembly = new Assembly(first, body, this.#maxBytes);
      inbox.admit(1, assembly.total);
      bytes = body.subarray(PREFIX_BYTES);
    }
    if (first !== inbox.last + 1 || assembly.number !== first)
      throw new LinkViolation(`A piece of message ${first} came after message ${inbox.last}.`);
    inbox.assembly = assembly;
    if (!assembly.add(bytes)) return undefined;
    inbox.assembly = undefined;
    return { first, messages: [assembly.message], bytes: assembly.total };
  }
}

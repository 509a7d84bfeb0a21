import { Assembly } from './assembly.ts';
import { type Codec, createCodec } from './codec.ts';
import { KIND, type FrameKind } from './frame.ts';
import type { Inbox } from './inbox.ts';
import { BATCH_SLACK } from './lane-writer.ts';
import { PREFIX_BYTES } from './large-message.ts';
import { MIN_PART_BYTES, type LinkLimits } from './limits.ts';
import { FIRST_VERSION } from './version.ts';
import { LinkViolation } from './violation.ts';

/** Consecutive messages that arrived: the first has the number `first`. */
export interface ReceivedMessages {
  readonly first: number;
  readonly messages: readonly unknown[];
  /** The encoded size of the messages. */
  readonly bytes: number;
}

/** Turns the frames of one connection into messages of one lane. Throws `LinkViolation` for frames that no honest writer sends. */
export interface LaneReader {
  /** What a `data` or `part` frame completes; undefined when more has to follow. */
  read(kind: FrameKind, first: number, body: Uint8Array): ReceivedMessages | undefined;
}

export function createLaneReader(version: number, inbox: Inbox, limits: LinkLimits): LaneReader {
  return version === FIRST_VERSION ? createV1Reader(inbox, limits) : new V2Reader(inbox, limits);
}

function listOf(value: unknown): readonly unknown[] {
  if (!Array.isArray(value) || value.length === 0) throw new LinkViolation('The body of a frame is not a list of messages.');
  return value as unknown[];
}

/** An honest peer of version 1 may exceed its window, because each resume treats delivered messages as consumed. */
const FIRST_VERSION_WINDOWS = 4;

/** For version 1, which cuts a large encoded batch into parts. */
function createV1Reader(inbox: Inbox, { messageBytes }: LinkLimits): LaneReader {
  const codec = createCodec();
  let parts: Uint8Array[] = [];
  let partsBytes = 0;

  function keep(body: Uint8Array): void {
    partsBytes += body.length;
    if (partsBytes > messageBytes + BATCH_SLACK) throw new LinkViolation(`A message has more than ${messageBytes} bytes.`);
    parts.push(body);
  }

  return {
    read(kind, first, body) {
      if (kind === KIND.part) {
        if (body.length < MIN_PART_BYTES) throw new LinkViolation(`A part of ${body.length} bytes is too small.`);
        keep(body);
        return undefined;
      }
      let whole = body;
      if (parts.length > 0) {
        keep(body);
        whole = Buffer.concat(parts);
        parts = [];
        partsBytes = 0;
      }
      const messages = listOf(codec.decode(whole));
      // Only the bytes already held count, less one message of the maximum size, which a sender may add beyond its window.
      inbox.admit(messages.length - inbox.repeated(first, messages.length), -messageBytes, FIRST_VERSION_WINDOWS);
      return { first, messages, bytes: whole.length };
    },
  };
}

/** For version 2, whose large messages can continue on the next connection. */
class V2Reader implements LaneReader {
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

import { createEncoder } from './codec.ts';
import { KIND } from './frame.ts';
import { openLargeMessage, type LargeMessage } from './large-message.ts';
import type { LinkLimits } from './limits.ts';
import type { Outbox } from './outbox.ts';
import { FIRST_VERSION } from './version.ts';

/** The body of one frame, to be copied into it at once. */
export interface Piece {
  readonly kind: typeof KIND.data | typeof KIND.part;
  readonly first: number;
  readonly body: Uint8Array;
}

/** Turns the queued messages of one lane into frames of one connection. */
export interface LaneWriter {
  /**
   * Returns the next frame's body. It is undefined if nothing is queued, or if `onlySmall` is set and the next is a piece of a large
   * message.
   */
  next(onlySmall: boolean): Piece | undefined;
  /** Frees the encoder of an idle link, which takes 2 kB or more. The next encoder sends its record definitions again. */
  rest?(): void;
}

/** The bytes that the enclosing array of a batch may add to the size of its messages. */
export const BATCH_SLACK = 64;

export function createLaneWriter(version: number, outbox: Outbox<unknown>, limits: LinkLimits): LaneWriter {
  return version === FIRST_VERSION ? createV1Writer(outbox, limits) : new V2Writer(outbox, limits);
}

/** Version 1: a batch is encoded as a whole; when it is large, its bytes are cut into parts. */
function createV1Writer(outbox: Outbox<unknown>, { frameBytes, frameMessages }: LinkLimits): LaneWriter {
  const encode = createEncoder();
  let rest: { readonly first: number; readonly body: Uint8Array } | undefined;
  return {
    next() {
      if (rest === undefined) {
        const batch = outbox.take(frameBytes, frameMessages);
        if (batch === undefined) return undefined;
        rest = { first: batch.first, body: encode(batch.messages) };
      }
      const { first, body } = rest;
      rest = body.length > frameBytes ? { first, body: body.subarray(frameBytes) } : undefined;
      return { kind: rest === undefined ? KIND.data : KIND.part, first, body: body.subarray(0, frameBytes) };
    },
  };
}

interface LargeMessageInProgress {
  readonly first: number;
  readonly message: LargeMessage;
}

/** Version 2: messages that fit into a frame are encoded, and larger ones are sent piece by piece. */
class V2Writer implements LaneWriter {
  readonly #outbox: Outbox<unknown>;
  readonly #limits: LinkLimits;
  #encode: ReturnType<typeof createEncoder> | undefined;
  #large: LargeMessageInProgress | undefined;

  constructor(outbox: Outbox<unknown>, limits: LinkLimits) {
    this.#outbox = outbox;
    this.#limits = limits;
  }

  next(onlySmall: boolean): Piece | undefined {
    if (this.#large !== undefined) return onlySmall ? undefined : this.#pieceOf(this.#large);
    if (!this.#outbox.pending) return undefined;
    const batchBytes = this.#limits.frameBytes - BATCH_SLACK;
    if (onlySmall && this.#outbox.nextBytes > batchBytes) return undefined;
    const batch = this.#outbox.take(batchBytes, this.#limits.frameMessages);
    if (batch === undefined) return undefined;
    const { first, messages, bytes, offset } = batch;
    if (bytes > batchBytes || offset > 0) return this.#pieceOf({ first, message: openLargeMessage(messages[0], offset) });
    return { kind: KIND.data, first, body: (this.#encode ??= createEncoder())(messages) };
  }

  rest(): void {
    this.#encode = undefined;
  }

  #pieceOf(large: LargeMessageInProgress): Piece {
    const body = large.message.read(this.#limits.frameBytes);
    this.#large = large.message.done ? undefined : large;
    return { kind: KIND.part, first: large.first, body };
  }
}

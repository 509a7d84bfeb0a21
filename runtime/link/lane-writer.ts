import { createEncoder } from './codec.ts';
import { KIND } from './frame.ts';
import { openLargeMessage, type LargeMessage } from './large-message.ts';
import type { LinkLimits } from './limits.ts';
import type { Outbox } from './outbox.ts';

/** The body of one frame, to be copied into it at once. */
export interface Piece {
  readonly kind: typeof KIND.data | typeof KIND.part;
  readonly first: number;
  readonly body: Uint8Array;
}

/** The bytes that the enclosing array of a batch may add to the size of its messages. */
export const BATCH_SLACK = 64;

interface LargeMessageInProgress {
  readonly first: number;
  readonly message: LargeMessage;
}

/** Turns the queued messages of one lane into frames of one connection. A message that fits into no frame is sent piece by piece. */
export class LaneWriter {
  readonly #outbox: Outbox<unknown>;
  readonly #limits: LinkLimits;
  #encode: ReturnType<typeof createEncoder> | undefined;
  #large: LargeMessageInProgress | undefined;

  constructor(outbox: Outbox<unknown>, limits: LinkLimits) {
    this.#outbox = outbox;
    this.#limits = limits;
  }

  /** The next frame's body. Undefined if nothing is queued, or if `onlySmall` is set and the next is a piece of a large message. */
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

  /** Frees the encoder of an idle link, which takes 2 kB or more. The next encoder sends its record definitions again. */
  rest(): void {
    this.#encode = undefined;
  }

  #pieceOf(large: LargeMessageInProgress): Piece {
    const body = large.message.read(this.#limits.frameBytes);
    this.#large = large.message.done ? undefined : large;
    return { kind: KIND.part, first: large.first, body };
  }
}

import type { Assembly } from './assembly.ts';
import type { LanePosition, LaneWindow } from './lane.ts';
import { LinkViolation } from './violation.ts';

/** The tolerance above the window: the sender only estimates sizes, and leaves out a large message's table of byte arrays. */
const SLACK_BYTES = 64 * 1024;

interface InboxEntry {
  readonly bytes: number;
  consumed: boolean;
}

/**
 * Tracks which of the peer's messages in one lane (message stream, lane.ts) have been delivered to the application, and which it has
 * consumed. The difference is the memory that a slow application costs. A peer that sends beyond the window violates the protocol.
 */
export class Inbox {
  readonly #window: LaneWindow;
  #last = 0;
  #consumed = 0;
  /** Delivered and not consumed, from number `#consumed + 1` on; those before `#head` are done. */
  #unconsumed: InboxEntry[] = [];
  #head = 0;
  #heldBytes = 0;
  /** The large message being received. It survives its connection, and the next one continues it. */
  assembly: Assembly | undefined;

  constructor(window: LaneWindow) {
    this.#window = window;
  }

  /** Number of the last message that was delivered. */
  get last(): number {
    return this.#last;
  }

  /** The number up to which all messages were consumed, which is the value of an acknowledgement. */
  get consumed(): number {
    return this.#consumed;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  get position(): LanePosition {
    return { seen: this.#last, consumed: this.#consumed, partial: this.assembly?.received ?? 0 };
  }

  /**
   * Returns how many of `count` messages, numbered from `first`, were delivered before and must be dropped. Throws `LinkViolation` for a
   * gap: the socket keeps order, so the missing messages were withheld.
   */
  repeated(first: number, count: number): number {
    if (first > this.#last + 1) throw new LinkViolation(`Message ${first} came after message ${this.#last}.`);
    return Math.min(count, this.#last + 1 - first);
  }

  /** Throws `LinkViolation` if these messages would exceed the receive window. An empty window accepts one message of any size. */
  admit(messages: number, bytes: number): void {
    const held = this.#unconsumed.length - this.#head;
    if (held + messages <= 1) return;
    const { messages: maxMessages, bytes: maxBytes } = this.#window;
    if (held + messages > maxMessages) throw new LinkViolation(`More than ${maxMessages} messages are not consumed.`);
    if (this.#heldBytes + bytes > maxBytes + SLACK_BYTES) throw new LinkViolation(`More than ${maxBytes} bytes are not consumed.`);
  }

  /** The next message was delivered and consumed. */
  advance(): void {
    this.#last += 1;
    if (this.#head === this.#unconsumed.length) this.#consumed += 1;
    else this.#unconsumed.push({ bytes: 0, consumed: true });
  }

  /**
   * Records that the next message was delivered. The returned function marks it as consumed, and returns how many messages that frees in
   * order.
   */
  hold(bytes: number): () => number {
    this.#last += 1;
    const held = { bytes, consumed: false };
    this.#unconsumed.push(held);
    this.#heldBytes += bytes;
    return () => {
      held.consumed = true;
      return this.#release();
    };
  }

  #release(): number {
    const before = this.#consumed;
    for (let held = this.#unconsumed[this.#head]; held?.consumed === true; held = this.#unconsumed[this.#head]) {
      this.#heldBytes -= held.bytes;
      this.#head += 1;
      this.#consumed += 1;
    }
    // Compacts the array when half of it is unused.
    if (this.#head === this.#unconsumed.length || (this.#head > 32 && this.#head * 2 > this.#unconsumed.length)) {
      this.#unconsumed = this.#unconsumed.slice(this.#head);
      this.#head = 0;
    }
    return this.#consumed - before;
  }
}

import type { LanePosition, LaneWindow } from './lane.ts';
import { LinkViolation } from './violation.ts';

/** Consecutive messages: the first has the number `first`. */
export interface Batch<T> {
  readonly first: number;
  readonly messages: readonly T[];
  /** The estimated encoded size. */
  readonly bytes: number;
  /** The bytes of the first message that the peer already has. It is not 0 only if the connection broke during that message. */
  readonly offset: number;
}

interface Entry<T> {
  readonly message: T;
  readonly bytes: number;
}

/**
 * The messages of one lane (message stream, lane.ts) that this side has sent and the peer has not consumed yet.
 *
 * They are kept as values and not as bytes, because the codec's state ends with its connection; after a resume they are encoded again
 * (`rewind`, then `take`). Messages are numbered from 1, and these marks only rise: acknowledged (consumed by the peer) <= transmitted <=
 * last. `cursor` is the next number to send on the current connection, and goes back on `rewind`. `seen`, known only from a resume, is the
 * last message that the peer has, consumed or not. Those messages are not sent again, but count against the window until they are consumed.
 */
export class Outbox<T> {
  #windowBytes: number;
  #windowMessages: number;
  /** Entry `i` has the number `#acknowledged + 1 + i - #head`; those before `#head` are acknowledged and emptied. */
  #entries: (Entry<T> | undefined)[] = [];
  #head = 0;
  #acknowledged = 0;
  #seen = 0;
  #transmitted = 0;
  #cursor = 1;
  /** Bytes that the peer has of the message at the cursor. */
  #offset = 0;
  #bytes = 0;

  constructor(window: LaneWindow) {
    this.#windowBytes = window.bytes;
    this.#windowMessages = window.messages;
  }

  /** Sets the peer's window. */
  resize(window: LaneWindow): void {
    this.#windowBytes = window.bytes;
    this.#windowMessages = window.messages;
  }

  /** Messages that are not acknowledged. */
  get size(): number {
    return this.#entries.length - this.#head;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * The estimated encoded size of the message at the cursor; Infinity if it is partly sent and so must continue in pieces, and 0 if nothing
   * is queued.
   */
  get nextBytes(): number {
    if (this.#offset > 0) return Infinity;
    return this.#entries[this.#head + this.#cursor - this.#acknowledged - 1]?.bytes ?? 0;
  }

  get pending(): boolean {
    return this.waiting > 0;
  }

  /** Messages that are still to be put on the current connection. */
  get waiting(): number {
    return this.#acknowledged + this.size + 1 - this.#cursor;
  }

  /** Queues a message of about `bytes` encoded bytes, or returns false if the window is full. An empty window accepts any size. */
  offer(message: T, bytes: number): boolean {
    if (this.size > 0 && (this.size >= this.#windowMessages || this.#bytes + bytes > this.#windowBytes)) return false;
    this.#entries.push({ message, bytes });
    this.#bytes += bytes;
    return true;
  }

  /** The next messages for the current connection: at least one, then as many as fit; undefined when nothing waits. */
  take(maxBytes: number, maxMessages: number): Batch<T> | undefined {
    const first = this.#cursor;
    const offset = this.#offset;
    const limit = offset > 0 ? 1 : maxMessages;
    const messages: T[] = [];
    let bytes = 0;
    for (let i = this.#head + first - this.#acknowledged - 1; i < this.#entries.length && messages.length < limit; i++) {
      const entry = this.#entries[i];
      if (entry === undefined || (messages.length > 0 && bytes + entry.bytes > maxBytes)) break;
      messages.push(entry.message);
      bytes += entry.bytes;
    }
    if (messages.length === 0) return undefined;
    this.#offset = 0;
    this.#cursor += messages.length;
    this.#transmitted = Math.max(this.#transmitted, this.#cursor - 1);
    return { first, messages, bytes, offset };
  }

  /**
   * Records that the peer has consumed everything up to `seq`. An older number is ignored. Throws `LinkViolation` for one that was never
   * sent.
   */
  acknowledge(seq: number): void {
    if (seq > this.#transmitted) throw new LinkViolation(`The peer acknowledged message ${seq}, but only ${this.#transmitted} were sent.`);
    while (this.#acknowledged < seq) {
      this.#bytes -= this.#entries[this.#head]?.bytes ?? 0;
      this.#entries[this.#head] = undefined;
      this.#head += 1;
      this.#acknowledged += 1;
    }
    if (this.#cursor <= this.#acknowledged) {
      this.#cursor = this.#acknowledged + 1;
      this.#offset = 0;
    }
    // Compacts the array when half of it is unused, so that each entry is moved at most once on average.
    if (this.#head === this.#entries.length || (this.#head > 32 && this.#head * 2 > this.#entries.length)) {
      this.#entries = this.#entries.slice(this.#head);
      this.#head = 0;
    }
  }

  /** Whether a peer at this position can resume. */
  canResume({ seen, partial }: LanePosition): boolean {
    return seen >= Math.max(this.#acknowledged, this.#seen) && (partial > 0 ? seen + 1 : seen) <= this.#transmitted;
  }

  /** Prepares for a new connection to a peer at this position: everything after it is sent again, in order. */
  rewind({ seen, consumed, partial }: LanePosition): void {
    this.acknowledge(consumed);
    this.#seen = seen;
    this.#cursor = seen + 1;
    this.#offset = partial;
  }

  /** Removes and returns all messages that the peer is not known to have, and restarts the numbering at 1. */
  drain(): readonly T[] {
    const first = this.#acknowledged + 1 - this.#head;
    const messages = this.#entries.flatMap((entry, i) => (entry === undefined || first + i <= this.#seen ? [] : [entry.message]));
    this.#entries = [];
    this.#head = 0;
    this.#acknowledged = 0;
    this.#seen = 0;
    this.#transmitted = 0;
    this.#cursor = 1;
    this.#offset = 0;
    this.#bytes = 0;
    return messages;
  }
}

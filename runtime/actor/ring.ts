import { HotState } from './hot-state.ts';

/** The number of words of a message: its code and its body. */
const WORDS = 2;
const SMALLEST = 8 * WORDS;
const LARGEST = 32 * WORDS;
/** Makes a ring appear full until it is allocated. */
const NO_PLACES = 1;

/**
 * A ring buffer for the first queued messages of a mailbox. Each has a code and a body; see `Mailbox`. It grows to 31 messages.
 *
 * Its elements are the indexed properties of the actor itself, because an array would add two pointer hops to each message.
 */
export abstract class Ring extends HotState {
  [place: number]: unknown;

  /** The number of messages in the ring. */
  protected get ringLength(): number {
    return ((this.tail - this.head) & this.mask) / WORDS;
  }

  protected get hasPlaces(): boolean {
    return this.mask !== NO_PLACES;
  }

  protected get isRingFull(): boolean {
    return ((this.tail + WORDS) & this.mask) === this.head;
  }

  /** Grows the ring, keeping it smaller than `capacity`. Returns `false` if it cannot grow. */
  protected growRing(capacity: number): boolean {
    const before = this.hasPlaces ? this.mask + 1 : 0;
    const words = Math.max(before * 2, SMALLEST);
    if (words > LARGEST || words / WORDS > capacity) return false;
    for (let place = before; place < words; place++) this[place] = undefined;
    if (this.tail < this.head) {
      // Moves the part that had wrapped around to after the older messages.
      for (let place = 0; place < this.tail; place++) {
        this[before + place] = this[place];
        this[place] = undefined;
      }
      this.tail += before;
    }
    this.mask = words - 1;
    return true;
  }

  /** Appends a message, or returns `false` if the ring is full. */
  protected pushToRing(code: number, body: unknown): boolean {
    const { tail } = this;
    const next = (tail + WORDS) & this.mask;
    if (next === this.head) return false;
    this[tail] = code;
    this[tail + 1] = body;
    this.tail = next;
    return true;
  }

  /** Puts a message at the front. The ring must not be full. */
  protected pushFirstToRing(code: number, body: unknown): void {
    this.head = (this.head - WORDS) & this.mask;
    this[this.head] = code;
    this[this.head + 1] = body;
  }

  /** Moves the oldest message, which must exist, into the slot. Returns whether it was the last one. */
  protected shiftRing(): boolean {
    const { head } = this;
    // Every second element is a code.
    this.slotCode = this[head] as number;
    this.slotBody = this[head + 1];
    this[head + 1] = undefined;
    this.head = (head + WORDS) & this.mask;
    if (this.head !== this.tail) return false;
    // Restart at the front, which is still in the CPU cache.
    this.head = 0;
    this.tail = 0;
    return true;
  }

  /** Removes the newest message, and returns its code and body. */
  protected popRing(): [code: number, body: unknown] {
    this.tail = (this.tail - WORDS) & this.mask;
    const body = this[this.tail + 1];
    this[this.tail + 1] = undefined;
    return [this[this.tail] as number, body];
  }
}

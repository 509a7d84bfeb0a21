import { HotState } from './hot-state.ts';

/** Words that a message takes: its code and its body. */
const WORDS = 2;
const SMALLEST = 8 * WORDS;
const LARGEST = 32 * WORDS;
/** As long as there are no places: then a ring looks full. */
const NO_PLACES = 1;

/**
 * The few messages that wait in most mailboxes that have any: for each a code and a body, see `Mailbox`. It grows to 31 messages.
 *
 * Its places are the numbered properties of the actor itself. An array would be two objects more, one behind the other, on the way of each
 * message (docs/actor-runtime.md).
 */
export abstract class Ring extends HotState {
  [place: number]: unknown;

  /** How many messages wait in it. */
  protected get ringLength(): number {
    return ((this.tail - this.head) & this.mask) / WORDS;
  }

  protected get hasPlaces(): boolean {
    return this.mask !== NO_PLACES;
  }

  protected get isRingFull(): boolean {
    return ((this.tail + WORDS) & this.mask) === this.head;
  }

  /** Makes room for more messages, but for fewer than `capacity`; answers `false` when it does not. */
  protected growRing(capacity: number): boolean {
    const before = this.hasPlaces ? this.mask + 1 : 0;
    const words = Math.max(before * 2, SMALLEST);
    if (words > LARGEST || words / WORDS > capacity) return false;
    for (let place = before; place < words; place++) this[place] = undefined;
    if (this.tail < this.head) {
      // What had begun again at the front goes behind what was before it.
      for (let place = 0; place < this.tail; place++) {
        this[before + place] = this[place];
        this[place] = undefined;
      }
      this.tail += before;
    }
    this.mask = words - 1;
    return true;
  }

  /** Appends a message; answers `false` when there is no room. */
  protected pushToRing(code: number, body: unknown): boolean {
    const { tail } = this;
    const next = (tail + WORDS) & this.mask;
    if (next === this.head) return false;
    this[tail] = code;
    this[tail + 1] = body;
    this.tail = next;
    return true;
  }

  /** Puts a message in front of all others. There must be room. */
  protected pushFirstToRing(code: number, body: unknown): void {
    this.head = (this.head - WORDS) & this.mask;
    this[this.head] = code;
    this[this.head + 1] = body;
  }

  /** Puts the oldest message, which must be there, into the slot. Answers whether it was the last one. */
  protected shiftRing(): boolean {
    const { head } = this;
    // A code stands at every other place.
    this.slotCode = this[head] as number;
    this.slotBody = this[head + 1];
    this[head + 1] = undefined;
    this.head = (head + WORDS) & this.mask;
    if (this.head !== this.tail) return false;
    // The next message goes where the first one went, which the processor's cache has.
    this.head = 0;
    this.tail = 0;
    return true;
  }

  /** Takes the youngest message out: its code and its body. */
  protected popRing(): [code: number, body: unknown] {
    this.tail = (this.tail - WORDS) & this.mask;
    const body = this[this.tail + 1];
    this[this.tail + 1] = undefined;
    return [this[this.tail] as number, body];
  }
}

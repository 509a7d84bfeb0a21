import { Flood } from './flood.ts';
import { FLOODED, NONE, QUEUED } from './hot-state.ts';
import { Ring } from './ring.ts';

/**
 * A bounded first-in-first-out queue of messages.
 *
 * A message is two words, not an object. Its code is the index of its kind in the protocol, or for an ask the complement (`~index`), which
 * is negative. Its body is the payload of a tell, or the `PendingAsk`.
 *
 * A dequeued message goes into the slot, a field of this object (actors extend it), which saves two indirections. Further messages wait in
 * a small ring that is allocated on first use, and beyond that in the overflow queue (`Flood`). Two flags record which of these have
 * messages.
 */
export abstract class Mailbox extends Ring {
  /** The maximum number of queued messages. */
  abstract get capacity(): number;
  /** The overflow queue. Few actors have one, but each of its messages reads this field three times. */
  protected flood: Flood | null = null;

  /** The number of queued messages. */
  get depth(): number {
    return this.ringLength + ((this.flags & FLOODED) === 0 ? 0 : (this.flood?.length ?? 0));
  }

  /** Appends a message, or returns `false` if the mailbox is full. */
  protected push(code: number, body: unknown): boolean {
    if ((this.flags & FLOODED) === 0) {
      if (this.isRingFull) this.growRing(this.capacity);
      if (this.pushToRing(code, body)) {
        this.flags |= QUEUED;
        return true;
      }
    } else if (this.flood?.push(code, body) === true) return true;
    const room = this.capacity - this.depth;
    if (room <= 0) return false;
    this.floodOf(code).append(code, body, room);
    return true;
  }

  /** Moves the oldest message into the slot, or returns `false` if there is none. */
  protected take(): boolean {
    return (this.flags & QUEUED) === 0 ? this.takeFromFlood() : this.takeFromRing();
  }

  /** Like `take`, when the ring is known to have a message. */
  protected takeFromRing(): true {
    if (this.shiftRing()) this.flags &= ~QUEUED;
    return true;
  }

  /** Empties the slot. */
  protected letGo(): void {
    this.slotCode = NONE;
    this.slotBody = undefined;
  }

  /** Puts a message at the front, regardless of the capacity, because it was admitted before. */
  protected pushFirst(code: number, body: unknown): void {
    if (!this.hasPlaces) return this.floodOf(code).pushFirst(code, body);
    this.flood?.recount();
    if (this.isRingFull) {
      const [lastCode, lastBody] = this.popRing();
      this.floodOf(lastCode).pushFirst(lastCode, lastBody);
    }
    this.pushFirstToRing(code, body);
    this.flags |= QUEUED;
  }

  protected takeFromFlood(): boolean {
    if ((this.flags & FLOODED) === 0) return false;
    const flood = this.flood as Flood;
    this.slotCode = flood.nextCode;
    this.slotBody = flood.shift();
    if (flood.isEmpty) {
      flood.subside();
      this.flags &= ~FLOODED;
    }
    return true;
  }

  /** Returns the overflow queue, and creates it if necessary. */
  private floodOf(code: number): Flood {
    const flood = (this.flood ??= new Flood());
    if ((this.flags & FLOODED) === 0) flood.begin(code);
    this.flags |= FLOODED;
    return flood;
  }
}

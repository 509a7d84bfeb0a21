import { Flood } from './flood.ts';
import { FLOODED, NONE, QUEUED } from './hot-state.ts';
import { Ring } from './ring.ts';

/**
 * A bounded first-in-first-out queue of messages.
 *
 * A message is two words and no object. Its code is the index of its kind in the protocol; for an ask the complement (`~index`), so that
 * a negative code tells them apart. Its body is the payload of a tell, or the `PendingAsk`.
 *
 * What is taken goes into the slot, which stands in the object itself (actors extend it): that spares a message two indirections. Messages
 * behind it wait in a small ring, which an actor gets with the first one, and those that it has no room for behind it, as a flood. Two flags
 * say where any wait.
 */
export abstract class Mailbox extends Ring {
  /** So many messages may wait. */
  abstract get capacity(): number;
  /** What waits behind the ring. Few actors ever have one, but each of its messages comes here three times. */
  protected flood: Flood | null = null;

  /** How many messages wait. */
  get depth(): number {
    return this.ringLength + ((this.flags & FLOODED) === 0 ? 0 : (this.flood?.length ?? 0));
  }

  /** Appends it, or answers `false` when the mailbox is full. */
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

  /** Puts the oldest message into the slot; answers `false` when there is none. */
  protected take(): boolean {
    return (this.flags & QUEUED) === 0 ? this.takeFromFlood() : this.takeFromRing();
  }

  /** The same where the ring is known to have one. */
  protected takeFromRing(): true {
    if (this.shiftRing()) this.flags &= ~QUEUED;
    return true;
  }

  /** Empties the slot. */
  protected letGo(): void {
    this.slotCode = NONE;
    this.slotBody = undefined;
  }

  /** Puts a message in front of all that wait, whatever the capacity: it was admitted before. */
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

  /** The flood that there is, or a new one. */
  private floodOf(code: number): Flood {
    const flood = (this.flood ??= new Flood());
    if ((this.flags & FLOODED) === 0) flood.begin(code);
    this.flags |= FLOODED;
    return flood;
  }
}

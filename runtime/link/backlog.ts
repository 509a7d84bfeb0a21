import type { Admission } from '#runtime/actor/ref.ts';

import type { Lane } from './lane.ts';

interface Waiting<Out> {
  readonly message: Out;
  readonly taken: (() => void) | undefined;
}

export interface BacklogOptions<Out> {
  /** The link's `send`. */
  readonly send: (message: Out) => Admission;
  readonly lane: (message: Out) => Lane;
  /** The maximum number of queued messages, over both lanes. */
  readonly maxMessages: number;
}

/**
 * Queues messages that found the link's window full, in the order of their lane, so that a burst larger than the window need not end a
 * session. The application uses `moved` to distinguish such a burst from a peer that has stopped reading.
 */
export class Backlog<Out> {
  readonly #options: BacklogOptions<Out>;
  readonly #lanes = { control: [] as Waiting<Out>[], data: [] as Waiting<Out>[] };
  #size = 0;
  #moved = 0;

  constructor(options: BacklogOptions<Out>) {
    this.#options = options;
  }

  /** The number of queued messages. */
  get size(): number {
    return this.#size;
  }

  /** The number of messages that were queued and have been sent. */
  get moved(): number {
    return this.#moved;
  }

  /**
   * Returns 'accepted' if the message was sent or queued, 'full' if the backlog is full, and 'closed' if the link is closed.
   *
   * @param taken called once when the message has left the backlog, so that the sender can produce more
   */
  send(message: Out, taken?: () => void): Admission {
    return this.#admit(message, taken, this.#options.maxMessages);
  }

  /** Like `send`, but never 'full'. For a sender that must not lose a message and that bounds its own memory. */
  sendUnbounded(message: Out, taken?: () => void): void {
    this.#admit(message, taken, Number.POSITIVE_INFINITY);
  }

  #admit(message: Out, taken: (() => void) | undefined, maxMessages: number): Admission {
    const queue = this.#lanes[this.#options.lane(message)];
    if (queue.length === 0) {
      const admission = this.#options.send(message);
      if (admission === 'accepted') taken?.();
      if (admission !== 'full') return admission;
    }
    if (this.#size >= maxMessages) return 'full';
    queue.push({ message, taken });
    this.#size += 1;
    return 'accepted';
  }

  /**
   * Sends queued messages after the link's window has opened. If the link rejects one, that message is dropped and the error is thrown
   * after the others were sent.
   */
  flush(): void {
    const errors: unknown[] = [];
    for (const queue of [this.#lanes.control, this.#lanes.data]) {
      let dequeued = 0;
      for (const { message } of queue) {
        try {
          if (this.#options.send(message) !== 'accepted') break;
        } catch (error) {
          errors.push(error);
        }
        dequeued += 1;
      }
      this.#size -= dequeued;
      this.#moved += dequeued;
      for (const { taken } of queue.splice(0, dequeued)) taken?.();
    }
    if (errors.length > 0) throw errors[0];
  }

  /** Removes queued messages that match, and returns whether there was one. */
  remove(wanted: (message: Out) => boolean): boolean {
    for (const queue of [this.#lanes.control, this.#lanes.data]) {
      const at = queue.findIndex(({ message }) => wanted(message));
      if (at < 0) continue;
      queue.splice(at, 1);
      this.#size -= 1;
      return true;
    }
    return false;
  }

  /** Drops all queued messages. */
  clear(): void {
    this.#lanes.control = [];
    this.#lanes.data = [];
    this.#size = 0;
  }
}

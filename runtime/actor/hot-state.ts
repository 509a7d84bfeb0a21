import type { Deliver } from './delivery.ts';
import type { Dispatcher, Runnable } from './dispatcher.ts';
import type { Kernel } from './kernel.ts';

/** No message. */
export const NONE = 0x3fff_ffff;

/** Flags of the mailbox: messages are queued in the ring, and in the overflow queue. */
export const QUEUED = 512;
export const FLOODED = 1024;

export const NO_HANDLERS: object = {};
const NOWHERE: Deliver = () => undefined;
export const NOBODY: (payload: unknown) => unknown = () => undefined;

/**
 * The fields of an actor that every message touches. They come first in the object, so that they share two or three cache lines. With a
 * hundred actors alternating, that saves a seventh of a message's cost. Rarely used fields follow them.
 */
export abstract class HotState {
  protected flags = 0;
  /** The slot: the current message, or the oldest queued one. See `Mailbox` for its representation. */
  protected slotCode = NONE;
  protected slotBody: unknown = undefined;
  /** The most frequent kind of message and its handler. This saves two cache lines compared with a lookup in `handlers`. */
  protected usualKind = NONE;
  protected usualHandler = NOBODY;
  nextReady: Runnable | null = null;
  handled = 0;
  protected readonly dispatcher: Dispatcher<Kernel>;
  /**
   * The ring's oldest message is at `head`, and the next goes to `tail`. One position stays empty, to distinguish a full ring from an empty
   * one.
   */
  protected head = 0;
  protected tail = 0;
  protected mask = 1;
  protected deliver = NOWHERE;
  protected handlers = NO_HANDLERS;

  constructor(kernel: Kernel) {
    this.dispatcher = kernel.dispatcher;
  }

  get kernel(): Kernel {
    return this.dispatcher.kernel;
  }
}

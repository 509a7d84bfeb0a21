import type { Deliver } from './delivery.ts';
import type { Dispatcher, Runnable } from './dispatcher.ts';
import type { Kernel } from './kernel.ts';

/** No message. */
export const NONE = 0x3fff_ffff;

/** Flags that the mailbox keeps: messages wait in the ring, and behind it. */
export const QUEUED = 512;
export const FLOODED = 1024;

export const NO_HANDLERS: object = {};
const NOWHERE: Deliver = () => undefined;
export const NOBODY: (payload: unknown) => unknown = () => undefined;

/**
 * What a message touches of an actor. These fields come first in the object, so they share two or three lines of the processor's cache. With
 * a hundred actors that take turns that is a seventh of what a message costs (docs/actor-runtime.md). What is rarely needed stands behind them.
 */
export abstract class HotState {
  protected flags = 0;
  /** The message in hand, or the one that waits as the oldest of all; see `Mailbox` for what it is made of. */
  protected slotCode = NONE;
  protected slotBody: unknown = undefined;
  /** The kind of message that comes most, and its handler: two lines less for such a message than by way of `handlers`. */
  protected usualKind = NONE;
  protected usualHandler = NOBODY;
  nextReady: Runnable | null = null;
  handled = 0;
  protected readonly dispatcher: Dispatcher<Kernel>;
  /** Of the ring: the oldest message is at `head`, the next one comes to `tail`. One place stays vacant, to tell a full ring from an empty one. */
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

import type { Deliver } from './delivery.ts';
import { NO_HANDLERS, NOBODY, NONE } from './hot-state.ts';
import { Mailbox } from './mailbox.ts';
import type { Protocol } from './protocol.ts';

/**
 * Brings the messages of an actor to its handlers.
 *
 * Most actors get one kind of message more than all others. Its handler stands in the actor itself: on the way by `handlers` and `deliver`
 * such a message would touch two more lines of the processor's cache, and wait for them one after the other.
 */
export abstract class Receiver extends Mailbox {
  protected abstract get protocol(): Protocol;

  /** Calls the handler of a message of the usual kind; answers what it answers. */
  protected handleUsual(kind: number, payload: unknown): unknown {
    const { usualHandler } = this;
    // Two places that do the same: V8 inlines a call as long as its place has seen but one function.
    return (kind & 1) === 0 ? usualHandler(payload) : usualHandler(payload);
  }

  /** The same for any kind. */
  protected handle(kind: number, payload: unknown): unknown {
    return this.deliver(this.handlers, kind, payload);
  }

  /** @throws {TypeError} when that is no object with a function for each message */
  protected install(handlers: unknown): void {
    if (typeof handlers !== 'object' || handlers === null) throw new TypeError('its start answered no handlers');
    const missing = this.protocol.delivery.missingIn(handlers);
    if (missing !== undefined) throw new TypeError(`no handler for '${missing}'`);
    this.handlers = handlers;
    this.deliver = this.plainDelivery;
  }

  /** Nothing is left of them. */
  protected uninstall(): void {
    this.usualKind = NONE;
    this.usualHandler = NOBODY;
    this.handlers = NO_HANDLERS;
  }

  /** From now on each message goes this way; `null` takes it back. */
  protected divert(way: ((deliver: Deliver) => Deliver) | null): void {
    this.usualKind = NONE;
    this.deliver = way === null ? this.plainDelivery : way(this.plainDelivery);
  }

  private get plainDelivery(): Deliver {
    const { delivery } = this.protocol;
    return Object.getPrototypeOf(this.handlers) === Object.prototype ? delivery.functions : delivery.methods;
  }

  /** The kind of the last message is the usual one from now on. Told after one message of many, that is mostly right. */
  protected sample(): void {
    const kind = this.slotCode;
    if (kind === this.usualKind || kind < 0) return;
    const { kinds, delivery } = this.protocol;
    // Methods need their object, and who diverts messages wants all of them.
    if (this.deliver !== delivery.functions) return;
    const handler = (this.handlers as Record<string, typeof this.usualHandler>)[kinds[kind] ?? ''];
    if (handler === undefined) return;
    this.usualHandler = handler;
    this.usualKind = kind;
  }
}

import type { Deliver } from './delivery.ts';
import { NO_HANDLERS, NOBODY, NONE } from './hot-state.ts';
import { Mailbox } from './mailbox.ts';
import type { Protocol } from './protocol.ts';

/**
 * Delivers an actor's messages to its handlers.
 *
 * Most actors receive one kind of message more often than all others, the usual kind. Its handler is stored on the actor itself, because
 * going through `handlers` and `deliver` would load two more cache lines in sequence.
 */
export abstract class Receiver extends Mailbox {
  protected abstract get protocol(): Protocol;

  /** Calls the handler for the usual kind of message, and returns its result. */
  protected handleUsual(kind: number, payload: unknown): unknown {
    const { usualHandler } = this;
    // Two identical call sites, because V8 inlines a call only while its site has seen one function.
    return (kind & 1) === 0 ? usualHandler(payload) : usualHandler(payload);
  }

  /** Calls the handler for any kind of message. */
  protected handle(kind: number, payload: unknown): unknown {
    return this.deliver(this.handlers, kind, payload);
  }

  /** @throws {TypeError} if `handlers` is not an object with a function for each message */
  protected install(handlers: unknown): void {
    if (typeof handlers !== 'object' || handlers === null) throw new TypeError('its start function returned no handlers');
    const missing = this.protocol.delivery.missingIn(handlers);
    if (missing !== undefined) throw new TypeError(`no handler for '${missing}'`);
    this.handlers = handlers;
    this.deliver = this.plainDelivery;
  }

  /** Drops all references to the handlers. */
  protected uninstall(): void {
    this.usualKind = NONE;
    this.usualHandler = NOBODY;
    this.handlers = NO_HANDLERS;
  }

  /** Routes all further messages through this wrapper; `null` removes it. */
  protected divert(wrap: ((deliver: Deliver) => Deliver) | null): void {
    this.usualKind = NONE;
    this.deliver = wrap === null ? this.plainDelivery : wrap(this.plainDelivery);
  }

  private get plainDelivery(): Deliver {
    const { delivery } = this.protocol;
    return Object.getPrototypeOf(this.handlers) === Object.prototype ? delivery.functions : delivery.methods;
  }

  /** Makes the last message's kind the usual one. It is called for a sample of the messages, which is usually representative. */
  protected sample(): void {
    const kind = this.slotCode;
    if (kind === this.usualKind || kind < 0) return;
    const { kinds, delivery } = this.protocol;
    // Methods need their object, and a wrapper must see every message.
    if (this.deliver !== delivery.functions) return;
    const handler = (this.handlers as Record<string, typeof this.usualHandler>)[kinds[kind] ?? ''];
    if (handler === undefined) return;
    this.usualHandler = handler;
    this.usualKind = kind;
  }
}

import type { Message } from './mailbox.ts';
import type { Protocol } from './protocol.ts';

/** The handlers that an actor's `start` returned, by the name of their message. */
export class HandlerTable {
  readonly #handlers: Readonly<Record<string, (payload: unknown) => unknown>>;
  /** The `this` of a handler: the instance for the methods of a class, and nothing for the functions of a plain object. */
  readonly #receiver: object | undefined;

  /** @throws {TypeError} if `handlers` is not an object with a function for each message */
  constructor(protocol: Protocol, handlers: unknown) {
    if (typeof handlers !== 'object' || handlers === null) throw new TypeError('its start function returned no handlers');
    this.#handlers = handlers as Record<string, (payload: unknown) => unknown>;
    this.#receiver = Object.getPrototypeOf(handlers) === Object.prototype ? undefined : handlers;
    for (const name in protocol.messages) {
      if (typeof this.#handlers[name] !== 'function') throw new TypeError(`no handler for '${name}'`);
    }
  }

  /** Calls the message's handler, and returns its result. */
  call({ name, payload }: Message): unknown {
    return this.#handlers[name]?.call(this.#receiver, payload);
  }
}

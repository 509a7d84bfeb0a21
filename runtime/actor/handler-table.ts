import { Refusal } from './errors.ts';
import type { Message } from './mailbox.ts';
import { firstIssue, type Validation } from './payload-schema.ts';
import type { Protocol } from './protocol.ts';

/** The handlers that an actor's `start` returned, by the name of their message. */
export class HandlerTable {
  readonly #handlers: Readonly<Record<string, (payload: unknown) => unknown>>;
  /** The `this` of a handler: the instance for the methods of a class, and nothing for the functions of a plain object. */
  readonly #receiver: object | undefined;
  /** Only if a message has a schema. */
  readonly #checked: Protocol['messages'] | undefined;

  /** @throws {TypeError} if `handlers` is not an object with a function for each message */
  constructor(protocol: Protocol, handlers: unknown) {
    if (typeof handlers !== 'object' || handlers === null) throw new TypeError('its start function returned no handlers');
    this.#handlers = handlers as Record<string, (payload: unknown) => unknown>;
    this.#receiver = Object.getPrototypeOf(handlers) === Object.prototype ? undefined : handlers;
    for (const name in protocol.messages) {
      if (typeof this.#handlers[name] !== 'function') throw new TypeError(`no handler for '${name}'`);
      if (protocol.messages[name]?.schema !== undefined) this.#checked = protocol.messages;
    }
  }

  /** Calls the message's handler, and returns its result. */
  call({ name, payload }: Message): unknown {
    const schema = this.#checked?.[name]?.schema;
    if (schema === undefined) return this.#handlers[name]?.call(this.#receiver, payload);
    const result = schema['~standard'].validate(payload);
    return result instanceof Promise ? result.then((checked) => this.#callChecked(name, checked)) : this.#callChecked(name, result);
  }

  #callChecked(name: string, checked: Validation): unknown {
    if (checked.issues === undefined) return this.#handlers[name]?.call(this.#receiver, checked.value);
    const { message, path } = firstIssue(checked.issues);
    throw new Refusal('BAD_REQUEST', message, { path });
  }
}

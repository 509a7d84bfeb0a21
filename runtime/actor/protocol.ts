import type { Ask, Declarations, Stream, Tell } from './declarations.ts';
import { refClass, type RefClass } from './ref.ts';

/** All messages that an actor understands. Refs, handlers and the inspector are derived from it. */
export interface Protocol<D extends Declarations = Declarations> {
  readonly name: string;
  readonly messages: D;
  /** The messages' names. */
  readonly kinds: readonly string[];
  /** Makes the refs of this protocol. */
  readonly Ref: RefClass;
}

export type MessagesOf<Pr extends Protocol> = Pr['messages'];

const TELL: Tell<never> = Object.freeze({ kind: 'tell' });
const ASK: Ask<never, unknown> = Object.freeze({ kind: 'ask' });

export function tell<P = void>(): Tell<P> {
  return TELL as Tell<P>;
}

export function ask<P = void, R = void>(): Ask<P, R> {
  return ASK as Ask<P, unknown> as Ask<P, R>;
}

/** For entities. The reply is what the generator returns, or else the list of its parts. */
export function stream<P = void, Part = string, R = Part[]>(): Stream<P, Part, R> {
  return ASK as Stream<P, Part, R>;
}

/** Names that a ref has anyway, or that would make it look like a promise. */
const RESERVED = new Set(['path', 'then', 'toJSON', ...Object.getOwnPropertyNames(Object.prototype)]);

/**
 * Declares a protocol, once, at module level.
 *
 * @example
 * export const ShardProtocol = protocol('shard', { lease: tell<Lease>(), status: ask<void, Status>() });
 * export type ShardRef = Ref<typeof ShardProtocol>;
 * @throws {TypeError} if a message has a name that every ref already has (`path`, `then`, `toString` …)
 */
export function protocol<const D extends Declarations>(name: string, messages: D): Protocol<D> {
  const kinds = Object.keys(messages);
  for (const kind of kinds) {
    if (RESERVED.has(kind)) throw new TypeError(`protocol '${name}': a message cannot be named '${kind}'`);
  }
  return Object.freeze({
    name,
    messages,
    kinds: Object.freeze(kinds),
    Ref: refClass(name, messages),
  });
}

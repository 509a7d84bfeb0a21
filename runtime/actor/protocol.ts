import type { Ask, Declarations, Stream, Tell } from './declarations.ts';
import type { PayloadSchema } from './payload-schema.ts';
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

function declared(kind: 'ask' | 'tell', schema: PayloadSchema | undefined): unknown {
  if (schema === undefined) return Object.freeze({ kind });
  if (typeof schema?.['~standard']?.validate === 'function') return Object.freeze({ kind, schema });
  throw new TypeError(`${kind}() takes a Standard Schema, such as one of Zod, Valibot or ArkType`);
}

/** @param schema as for `ask`. A deployment sets a tell with a bad payload aside. */
export function tell<P = void>(schema?: PayloadSchema<P>): Tell<P> {
  return declared('tell', schema) as Tell<P>;
}

export function ask<P = void, R = void>(): Ask<P, R>;
/** @param schema a Standard Schema. The handler gets its output, and a bad payload is refused with `BAD_REQUEST`. */
export function ask<P, R = unknown>(schema: PayloadSchema<P>): Ask<P, R>;
export function ask(schema?: PayloadSchema): unknown {
  return declared('ask', schema);
}

/** For entities. The reply is what the generator returns, or else the list of its parts. @param schema as for `ask` */
export function stream<P = void, Part = string, R = Part[]>(schema?: PayloadSchema<P>): Stream<P, Part, R> {
  return declared('ask', schema) as Stream<P, Part, R>;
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

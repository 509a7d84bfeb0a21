import { z } from 'zod';

import { type BatchReply, decode } from './values.ts';

/** Checks what a worker has sent. Its machine is not trusted, so nothing in it chooses code to run. */

const Reply = z.object({
  outcomes: z.array(z.tuple([z.boolean(), z.instanceof(Uint8Array), z.number().nonnegative()])),
  hasPrinted: z.boolean(),
});

/** A clone may have a sparse array of any length, which a schema would visit element by element. */
const shortList = (max: number) => z.custom<unknown[]>((value) => Array.isArray(value) && value.length <= max);

const ThrownError = z.object({
  name: z.string(),
  message: z.string(),
  stack: z.string(),
  properties: shortList(10_000).pipe(z.array(shortList(2).pipe(z.tuple([z.string(), z.unknown()])))),
  cause: z.unknown().optional(),
});

const BUILT_IN = new Map([Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError].map((type) => [type.name, type]));

/** Null unless the bytes are a reply to this number of calls. */
export function readReply(bytes: Uint8Array, calls: number): BatchReply | null {
  try {
    const reply = decode(bytes);
    z.object({ outcomes: shortList(calls).pipe(z.array(shortList(3)).length(calls)) }).parse(reply);
    return Reply.parse(reply);
  } catch {
    return null;
  }
}

/** Removes the control characters with which a machine could operate the user's terminal. Colours stay. */
export function printable(text: string): string {
  // oxlint-disable-next-line no-control-regex -- the escape sequences of colours
  return text.replaceAll(/(\u001B\[[\d;]*m|[\t\n\r])|\p{Cc}/gu, '$1');
}

/** What a call threw, from a `Thrown`. @throws if it is malformed */
export function rebuildThrown(thrown: unknown): unknown {
  if (typeof thrown === 'object' && thrown !== null && 'value' in thrown) return thrown.value;
  const { name, message, stack, properties, cause } = ThrownError.parse(thrown);
  const error = new (BUILT_IN.get(name) ?? Error)(printable(message), cause === undefined ? {} : { cause: rebuildThrown(cause) });
  const plain = { writable: true, configurable: true };
  // Defined, not assigned, so that a key such as `__proto__` stays data. The error keeps its own methods and texts.
  for (const [key, value] of properties) if (!(key in error)) Object.defineProperty(error, key, { ...plain, value, enumerable: true });
  return Object.defineProperties(error, { name: { ...plain, value: printable(name) }, stack: { ...plain, value: printable(stack) } });
}

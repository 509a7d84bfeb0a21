import { GridError } from '#runtime/errors.ts';

/** Deepest nesting of a message, on both ends. Also ends the walk through a message that contains itself. */
export const MAX_DEPTH = 32;
/** The limit of MessagePack's map 16. Larger tables belong in the object store. */
const MAX_KEYS = 0xffff;

/**
 * An upper bound for a message's encoded size. Computing it costs less than encoding, and saves the outbox from encoding at `send` what a
 * resume would have to encode again.
 *
 * Throws `GridError`: `TOO_LARGE` above `limit` bytes, and `INTERNAL` for values that the link does not carry. It carries plain objects,
 * arrays, strings, numbers, booleans, null, undefined and Uint8Array, nested at most 32 deep. -0 arrives as 0, and a lone surrogate as
 * one or three U+FFFD.
 */
export function messageSize(message: unknown, limit: number): number {
  const size = sizeOf(message, limit, 0, '');
  if (size <= limit) return size;
  throw new GridError('TOO_LARGE', `A message for the link has more than ${limit} bytes.`, {
    fix: 'Send large bodies through the object store.',
  });
}

/** Stops counting beyond `budget`, because a small message can refer to the same part so often that the walk would never end. */
function sizeOf(value: unknown, budget: number, depth: number, key: string): number {
  if (typeof value === 'string') return textSize(value);
  return typeof value === 'number' ? 9 : sizeOfOther(value, budget, depth, key);
}

/** Separate from `sizeOf`, so that V8 inlines that function and strings and numbers need no call. */
function sizeOfOther(value: unknown, budget: number, depth: number, key: string): number {
  if (value === undefined) return 3;
  if (value === null || typeof value === 'boolean') return 1;
  if (depth >= MAX_DEPTH) throw unsupported(`nesting deeper than ${MAX_DEPTH}`, key);
  if (Array.isArray(value)) {
    let size = 5;
    for (let i = 0; i < value.length && size <= budget; i++) size += sizeOf(value[i], budget - size, depth + 1, key);
    return size;
  }
  if (value instanceof Uint8Array) return 5 + value.byteLength;
  if (!isPlain(value)) throw unsupported(nameOf(value), key);
  // A record's definition and its reference, or a map's header: 8 bytes cover either.
  let size = 8;
  let keys = 0;
  // With `for...in` V8 knows each value's offset; with `Object.keys` it would look each one up.
  for (const name in value) {
    if (++keys > MAX_KEYS) throw unsupported(`an object of ${Object.keys(value).length} keys`, key);
    // The codec's record tables cannot hold these keys.
    if (name === '__proto__' || name === '__keys__') throw unsupported(`the reserved key ${name}`, key);
    size += textSize(name) + sizeOf(value[name], budget - size, depth + 1, name);
    if (size > budget) break;
  }
  return size;
}

/**
 * The size of the header and the UTF-8 bytes. For a short string, three times its length is a sufficient bound, and cheaper than measuring
 * it.
 */
function textSize(text: string): number {
  return text.length < 24 ? 3 + text.length * 3 : 5 + Buffer.byteLength(text);
}

function isPlain(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null;
}

function nameOf(value: unknown): string {
  return typeof value === 'object' ? `an instance of ${value?.constructor.name ?? 'an unnamed class'}` : `a ${typeof value}`;
}

function unsupported(what: string, key: string): GridError {
  const where = key === '' ? '' : ` below the key ${JSON.stringify(key)}`;
  return new GridError('INTERNAL', `The link does not carry ${what}${where}.`, key === '' ? {} : { path: key });
}

import { types } from 'node:util';
import { DefaultDeserializer, serialize } from 'node:v8';

/**
 * Arguments, results and errors as bytes, in V8's format for structured clones. It describes only data: reading it calls no constructor,
 * getter or setter of the program. This file also runs in the worker, so it imports nothing of CorpGrid.
 */

/** The calls of one shard: the name of the export, and the argument. */
export type Batch = readonly (readonly [name: string, argument: Uint8Array])[];

export interface BatchReply {
  /** For each call: whether it returned, what it returned or threw, and its time in milliseconds. */
  readonly outcomes: readonly (readonly [hasReturned: boolean, value: Uint8Array, ms: number])[];
  readonly hasPrinted: boolean;
}

/** A clone of an Error would lose its name and its properties. */
export type Thrown =
  | { readonly value: unknown }
  | {
      readonly name: string;
      readonly message: string;
      readonly stack: string;
      readonly properties: readonly (readonly [string, unknown])[];
      readonly cause?: Thrown | undefined;
    };

/** @throws for a value that cannot be cloned, such as a function */
export const encode: (value: unknown) => Uint8Array = serialize;

/** Describes the first instance in this value that a clone would turn into `{}`, such as a `URL`. The text starts with its path. */
function emptiedIn(value: unknown, seen: Set<object>): string | undefined {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value) || seen.has(value)) return undefined;
  seen.add(value);
  const isCollection = types.isMap(value) || types.isSet(value);
  const parts: unknown[] = isCollection ? [...value] : Object.values(value);
  for (const [n, part] of parts.entries()) {
    const found = emptiedIn(part, seen);
    if (found !== undefined) return isCollection || Array.isArray(value) ? `[${n}]${found}` : `.${Object.keys(value)[n]}${found}`;
  }
  if (parts.length > 0 || Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null) return undefined;
  const isKept = [Array.isArray, types.isDate, types.isRegExp, types.isAnyArrayBuffer, types.isNativeError, types.isBoxedPrimitive];
  return isCollection || isKept.some((test) => test(value)) ? undefined : ` is an instance of ${value.constructor?.name}`;
}

/** Encodes a user's argument or result. @throws like `encode`, and for an instance that would arrive empty */
export function encodeWhole(value: unknown): Uint8Array {
  const bytes = encode(value);
  const emptied = emptiedIn(value, new Set());
  if (emptied !== undefined) throw new TypeError(`value${emptied}, which would arrive as {}: send a plain form, such as url.href`);
  return bytes;
}

const nodeReader = DefaultDeserializer.prototype as DefaultDeserializer & { _readHostObject(): ArrayBufferView };
const typedArray = Object.getPrototypeOf(Uint8Array.prototype) as Uint8Array;

/** Node would return views of the message, whose `buffer` is larger than their contents. */
class CopyingDeserializer extends DefaultDeserializer {
  _readHostObject(): unknown {
    const view = nodeReader._readHostObject.call(this);
    if (view instanceof DataView) return new DataView(view.buffer.slice(view.byteOffset, view.byteOffset + view.byteLength));
    return typedArray.slice.call(view);
  }
}

/** Reads the values in these bytes, one after another. @throws if they are damaged */
export function readerOf(bytes: Uint8Array): DefaultDeserializer {
  const reader = new CopyingDeserializer(bytes);
  reader.readHeader();
  return reader;
}

/** @throws if the bytes are damaged */
export const decode = (bytes: Uint8Array): unknown => readerOf(bytes).readValue();

function isCloneable(value: unknown): boolean {
  try {
    encode(value);
    return true;
  } catch {
    return false;
  }
}

const MAX_CAUSES = 8;

export function describeThrown(thrown: unknown, depth = 0): Thrown {
  if (!(thrown instanceof Error)) return { value: isCloneable(thrown) ? thrown : 'the function threw a value that cannot be cloned' };
  const [name = '', message = '', stack = ''] = [thrown.name, thrown.message, thrown.stack ?? ''].map(String);
  const properties = Object.entries(thrown).filter(([key, value]) => key !== 'cause' && isCloneable(value));
  const cause = depth < MAX_CAUSES ? thrown.cause : 'further causes are left out';
  return { name, message, stack, properties, ...(thrown.cause !== undefined && { cause: describeThrown(cause, depth + 1) }) };
}

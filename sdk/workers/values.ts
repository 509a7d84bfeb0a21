import { DefaultDeserializer, serialize } from 'node:v8';

/**
 * Arguments, results and errors as bytes, in V8's format for structured clones. It describes only data: reading it calls no constructor,
 * getter or setter of the program. This file also runs in the worker.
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

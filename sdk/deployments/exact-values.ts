import { createHash } from 'node:crypto';
import { inspect, types } from 'node:util';
import { DefaultSerializer } from 'node:v8';

import { pathOf } from '#contract/deployments/value-path.ts';
import { Refusal } from '#runtime/actor/errors.ts';

import { readerOf } from '../workers/values.ts';

/**
 * The values that entities store and exchange. A value is restored exactly, or refused with its path.
 *
 * The bytes are a structured clone, which every release has stored. A clone loses an error's name and fields, so a value with errors is
 * followed by a second one that lists them, and by `HAS_ERRORS`. The workers of stored versions read only the first value.
 */

const HAS_ERRORS = Buffer.from('\0errors');
const CLONED_TYPES = /^(?:Date|RegExp|Map|Set|ArrayBuffer|DataView|(?:Big)?(?:Int|Uint|Float)\d+(?:Clamped)?Array)$/;
const MAX_CAUSE_DEPTH = 8;

type Fields = Readonly<Record<string, unknown>>;
type ErrorEntry = readonly [error: Error, isRefusal: boolean, fields: readonly (readonly [string, unknown, isEnumerable: boolean])[]];

export interface Contents {
  /** Whether JSON restores the value exactly. */
  readonly isJson: boolean;
  readonly errors: readonly Error[];
}

const isError = (value: unknown): value is Error => value instanceof Error || types.isNativeError(value);
const tagOf = (value: object): string => Object.prototype.toString.call(value).slice(8, -1);
const isEnumerable = (value: object, key: PropertyKey): boolean => Object.prototype.propertyIsEnumerable.call(value, key);

/** The name of a value's class. Names are compared instead of prototypes, because test runners load modules in other realms. */
export function classOf(value: object): string {
  const prototype = Object.getPrototypeOf(value) as { readonly constructor?: { readonly name?: string } } | null;
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return tagOf(value);
  const name = prototype.constructor?.name;
  return !name || name === 'Object' ? 'an anonymous class' : name;
}

/** A `DOMException` has its fields on its prototype. */
function fieldsOf(error: Error): [string, unknown][] {
  const names = new Set(['name', 'message', ...('code' in error ? ['code'] : []), ...Object.getOwnPropertyNames(error)]);
  return Array.from(names, (name) => [name, (error as unknown as Fields)[name]]);
}

/** @param root the start of the path in an error, such as `state`. @throws TypeError for a part that would not be restored */
export function contentsOf(value: unknown, root: string): Contents {
  const contents = { isJson: true, errors: [] as Error[] };
  const seen = new Set<object>();
  const keys: (string | number)[] = [];

  function refuse(what: string): never {
    const path = pathOf(root, keys);
    const fix = 'convert it to plain objects, arrays, text, numbers, dates, bytes, maps or sets';
    throw Object.assign(new TypeError(`${path} is ${what}, which cannot be stored or sent exactly: ${fix}`), { path });
  }

  function visitAt(key: string | number, part: unknown): void {
    keys.push(key);
    visit(part);
    keys.pop();
  }

  function visitObject(part: object): void {
    const type = classOf(part);
    if (type === 'Object' || (type === 'Array' && Array.isArray(part))) {
      const names = Object.keys(part);
      if (Object.getOwnPropertySymbols(part).some((key) => isEnumerable(part, key))) refuse('an object with a symbol as a key');
      if (Array.isArray(part)) contents.isJson &&= names.length === part.length && (names.at(-1) ?? '-1') === String(part.length - 1);
      for (const name of names) visitAt(name, (part as Fields)[name]);
      return;
    }
    contents.isJson = false;
    if (isError(part)) {
      contents.errors.push(part);
      for (const [name, field] of fieldsOf(part)) visitAt(name, field);
    } else if (!Buffer.isBuffer(part) && (type !== tagOf(part) || !CLONED_TYPES.test(type))) refuse(`an instance of ${type}`);
    else if (!ArrayBuffer.isView(part) && Object.keys(part).length > 0) refuse(`a ${type} with properties of its own`);
    else if (types.isMap(part) || types.isSet(part)) for (const [n, entry] of [...part].entries()) visitAt(n, entry);
  }

  function visit(part: unknown): void {
    if (typeof part === 'function' || typeof part === 'symbol') refuse(`a ${typeof part}`);
    if (typeof part === 'number') contents.isJson &&= Number.isFinite(part) && !Object.is(part, -0);
    else if (typeof part !== 'object') contents.isJson &&= typeof part === 'string' || typeof part === 'boolean';
    else if (part !== null && seen.has(part)) contents.isJson = false;
    else if (part !== null) {
      seen.add(part);
      visitObject(part);
    }
  }

  visit(value);
  return contents;
}

/** @param contents of this value */
export function toClone(value: unknown, { errors }: Contents): Buffer {
  const writer = new DefaultSerializer();
  writer.writeHeader();
  writer.writeValue(value);
  if (errors.length > 0) {
    const entryOf = (error: Error): ErrorEntry => {
      return [error, Refusal.is(error), fieldsOf(error).map(([name, field]) => [name, field, isEnumerable(error, name)])];
    };
    writer.writeValue(errors.map(entryOf));
    writer.writeRawBytes(HAS_ERRORS);
  }
  return writer.releaseBuffer();
}

/** An error of the user's own class becomes an `Error` or a `Refusal` with its name. @throws if the bytes are damaged */
export function fromClone(bytes: Uint8Array): unknown {
  const reader = readerOf(bytes);
  const value: unknown = reader.readValue();
  if (!HAS_ERRORS.equals(bytes.subarray(-HAS_ERRORS.length))) return value;
  let entries: readonly ErrorEntry[] = [];
  try {
    entries = reader.readValue() as ErrorEntry[];
  } catch {
    // The value itself ends with those bytes.
  }
  for (const [error, isRefusal, fields] of entries) {
    // Node 20 clones a `DOMException` as a plain object.
    if (!types.isNativeError(error)) Object.setPrototypeOf(error, Error.prototype);
    if (isRefusal) Object.setPrototypeOf(Object.assign(error, new Refusal('', '')), Refusal.prototype);
    // Defined, not assigned, so that a key such as `__proto__` stays data.
    for (const [name, field, enumerable] of fields)
      Object.defineProperty(error, name, { value: field, enumerable, writable: true, configurable: true });
  }
  return value;
}

/** What was thrown, with a description in place of each part that would be refused. A failure must not fail to be reported. */
export function sendable(thrown: unknown, depth = 0): unknown {
  try {
    contentsOf(thrown, '');
    return thrown;
  } catch {
    if (!isError(thrown) || depth === MAX_CAUSE_DEPTH) return inspect(thrown, { depth: 0 });
    const fields = fieldsOf(thrown).map(([name, field]) => [name, sendable(field, depth + 1)]);
    return Object.assign(Refusal.is(thrown) ? new Refusal('', '') : new Error(thrown.message), Object.fromEntries(fields));
  }
}

/** A hash that equal values share. Their clones may differ: in the order of keys, in stacks, and in how V8 holds a number or an array. */
export function digestOf(value: unknown): string {
  const digests = new Map<object, string>();

  function partsOf(part: object): string[] {
    if (ArrayBuffer.isView(part)) return [Buffer.from(part.buffer, part.byteOffset, part.byteLength).toString('base64')];
    if (types.isArrayBuffer(part)) return partsOf(new Uint8Array(part));
    if (types.isDate(part)) return [String(part.getTime())];
    if (types.isRegExp(part)) return [part.source, part.flags];
    if (types.isMap(part) || types.isSet(part)) return Array.from<unknown, string>(part, textOf).sort();
    const fields = isError(part) ? fieldsOf(part).filter(([name]) => name !== 'stack') : Object.entries(part);
    return fields.map(([name, field]) => `${textOf(name)}${textOf(field)}`).sort();
  }

  function textOf(part: unknown): string {
    if (typeof part === 'string') return JSON.stringify(part);
    if (typeof part !== 'object' || part === null) return `${typeof part} ${Object.is(part, -0) ? '-0' : String(part)}`;
    if (!digests.has(part)) {
      digests.set(part, 'cycle');
      digests.set(part, hashOf(tagOf(part), Array.isArray(part) && part.length, partsOf(part)));
    }
    return digests.get(part) ?? '';
  }

  return hashOf(textOf(value));
}

export function hashOf(...parts: readonly unknown[]): string {
  return createHash('sha256').update(JSON.stringify(parts)).digest('hex').slice(0, 32);
}

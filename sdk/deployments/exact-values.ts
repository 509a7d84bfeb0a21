import { createHash } from 'node:crypto';
import { inspect, isDeepStrictEqual, types } from 'node:util';
import { DefaultSerializer } from 'node:v8';

import { pathOf } from '#contract/deployments/value-path.ts';
import { Refusal } from '#runtime/actor/errors.ts';

import { readerOf } from '../workers/values.ts';

/**
 * The values that entities store and exchange, and the arguments and results of functions. A value is restored exactly, or refused with its path.
 *
 * The bytes are a structured clone, which every release has stored. A clone loses an error's name and fields, and that an object has no
 * prototype. So a value with such parts is followed by a second one that lists them, and by `HAS_REPAIRS`. The workers of stored versions read
 * only the first value.
 */

const HAS_REPAIRS = Buffer.from('\0errors');
/** The prototypes that a clone does not restore. */
const PROTOTYPES = { none: null, Refusal: Refusal.prototype, AggregateError: AggregateError.prototype };
const CLONED_TYPES = /^(?:Date|RegExp|Map|Set|ArrayBuffer|DataView|(?:Big)?(?:Int|Uint|Float)\d+(?:Clamped)?Array)$/;
const MAX_CAUSE_DEPTH = 8;

type Fields = Readonly<Record<string, unknown>>;
type Repair = readonly [
  part: object,
  prototype: keyof typeof PROTOTYPES | null,
  fields: readonly (readonly [string, unknown, isEnumerable: boolean])[],
];

export interface Contents {
  /** Whether JSON restores the value exactly. */
  readonly isJson: boolean;
  readonly repairs: readonly Repair[];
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

/** Includes the getters of its class, such as those of a `DOMException`. */
function fieldsOf(error: Error): [string, unknown][] {
  const names = new Set(['name', 'message', ...Object.getOwnPropertyNames(error)]);
  for (let type: unknown = Object.getPrototypeOf(error); type !== null; type = Object.getPrototypeOf(type))
    for (const [name, field] of Object.entries(Object.getOwnPropertyDescriptors(type)))
      if ('get' in field && name !== '__proto__') names.add(name);
  return Array.from(names, (name) => [name, (error as unknown as Fields)[name]]);
}

/** Whether a date, a map, bytes or the like have something that a clone would drop. */
function hasProperties(part: object): boolean {
  // `Object.keys` would list every element.
  if (types.isTypedArray(part)) return !isDeepStrictEqual(part, part.subarray());
  return Object.keys(part).length > 0 || (types.isRegExp(part) && part.lastIndex !== 0);
}

/** `getOwnPropertyNames` would make a string of each index, which takes ten times as long as the clone of a long array. */
function hasHiddenProperties(array: unknown[]): boolean {
  const hasOnlyElements = (): boolean =>
    inspect(array, {
      showHidden: true,
      maxArrayLength: 0,
      depth: 0,
      customInspect: false,
      colors: false,
      numericSeparator: false,
      breakLength: Infinity,
      compact: 3,
    }).endsWith(`[length]: ${array.length} ]`);
  if (array.length > 100 && hasOnlyElements()) return false;
  return Object.getOwnPropertyNames(array).length > Object.keys(array).length + 1;
}

/** @param root the start of the path in an error, such as `state`. @throws TypeError for a part that would not be restored */
export function contentsOf(value: unknown, root: string): Contents {
  const contents = { isJson: true, repairs: [] as Repair[] };
  const seen = new Set<object>();
  const keys: (string | number)[] = [];
  /** The parts of each buffer that its views cover. */
  const covered = new Map<ArrayBufferLike, { readonly end: number; readonly ranges: (readonly [start: number, end: number])[] }>();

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

  /** A clone gives each view its own copy of the bytes. */
  function visitBytes({ buffer, byteOffset: start, byteLength }: ArrayBufferView): void {
    const end = start + byteLength;
    const known = covered.get(buffer) ?? { end: 0, ranges: [] };
    if (start < known.end && known.ranges.some(([from, to]) => Math.max(from, start) < Math.min(to, end)))
      refuse('bytes that another part of the value shares');
    known.ranges.push([start, end]);
    covered.set(buffer, { end: Math.max(known.end, end), ranges: known.ranges });
  }

  function visitPlain(part: object): void {
    if (Object.getOwnPropertySymbols(part).some((key) => isEnumerable(part, key))) refuse('an object with a symbol as a key');
    if (Array.isArray(part) && hasHiddenProperties(part)) refuse('an array with a non-enumerable property');
    if (Array.isArray(part) && Object.values(part).length === part.length && !part.includes(undefined)) {
      for (let n = 0; n < part.length; n++) visitAt(n, part[n]);
      return;
    }
    const names = Object.keys(part);
    const isBare = Object.getPrototypeOf(part) === null;
    if (isBare) contents.repairs.push([part, 'none', []]);
    if (isBare || Array.isArray(part)) contents.isJson = false;
    if (!Array.isArray(part) && Object.getOwnPropertyNames(part).length > names.length) refuse('an object with a non-enumerable property');
    for (const name of names) visitAt(name, (part as Fields)[name]);
  }

  function visitObject(part: object): void {
    if (types.isProxy(part)) refuse('a Proxy');
    const type = classOf(part);
    if (type === 'Object' || (type === 'Array' && Array.isArray(part))) return visitPlain(part);
    contents.isJson = false;
    if (isError(part)) {
      const fields = fieldsOf(part).map(([name, field]) => [name, field, isEnumerable(part, name)] as const);
      contents.repairs.push([part, Refusal.is(part) ? 'Refusal' : type === 'AggregateError' ? type : null, fields]);
      for (const [name, field] of fields) visitAt(name, field);
    } else if (!Buffer.isBuffer(part) && (type !== tagOf(part) || !CLONED_TYPES.test(type))) refuse(`an instance of ${type}`);
    else if (hasProperties(part)) refuse(`a ${type} with properties of its own`);
    else if (ArrayBuffer.isView(part)) visitBytes(part);
    else if (types.isArrayBuffer(part)) visitBytes({ buffer: part, byteOffset: 0, byteLength: part.byteLength });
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
export function toClone(value: unknown, { repairs }: Contents): Buffer {
  const writer = new DefaultSerializer();
  writer.writeHeader();
  writer.writeValue(value);
  if (repairs.length > 0) {
    writer.writeValue(repairs);
    writer.writeRawBytes(HAS_REPAIRS);
  }
  return writer.releaseBuffer();
}

/** @throws like `contentsOf` */
export const encodeExactly = (value: unknown, root: string): Uint8Array => toClone(value, contentsOf(value, root));

/** An error of the user's own class becomes an `Error` or a `Refusal` with its name. @throws if the bytes are damaged */
export function fromClone(bytes: Uint8Array): unknown {
  const reader = readerOf(bytes);
  const value: unknown = reader.readValue();
  if (!HAS_REPAIRS.equals(bytes.subarray(-HAS_REPAIRS.length))) return value;
  let repairs: readonly Repair[] = [];
  try {
    repairs = reader.readValue() as Repair[];
  } catch {
    // The value itself ends with those bytes.
  }
  for (const [part, prototype, fields] of repairs) {
    if (prototype === 'Refusal') Object.assign(part, new Refusal('', ''));
    if (prototype !== null && Object.hasOwn(PROTOTYPES, prototype)) Object.setPrototypeOf(part, PROTOTYPES[prototype]);
    // Node 20 clones a `DOMException` as a plain object.
    else if (!types.isNativeError(part)) Object.setPrototypeOf(part, Error.prototype);
    // Defined, not assigned, so that a key such as `__proto__` stays data.
    for (const [name, field, enumerable] of fields)
      Object.defineProperty(part, name, { value: field, enumerable, writable: true, configurable: true });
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

/**
 * A hash that equal values share. Their clones may differ: in stacks, and in how V8 holds a number or an array.
 *
 * @param keyOrder whether objects differ whose keys have another order, which a receiver can see
 */
export function digestOf(value: unknown, keyOrder: 'kept' | 'ignored'): string {
  const digests = new Map<object, string>();

  function partsOf(part: object): string[] {
    if (ArrayBuffer.isView(part)) return [Buffer.from(part.buffer, part.byteOffset, part.byteLength).toString('base64')];
    if (types.isArrayBuffer(part)) return partsOf(new Uint8Array(part));
    if (types.isDate(part)) return [String(part.getTime())];
    if (types.isRegExp(part)) return [part.source, part.flags];
    if (types.isMap(part) || types.isSet(part)) return Array.from<unknown, string>(part, textOf);
    const fields = isError(part) ? fieldsOf(part).filter(([name]) => name !== 'stack') : Object.entries(part);
    const texts = fields.map(([name, field]) => `${textOf(name)}${textOf(field)}`);
    return keyOrder === 'kept' ? texts : texts.sort();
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

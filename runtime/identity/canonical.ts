/**
 * Canonical JSON (RFC 8785, JCS): each value has one text, so that signatures over JSON verify on every machine. Pure and browser-safe.
 *
 * ECMAScript's number and string forms are the canonical ones (RFC 8785, 3.2.2), so `JSON.stringify` writes the scalars. This file sorts
 * the members and refuses everything that JSON would silently change or drop.
 */

/** Deeper values are refused, which also catches cycles. */
const MAX_DEPTH = 200;

/** In a `u` pattern a surrogate escape matches only a surrogate that has no partner. */
const LONE_SURROGATE = /[\ud800-\udfff]/u;

const encoder = new TextEncoder();

/**
 * The canonical text of a JSON value.
 *
 * @throws TypeError that names the place (`$.shards[3].size`) for anything that JSON cannot carry unchanged: NaN, infinities,
 *   undefined (also as a member's value), bigint, functions, symbols, lone surrogates, instances of classes, cycles.
 *   Minus zero becomes `0`, as the RFC says.
 */
export function canonicalJson(value: unknown): string {
  return write(value, '$', 0);
}

/** The canonical text as UTF-8: what gets hashed and signed. Throws as `canonicalJson` does. */
export function canonicalBytes(value: unknown): Uint8Array {
  return encoder.encode(canonicalJson(value));
}

function write(value: unknown, path: string, depth: number): string {
  switch (typeof value) {
    case 'boolean':
      return String(value);
    case 'number':
      if (!Number.isFinite(value)) refuse(path, `is ${value}`);
      return JSON.stringify(value);
    case 'string':
      return writeString(value, path);
    case 'object':
      if (value === null) return 'null';
      if (depth >= MAX_DEPTH) refuse(path, `is nested deeper than ${MAX_DEPTH} levels, or contains itself`);
      return Array.isArray(value) ? writeArray(value, path, depth) : writeObject(value, path, depth);
    default:
      return refuse(path, `is of type ${typeof value}`);
  }
}

function writeString(text: string, path: string): string {
  if (LONE_SURROGATE.test(text)) refuse(path, 'contains an unpaired surrogate');
  return JSON.stringify(text);
}

function writeArray(values: readonly unknown[], path: string, depth: number): string {
  // Array.from also visits holes, which then are refused as undefined.
  return `[${Array.from(values, (value, index) => write(value, `${path}[${index}]`, depth + 1)).join(',')}]`;
}

function writeObject(value: object, path: string, depth: number): string {
  const prototype: unknown = Object.getPrototypeOf(value);
  // Accept the root prototype of any realm, not only ours, so that objects from other realms work.
  if (prototype !== null && Object.getPrototypeOf(prototype) !== null) refuse(path, 'is an instance of a class, not a plain object');
  if (Object.getOwnPropertySymbols(value).length > 0) refuse(path, 'has a member named by a symbol');
  const members = value as Record<string, unknown>;
  // The default order of sort() is by UTF-16 code units: exactly the RFC's.
  const names = Object.keys(members).sort();
  return `{${names.map((name) => `${writeString(name, `${path}.${name}`)}:${write(members[name], `${path}.${name}`, depth + 1)}`).join(',')}}`;
}

function refuse(path: string, what: string): never {
  throw new TypeError(`canonical JSON: ${path} ${what}`);
}

import { MAX_RECORD_KEY_BYTES, MAX_RECORD_KEYS } from './audit.ts';
import { ByteWriter } from './byte-writer.ts';

const FIRST_RECORD = 0x40;
const LAST_RECORD = 0x7f;
const NUMBER = /^\d/;

/** Shared by all connections, because encoding is synchronous. */
const out = new ByteWriter();

/** A node of a trie of key sequences. It stands for the objects that begin with those keys. */
class Shape {
  /** The record id of objects that have exactly these keys; 0 if the peer knows no such record. */
  record = 0;
  #longer: Map<string, Shape> | undefined;
  /** Caches the last edge that was followed, which is usually the next one too. */
  #lastKey: string | undefined;
  #last: Shape | undefined;

  find(key: string): Shape | undefined {
    if (key === this.#lastKey) return this.#last;
    const found = this.#longer?.get(key);
    if (found === undefined) return undefined;
    this.#lastKey = key;
    this.#last = found;
    return found;
  }

  extend(key: string): Shape {
    const longer = this.find(key) ?? new Shape();
    (this.#longer ??= new Map()).set(key, longer);
    return longer;
  }
}

/**
 * Encodes the values of one connection as `audit.ts` describes, which is msgpackr's format for sequential records. msgpackr's own encoder
 * takes two thirds longer (docs/decisions/0031).
 */
export class Encoder {
  #shapes = new Shape();
  #nextRecord = FIRST_RECORD;

  /**
   * Takes a value that `messageSize` accepted. After it has thrown for any other value, the encoder is unusable. The bytes are valid only
   * until any encoder is used again.
   */
  encode(value: unknown): Uint8Array {
    try {
      this.#value(value);
      return out.written();
    } finally {
      out.clear();
    }
  }

  #value(value: unknown): void {
    if (typeof value === 'string') out.text(value);
    else if (typeof value === 'number') out.number(value);
    else this.#other(value);
  }

  #other(value: unknown): void {
    if (typeof value === 'boolean') out.byte(value ? 0xc3 : 0xc2);
    else if (value === null) out.byte(0xc0);
    else if (value === undefined) for (const byte of [0xd4, 0, 0]) out.byte(byte);
    else if (typeof value !== 'object') throw new TypeError(`The link does not carry a ${typeof value}.`);
    else if (Array.isArray(value)) this.#array(value);
    else if (value instanceof Uint8Array) out.binary(value);
    else this.#object(value as Record<string, unknown>);
  }

  #array(values: readonly unknown[]): void {
    out.array(values.length);
    for (let i = 0; i < values.length; i++) this.#value(values[i]);
  }

  #object(object: Record<string, unknown>): void {
    let shape: Shape | undefined = this.#shapes;
    for (const key in object) {
      shape = shape.find(key);
      if (shape === undefined) break;
    }
    if (shape !== undefined && shape.record !== 0) out.byte(shape.record);
    else {
      const keys = Object.keys(object);
      if (!isWorthARecord(keys)) return this.#table(object, keys);
      this.#define(keys);
    }
    // With `for...in` V8 knows each value's offset; with `Object.keys` it would look each one up.
    for (const key in object) this.#value(object[key]);
  }

  #table(object: Record<string, unknown>, keys: readonly string[]): void {
    out.map(keys.length);
    for (const key of keys) {
      out.text(key);
      this.#value(object[key]);
    }
  }

  #define(keys: readonly string[]): void {
    // All ids are taken, so start over and define each shape again when it recurs.
    if (this.#nextRecord > LAST_RECORD) {
      this.#shapes = new Shape();
      this.#nextRecord = FIRST_RECORD;
    }
    const shape = keys.reduce((shorter, key) => shorter.extend(key), this.#shapes);
    shape.record = this.#nextRecord++;
    for (const byte of [0xd4, 0x72, shape.record]) out.byte(byte);
    this.#array(keys);
  }
}

/** Objects with many, long or numeric keys are written as maps, because they would evict the real records. */
function isWorthARecord(keys: readonly string[]): boolean {
  // Numbers come before all other keys, and a UTF-16 unit takes at most three bytes.
  return keys.length <= MAX_RECORD_KEYS && !NUMBER.test(keys[0] ?? '') && keys.every((key) => key.length * 3 <= MAX_RECORD_KEY_BYTES);
}

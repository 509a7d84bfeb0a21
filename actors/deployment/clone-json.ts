import { pathOf } from '#contract/deployments/value-path.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * Converts a machine's structured clone to JSON. V8's own reader is not safe for that: a few bytes can make it allocate gigabytes. This one
 * builds only text, and of a limited length. As in a reply, a date becomes text and an undefined property is left out.
 */

const MAX_JSON_LENGTH = 8 * MIB;
const MAX_DEPTH = 1_000;
/** The values that JSON cannot hold, by their tags in V8's format. */
const UNSUPPORTED: Readonly<Record<string, string>> = {
  Z: 'a bigint',
  ';': 'a Map',
  "'": 'a Set',
  R: 'a RegExp',
  B: 'bytes',
  '\\': 'bytes',
  r: 'an Error',
};
const CONSTANTS: Readonly<Record<string, string>> = { _: '', '0': 'null', T: 'true', F: 'false' };
const ENCODINGS: Readonly<Record<string, BufferEncoding>> = { '"': 'latin1', c: 'utf16le', S: 'utf8' };

class CloneReader {
  readonly #bytes: Buffer;
  readonly #root: string;
  /** The JSON of each object in the order of their starts, for references to them. Null until the object has ended. */
  readonly #objects: (string | null)[] = [];
  readonly #keys: string[] = [];
  /** Behind the header, which is 0xFF and the format's version. */
  #at = 2;

  constructor(bytes: Buffer, root: string) {
    this.#bytes = bytes;
    this.#root = root;
  }

  /** The JSON of the next value; empty for undefined. */
  value(): string {
    const tag = this.#peek();
    this.#at += 1;
    if (tag in CONSTANTS) return CONSTANTS[tag] ?? '';
    if (tag in ENCODINGS) return JSON.stringify(this.#take(this.#varint()).toString(ENCODINGS[tag]));
    if (tag === 'U') return String(this.#varint());
    if (tag === 'I') {
      const zigzag = this.#varint();
      return String(zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2);
    }
    if (tag === 'N') {
      const number = this.#take(8).readDoubleLE();
      return Number.isFinite(number) ? String(number) : this.#refuse(String(number));
    }
    if (tag === '^') return this.#objects[this.#varint()] ?? this.#refuse('a cycle');
    const id = this.#objects.push(null) - 1;
    return (this.#objects[id] = this.#object(tag));
  }

  #object(tag: string): string {
    if (tag === 'o') return `{${this.#members('{', (key, json) => json && `${JSON.stringify(key)}:${json}`)}}`;
    if (tag === 'A' || tag === 'a') return this.#array(tag === 'A');
    if (tag !== 'D') return this.#refuse(UNSUPPORTED[tag] ?? 'of an unknown type');
    const json = JSON.stringify(new Date(this.#take(8).readDoubleLE()));
    return json === 'null' ? this.#refuse('an invalid date') : json;
  }

  /** A dense array lists its elements, and a sparse one has them as properties. */
  #array(isDense: boolean): string {
    const length = this.#varint();
    let count = 0;
    let elements = '';
    const element = (json: string): string => json || this.#refuse('an array with undefined');
    if (isDense) for (; count < length; count++) elements = this.#joined(elements, element(this.#valueAt(String(count))));
    const rest = this.#members(isDense ? '$' : '@', (key, json) =>
      key === String(count++) ? element(json) : this.#refuse('no plain array'),
    );
    this.#varint();
    return count === length ? `[${this.#joined(elements, rest)}]` : this.#refuse('no plain array');
  }

  #members(endTag: string, textOf: (key: string, json: string) => string): string {
    let members = '';
    while (this.#peek() !== endTag) {
      const key = 'IUN"cS'.includes(this.#peek()) ? String(JSON.parse(this.value())) : this.#refuse('damaged');
      members = this.#joined(members, textOf(key, this.#valueAt(key)));
    }
    this.#at += 1;
    this.#varint();
    return members;
  }

  #valueAt(key: string): string {
    if (this.#keys.length === MAX_DEPTH) this.#refuse('too deep');
    this.#keys.push(key);
    const json = this.value();
    this.#keys.pop();
    return json;
  }

  #joined(first: string, second: string): string {
    if (first.length + second.length > MAX_JSON_LENGTH) this.#refuse('too large');
    return first && second ? `${first},${second}` : first || second;
  }

  /** The next tag. Zeros are padding. */
  #peek(): string {
    while (this.#bytes[this.#at] === 0) this.#at += 1;
    return String.fromCodePoint(this.#bytes[this.#at] ?? this.#refuse('damaged'));
  }

  #varint(): number {
    for (let value = 0, factor = 1; factor < 2 ** 64; factor *= 128) {
      const byte = this.#bytes[this.#at++] ?? this.#refuse('damaged');
      value += (byte & 127) * factor;
      if (byte < 128) return value;
    }
    return this.#refuse('damaged');
  }

  #take(length: number): Buffer {
    if (this.#at + length > this.#bytes.length) this.#refuse('damaged');
    return this.#bytes.subarray(this.#at, (this.#at += length));
  }

  #refuse(what: string): never {
    const path = pathOf(this.#root, this.#keys).slice(0, 1_000);
    throw new GridError('CONFLICT', `is ${what}, which JSON cannot hold`, { path, fix: 'convert it, or use the SDK' });
  }
}

/** The JSON of an encoded value; empty for undefined. @param root the start of the path in an error. @throws GridError CONFLICT */
export function jsonOf(encoded: string, root: string): string {
  return encoded.startsWith('~') ? new CloneReader(Buffer.from(encoded.slice(1), 'base64'), root).value() : encoded;
}

import { pathOf } from '#contract/deployments/value-path.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * Converts a machine's structured clone to JSON, and checks a client's. V8's own reader is not safe for that: a few bytes can make it allocate gigabytes. This one
 * builds only text, and of a limited length. As in a reply, a date becomes text and an undefined property is left out.
 */

const MAX_JSON_LENGTH = 8 * MIB;
const MAX_DEPTH = 1_000;
const HEADER = Buffer.of(0xff, 15);
/** The elements that V8 may allocate for the arrays and numeric keys of a clone: a fixed number, and more for each of its bytes. */
const SLOTS = { fixed: 10_000, perByte: 16 };
/** V8 keeps an index in an array unless it is this far behind the array's end. */
const MAX_GAP = 1_024;
const CONSTANTS: Readonly<Record<string, string>> = { _: '', '-': '', '0': 'null', T: 'true', F: 'false' };
const ENCODINGS: Readonly<Record<string, BufferEncoding>> = { '"': 'latin1', c: 'utf16le', S: 'utf8' };

class CloneReader {
  readonly #bytes: Buffer;
  readonly #root: string;
  /** The JSON of each object in the order of their starts, for references to them. Null until the object has ended. */
  readonly #objects: (string | null)[] = [];
  readonly #keys: string[] = [];
  /** It only checks the size, and accepts what JSON cannot hold. */
  readonly #isCheck: boolean;
  #slotsLeft: number;
  #at = HEADER.length;

  constructor(encoded: string, root: string, isCheck: boolean) {
    this.#bytes = Buffer.from(encoded.slice(1).split(' ', 1).join(''), 'base64');
    this.#root = root;
    this.#isCheck = isCheck;
    this.#slotsLeft = SLOTS.fixed + SLOTS.perByte * this.#bytes.length;
  }

  /** Reads all that a worker would: the value, and the list of repairs that may follow it. */
  check(): void {
    if (!HEADER.equals(this.#bytes.subarray(0, HEADER.length))) this.#refuse('damaged');
    this.value();
    if (this.#at < this.#bytes.length) this.value();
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
      return Number.isFinite(number) ? String(number) : this.#notJson(String(number));
    }
    if (tag === 'Z') return this.#notJson('a bigint', () => this.#bytesOf(this.#varint() >>> 1));
    if (tag === '^') return this.#objects[this.#varint()] ?? this.#notJson('a cycle');
    const id = this.#objects.push(null) - 1;
    return (this.#objects[id] = this.#object(tag));
  }

  #object(tag: string): string {
    if (tag === 'o') return `{${this.#members('{', 0, (key, json) => json && `${JSON.stringify(key)}:${json}`)}}`;
    if (tag === 'A' || tag === 'a') return this.#array(tag === 'A');
    if (tag === ';') return this.#notJson('a Map', () => this.#entries(':'));
    if (tag === "'") return this.#notJson('a Set', () => this.#entries(','));
    if (tag === 'R') return this.#notJson('a RegExp', () => this.#valueAt('source') + String(this.#varint()));
    if (tag === 'r') return this.#notJson('an Error', () => this.#error());
    if ('B~\\'.includes(tag)) return this.#notJson('bytes', () => this.#buffer(tag));
    if (tag !== 'D') return this.#refuse('damaged');
    const json = JSON.stringify(new Date(this.#take(8).readDoubleLE()));
    return json === 'null' ? this.#notJson('an invalid date') : json;
  }

  /** A dense array lists its elements, and a sparse one has them as properties. */
  #array(isDense: boolean): string {
    const length = this.#varint();
    this.#allocate(length);
    let count = 0;
    let elements = '';
    const element = (json: string): string => json || this.#notJson('an array with undefined');
    if (isDense) for (; count < length; count++) elements = this.#joined(elements, element(this.#valueAt(String(count))));
    const rest = this.#members(isDense ? '$' : '@', length, (key, json) =>
      key === String(count++) ? element(json) : this.#notJson('no plain array', () => json),
    );
    this.#varint();
    const json = `[${this.#joined(elements, rest)}]`;
    return count === length ? json : this.#notJson('no plain array', () => this.#joined(json, ','.repeat(length)));
  }

  /** @param allocated the elements that V8 has already allocated for the object */
  #members(endTag: string, allocated: number, textOf: (key: string, json: string) => string): string {
    let members = '';
    for (let capacity = allocated; this.#peek() !== endTag;) {
      const key = 'IUN"cS'.includes(this.#peek()) ? String(JSON.parse(this.value())) : this.#refuse('damaged');
      const gap = Number(key) - capacity;
      if (gap >= 0 && gap < MAX_GAP) capacity += this.#allocate(gap + Number(key) / 2 + 16);
      members = this.#joined(members, textOf(key, this.#valueAt(key)));
    }
    this.#at += 1;
    this.#varint();
    return members;
  }

  #entries(endTag: string): string {
    let entries = '';
    for (let n = 0; this.#peek() !== endTag; n++) entries = this.#joined(entries, this.#valueAt(String(endTag === ':' ? n >> 1 : n)));
    this.#at += 1;
    this.#varint();
    return entries;
  }

  /** Capital letters name its class. The other tags precede its message, stack and cause. */
  #error(): string {
    let fields = '';
    for (let tag = ''; tag !== '.';) {
      tag = this.#take(1).toString('latin1');
      if ('msc'.includes(tag)) fields = this.#joined(fields, this.#valueAt('cause'));
      else if (!'ERFSTU.'.includes(tag)) this.#refuse('damaged');
    }
    return fields;
  }

  /** A typed array begins with its type, and a resizable buffer also has its maximum length. */
  #buffer(tag: string): string {
    if (tag === '\\') this.#varint();
    const length = this.#varint();
    if (tag === '~') this.#allocate(this.#varint() / 8);
    return this.#bytesOf(length);
  }

  #bytesOf(length: number): string {
    return this.#take(length).toString('latin1');
  }

  #allocate(slots: number): number {
    return (this.#slotsLeft -= slots) < 0 ? this.#refuse('too sparse') : slots;
  }

  /** @param read skips the value in a check, and returns a text of about its size */
  #notJson(what: string, read = (): string => 'null'): string {
    return this.#isCheck ? read() : this.#refuse(what);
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
    for (let value = 0, factor = 1; factor < 2 ** 32; factor *= 128) {
      const byte = this.#bytes[this.#at++] ?? this.#refuse('damaged');
      value += (byte & 127) * factor;
      if (byte < 128) return value < 2 ** 32 ? value : this.#refuse('damaged');
    }
    return this.#refuse('damaged');
  }

  #take(length: number): Buffer {
    if (this.#at + length > this.#bytes.length) this.#refuse('damaged');
    return this.#bytes.subarray(this.#at, (this.#at += length));
  }

  #refuse(what: string): never {
    const path = pathOf(this.#root, this.#keys).slice(0, 1_000);
    if (this.#isCheck) throw new GridError('BAD_REQUEST', what === 'damaged' ? 'is damaged' : `is ${what} to be decoded safely`, { path });
    throw new GridError('CONFLICT', `is ${what}, which JSON cannot hold`, { path, fix: 'convert it, or use the SDK' });
  }
}

/** The JSON of an encoded value; empty for undefined. @param root the start of the path in an error. @throws GridError CONFLICT */
export function jsonOf(encoded: string, root: string): string {
  return encoded.startsWith('~') ? new CloneReader(encoded, root, false).value() : encoded;
}

/** @throws GridError BAD_REQUEST if the clone is damaged, or would be far larger in a worker's memory or with its shared parts copied */
export function checkClone(encoded: string, root: string): void {
  new CloneReader(encoded, root, true).check();
}

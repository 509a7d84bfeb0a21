import { MAX_DEPTH } from './message-size.ts';
import { LinkViolation } from './violation.ts';

/**
 * Validates encoded bytes before the decoder sees them, so that hostile input reaches neither its extensions (regular expressions, errors,
 * references, typed arrays) nor its allocations.
 *
 * It accepts the part of MessagePack that `codec.ts` writes: https://github.com/msgpack/msgpack/blob/master/spec.md without extensions,
 * 64-bit integers and 32-bit floats, plus two additions of msgpackr. `d4 72 id keys values` defines record `id` and is its first use. A
 * byte 0x40-0x7f is the record of that id, followed by its values only.
 */

/** What a connection's record table may hold: 64 definitions of up to 64 keys, each up to 192 bytes. Under 1 MiB in all. */
export const MAX_RECORD_KEYS = 64;
export const MAX_RECORD_KEY_BYTES = 192;
/** The maximum number of values in one batch. An empty object is one encoded byte but about 60 in memory; this bounds the expansion. */
export const MAX_VALUES = 1_000_000;
/** The batch is an array around the messages. */
const MAX_BATCH_DEPTH = MAX_DEPTH + 1;

/** Throws `LinkViolation` when the bytes are not exactly one well-formed value within the bounds. Keeps the record table of one connection. */
export type Validator = (bytes: Uint8Array) => void;

const FIRST_RECORD = 0x40;
const NOTHING = new Uint8Array(0);

// The state of the running validation. All connections share it, because a validation is synchronous.
let keyCounts: (number | undefined)[] = [];
let valueLimit = 0;
let bytes: Uint8Array = NOTHING;
let position = 0;
let values = 0;

export function createValidator(maxValues: number): Validator {
  const records: (number | undefined)[] = [];
  return (input) => {
    keyCounts = records;
    valueLimit = maxValues;
    bytes = input;
    position = 0;
    values = 0;
    try {
      checkValue(0);
      if (position !== bytes.length) throw new LinkViolation(`${bytes.length - position} bytes follow the value.`);
    } finally {
      bytes = NOTHING;
    }
  };
}

function readUnsigned(width: 1 | 2 | 4): number {
  let value = 0;
  for (let i = 0; i < width; i++) {
    const byte = bytes[position++];
    if (byte === undefined) throw truncated();
    value = value * 256 + byte;
  }
  return value;
}

function skip(count: number): void {
  position += count;
  if (position > bytes.length) throw truncated();
}

/** The length of the string whose first byte was `token`; undefined if it is not a string. */
function textLength(token: number): number | undefined {
  if (token >= 0xa0 && token <= 0xbf) return token - 0xa0;
  if (token === 0xd9) return readUnsigned(1);
  if (token === 0xda) return readUnsigned(2);
  return token === 0xdb ? readUnsigned(4) : undefined;
}

function checkKey(): number {
  const length = textLength(readUnsigned(1));
  if (length === undefined) throw new LinkViolation('A key is not a string.');
  skip(length);
  return length;
}

function checkValues(count: number, depth: number): void {
  if (count > bytes.length - position) throw truncated();
  for (let i = 0; i < count; i++) checkValue(depth + 1);
}

function checkMap(count: number, depth: number): void {
  if (count * 2 > bytes.length - position) throw truncated();
  for (let i = 0; i < count; i++) {
    checkKey();
    checkValue(depth + 1);
  }
}

function checkRecordDefinition(depth: number): void {
  const id = readUnsigned(1);
  if (id < FIRST_RECORD || id > 0x7f) throw new LinkViolation(`A record has the id ${id}.`);
  const token = readUnsigned(1);
  const count = token >= 0x90 && token <= 0x9f ? token - 0x90 : token === 0xdc ? readUnsigned(2) : MAX_RECORD_KEYS + 1;
  if (count > MAX_RECORD_KEYS) throw new LinkViolation('A record has too many keys.');
  for (let i = 0; i < count; i++) if (checkKey() > MAX_RECORD_KEY_BYTES) throw new LinkViolation('A record has a key that is too long.');
  keyCounts[id - FIRST_RECORD] = count;
  checkValues(count, depth);
}

function checkRecord(id: number, depth: number): void {
  const count = keyCounts[id - FIRST_RECORD];
  if (count === undefined) throw new LinkViolation(`Record ${id} was never defined.`);
  checkValues(count, depth);
}

function checkValue(depth: number): void {
  if (depth > MAX_BATCH_DEPTH) throw new LinkViolation(`A value is nested deeper than ${MAX_BATCH_DEPTH}.`);
  values += 1;
  if (values > valueLimit) throw new LinkViolation(`There are more than ${valueLimit} values.`);
  const token = readUnsigned(1);
  // A small integer is contained in its first byte.
  if (token < 0x40 || token >= 0xe0) return;
  if (token < 0x80) return checkRecord(token, depth);
  if (token < 0x90) return checkMap(token - 0x80, depth);
  if (token < 0xa0) return checkValues(token - 0x90, depth);
  const length = textLength(token);
  if (length !== undefined) return skip(length);
  switch (token) {
    case 0xc0: // null
    case 0xc2: // false
    case 0xc3: // true
      return;
    case 0xc4:
      return skip(readUnsigned(1));
    case 0xc5:
      return skip(readUnsigned(2));
    case 0xc6:
      return skip(readUnsigned(4));
    case 0xcb:
      return skip(8);
    case 0xcc:
    case 0xd0:
      return skip(1);
    case 0xcd:
    case 0xd1:
      return skip(2);
    case 0xce:
    case 0xd2:
      return skip(4);
    case 0xd4: {
      const type = readUnsigned(1);
      if (type === 0x72) return checkRecordDefinition(depth);
      if (type === 0) return skip(1); // undefined
      throw new LinkViolation(`Extension ${type} is not allowed.`);
    }
    case 0xdc:
      return checkValues(readUnsigned(2), depth);
    case 0xdd:
      return checkValues(readUnsigned(4), depth);
    case 0xde:
      return checkMap(readUnsigned(2), depth);
    case 0xdf:
      return checkMap(readUnsigned(4), depth);
    default:
      throw new LinkViolation(`A value starts with the byte 0x${token.toString(16)}, which is not allowed.`);
  }
}

function truncated(): LinkViolation {
  return new LinkViolation('The bytes end in the middle of a value.');
}

import { Packr, Unpackr } from 'msgpackr';

import { messageOf } from '#runtime/errors.ts';

import { createValidator, MAX_RECORD_KEY_BYTES, MAX_RECORD_KEYS, MAX_VALUES } from './audit.ts';
import { LinkViolation } from './violation.ts';

/**
 * MessagePack with msgpackr's sequential records: the keys of an object are sent once per connection, so a message takes about two thirds
 * of its JSON and bytes need no base64.
 *
 * Both directions hold state. A codec therefore belongs to one connection: create a new one for each, decode everything that the peer's
 * encoder produced, once, in order, and never send bytes of one connection on another.
 */
export interface Codec {
  /** Takes plain data. The result is a view of a buffer that other results share, but nothing overwrites it. */
  encode(value: unknown): Uint8Array;
  /** Byte arrays come out as copies. Throws `LinkViolation` for anything that an honest `encode` cannot produce. */
  decode(bytes: Uint8Array): unknown;
}

/** msgpackr keeps its buffer at the size that the largest value needed. */
const MAX_KEPT_BYTES = 1024 * 1024;

/** Other objects are written as maps: the peer refuses records with many or long keys, and numeric keys would evict the real records. */
function isRecord(object: object): boolean {
  let count = 0;
  for (const key in object) {
    // Numbers come before all other keys, and a UTF-16 unit takes at most three bytes.
    if (count === 0 && key.charCodeAt(0) >= 0x30 && key.charCodeAt(0) <= 0x39) return false;
    if (++count > MAX_RECORD_KEYS || key.length * 3 > MAX_RECORD_KEY_BYTES) return false;
  }
  return true;
}

/** The sending half of a codec, for values that `messageSize` accepted. */
export function createEncoder(): Codec['encode'] {
  let packr: Packr | undefined;
  return (value) => {
    packr ??= new Packr({ sequential: true, useRecords: isRecord, useToJSON: false });
    const bytes = packr.pack(value);
    if (bytes.buffer.byteLength > MAX_KEPT_BYTES) packr.useBuffer(Buffer.allocUnsafeSlow(8192));
    return bytes;
  };
}

/** msgpackr would write a bigint in a form that the peer refuses, and a function as undefined. */
function requireData(value: unknown): void {
  if (['bigint', 'function', 'symbol'].includes(typeof value)) throw new TypeError(`The link does not carry a ${typeof value}.`);
  if (typeof value === 'object' && value !== null && !(value instanceof Uint8Array)) Object.values(value).forEach(requireData);
}

/** @param maxValues the maximum number of values in one call of `decode` */
export function createCodec(maxValues = MAX_VALUES): Codec {
  const encode = createEncoder();
  const unpackr = new Unpackr({ sequential: true, useRecords: true, mapsAsObjects: true, copyBuffers: true });
  const validate = createValidator(maxValues);
  return {
    encode(value) {
      requireData(value);
      return encode(value);
    },
    decode(bytes) {
      validate(bytes);
      try {
        return unpackr.unpack(bytes) as unknown;
      } catch (error) {
        throw new LinkViolation(`The bytes cannot be decoded: ${messageOf(error)}`);
      }
    },
  };
}

import { Unpackr } from 'msgpackr';

import { messageOf } from '#runtime/errors.ts';

import { createAudit, MAX_VALUES } from './audit.ts';
import { Encoder } from './encoder.ts';
import { LinkViolation } from './violation.ts';

/**
 * MessagePack with msgpackr's sequential records: the keys of an object are sent once per connection, so a message takes about two thirds
 * of its JSON and bytes need no base64.
 *
 * Both directions hold state. A codec therefore belongs to one connection: create a new one for each, decode everything that the peer's
 * encoder produced, once, in order, and never send bytes of one connection on another.
 */
export interface Codec {
  /** Takes a value that `messageSize` accepted. The caller owns the bytes. */
  encode(value: unknown): Uint8Array;
  /** Byte arrays come out as copies. Throws `LinkViolation` for anything that an honest `encode` cannot produce. */
  decode(bytes: Uint8Array): unknown;
}

/** @param maxValues the maximum number of values in one call of `decode` */
export function createCodec(maxValues = MAX_VALUES): Codec {
  const encoder = new Encoder();
  const unpackr = new Unpackr({ sequential: true, useRecords: true, mapsAsObjects: true, copyBuffers: true });
  const audit = createAudit(maxValues);
  return {
    encode: (value) => Buffer.from(encoder.encode(value)),
    decode(bytes) {
      audit(bytes);
      try {
        return unpackr.unpack(bytes) as unknown;
      } catch (error) {
        throw new LinkViolation(`The bytes cannot be decoded: ${messageOf(error)}`);
      }
    },
  };
}

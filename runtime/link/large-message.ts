import { createCodec } from './codec.ts';
import { LinkViolation } from './violation.ts';

/**
 * A message that is too large for a frame, as a byte sequence that successive connections can carry:
 *
 *     total 4 | head 4 | head's bytes | bodies, one after the other          (unsigned, big-endian)
 *
 * The head is one self-contained MessagePack value, `[message, places]`. The message has null in place of its large byte arrays, and
 * `places` gives the path and length of each. A body is therefore never encoded or copied as a whole: it is sent from the sender's buffer
 * and written to its final buffer at the receiver. The same message always gives the same bytes, so a resume can continue in the middle.
 */

/** Byte arrays of at least this size are sent outside the head. */
export const BODY_BYTES = 16 * 1024;
export const PREFIX_BYTES = 8;

export type BinaryPosition = readonly [path: readonly (string | number)[], bytes: number];

/** Reads a large message piece by piece. */
export interface LargeMessage {
  readonly done: boolean;
  /** The next piece, a view of at most `maxBytes` bytes. Not to be called when done. */
  read(maxBytes: number): Uint8Array;
}

/** The message's bytes from `offset` on. Throws `LinkViolation` if the peer cannot have received that many. */
export function openLargeMessage(message: unknown, offset: number): LargeMessage {
  const bodies: Uint8Array[] = [];
  const places: BinaryPosition[] = [];
  const head = createCodec().encode([detach(message, [0], bodies, places), places]);
  const total = bodies.reduce((sum, body) => sum + body.length, PREFIX_BYTES + head.length);
  if (offset >= total) throw new LinkViolation(`The peer claims ${offset} bytes of a message that has ${total}.`);
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt32BE(total, 0);
  prefix.writeUInt32BE(head.length, 4);
  const segments: Uint8Array[] = [Buffer.concat([prefix, head]), ...bodies];
  let segment = 0;
  let at = 0;

  function skip(bytes: number): void {
    let left = bytes;
    while (segment < segments.length) {
      const rest = (segments[segment]?.length ?? 0) - at;
      if (left < rest) {
        at += left;
        return;
      }
      left -= rest;
      segment += 1;
      at = 0;
    }
  }

  skip(offset);
  return {
    get done() {
      return segment === segments.length;
    },
    read(maxBytes) {
      const piece = (segments[segment] ?? prefix).subarray(at, at + maxBytes);
      skip(piece.length);
      return piece;
    },
  };
}

/**
 * Returns the message without its large byte arrays. Containers of such arrays are copied, and the rest is shared. `path` leads to the
 * value.
 */
function detach(value: unknown, path: (string | number)[], bodies: Uint8Array[], places: BinaryPosition[]): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Uint8Array) {
    if (value.length < BODY_BYTES) return value;
    bodies.push(value);
    places.push([[...path], value.length]);
    return null;
  }
  let copy: Record<string | number, unknown> | undefined;
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const field = (value as Record<string | number, unknown>)[key];
    path.push(key);
    const rest = detach(field, path, bodies, places);
    path.pop();
    if (rest === field) continue;
    copy ??= (Array.isArray(value) ? [...(value as unknown[])] : { ...value }) as Record<string | number, unknown>;
    copy[key] = rest;
  }
  return copy ?? value;
}

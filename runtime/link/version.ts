/**
 * Version negotiation: two ends use the highest protocol version that both support. The previous release's version is always supported, so
 * that agents and coordinators can be upgraded one after the other.
 *
 * - 1: one lane, no credit beyond the acknowledgement, and large messages block those after them.
 * - 2: two lanes, credit by consumption, and large bodies in resumable pieces.
 *
 * A peer of version 1 rejects a challenge with unknown fields, so the server encodes its range in the last eight bytes of the nonce, as TLS
 * 1.3 does (RFC 8446 section 4.1.3). Both signatures cover those bytes, so an intermediary cannot downgrade two newer ends.
 */
export interface VersionRange {
  readonly min: number;
  readonly max: number;
}

export const VERSIONS: VersionRange = { min: 1, max: 2 };

/** The version of a server whose nonce has no mark. */
export const FIRST_VERSION = 1;

const MARK = Buffer.from('CGLINK');
const MARKED_BYTES = MARK.length + 2;

/** The highest version that both know; undefined when there is none. */
export function commonVersion(one: VersionRange, other: VersionRange): number | undefined {
  const highest = Math.min(one.max, other.max);
  return highest >= Math.max(one.min, other.min) ? highest : undefined;
}

/** The server's nonce: unpredictable bytes, then its version range. */
export function markNonce(nonce: Uint8Array, { min, max }: VersionRange): Uint8Array {
  return Buffer.concat([nonce.subarray(0, nonce.length - MARKED_BYTES), MARK, Uint8Array.of(min, max)]);
}

/**
 * The version range of the server that sent this challenge. A server of version 1 sets no mark, and matches it by chance once in 2^48
 * times.
 */
export function rangeOf(challenge: { readonly protocol: number; readonly nonce: Uint8Array }): VersionRange {
  const tail = challenge.nonce.subarray(-MARKED_BYTES);
  const [min = 0, max = 0] = tail.subarray(MARK.length);
  if (MARK.equals(tail.subarray(0, MARK.length)) && min === challenge.protocol && min <= max) return { min, max };
  return { min: challenge.protocol, max: challenge.protocol };
}

/** Describes both version ranges for a refusal, so that the reader knows which end to update. At most 64 characters. */
export function noCommonVersion(server: VersionRange, client: VersionRange): `version: ${string}` {
  return `version: the server speaks ${span(server)}, the client ${span(client)}`;
}

function span({ min, max }: VersionRange): string {
  return min === max ? String(min) : `${min} to ${max}`;
}

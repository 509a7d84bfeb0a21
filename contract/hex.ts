/** Character codes of the digits. */
const CODES = Array.from('0123456789abcdef', (digit) => digit.charCodeAt(0));

/** The most bytes per `String.fromCharCode` call; each byte is two arguments. */
const MAX_BYTES_PER_CALL = 4_096;

/** A buffer of character codes that every call reuses: the input almost always has the length of a digest. */
const written: number[] = [];

/** Lower-case hex of bytes. Pure and safe in browsers. */
export function toHex(bytes: Uint8Array): string {
  if (bytes.length > MAX_BYTES_PER_CALL) return toHex(bytes.subarray(0, MAX_BYTES_PER_CALL)) + toHex(bytes.subarray(MAX_BYTES_PER_CALL));
  written.length = 2 * bytes.length;
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i] ?? 0;
    written[2 * i] = CODES[byte >>> 4] ?? 0;
    written[2 * i + 1] = CODES[byte & 15] ?? 0;
  }
  // This builds a flat string. Concatenating digits would build a rope, which is ten times as large until it is read.
  return String.fromCharCode(...written);
}

/** Value of a digit by its character code; 16 for everything else. */
const DIGITS = new Uint8Array(128).fill(16);
for (let value = 0; value < 16; value++) DIGITS[value.toString(16).charCodeAt(0)] = value;

/** Bytes of lower-case hex that a schema has checked already. @throws RangeError for anything else */
export function fromHex(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length >>> 1);
  let bad = text.length % 2;
  for (let i = 0; i < bytes.length; i++) {
    const high = DIGITS[text.charCodeAt(2 * i)] ?? 16;
    const low = DIGITS[text.charCodeAt(2 * i + 1)] ?? 16;
    bad |= (high | low) & 16;
    bytes[i] = (high << 4) | low;
  }
  if (bad !== 0) throw new RangeError('expected pairs of lower-case hex digits');
  return bytes;
}

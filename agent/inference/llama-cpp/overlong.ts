/**
 * UTF-8 forbids to write a character in more bytes than it needs (RFC 3629, section 3). The engine's grammars take such an overlong form
 * for its character all the same, unless that is ASCII, while its text has a U+FFFD for each byte. No grammar can forbid them, so an answer
 * with one is read as the grammar read it: otherwise it would be longer than its schema allows, or not of its pattern.
 */

/** In a text with one character for each byte. Not those of ASCII: a quotation mark must never come of other bytes. */
const WHOLE = /(?:\xe0[\x82-\x9f]|\xf0\x80[\x82-\xbf]|\xf0[\x81-\x8f][\x80-\xbf])[\x80-\xbf]/g;
const UNFINISHED = /(?:\xe0[\x82-\x9f]|\xf0[\x80-\x8f][\x80-\xbf]?)$/;

/**
 * The text of bytes with overlong forms among them. An unfinished one at the end is one U+FFFD, as any unfinished character is.
 *
 * @returns null where there is none
 */
export function readOverlong(bytes: Buffer): string | null {
  const given = bytes.toString('latin1');
  const mended = given.replace(WHOLE, shortestForm).replace(UNFINISHED, (form) => form.charAt(0));
  return mended === given ? null : Buffer.from(mended, 'latin1').toString('utf8');
}

function shortestForm(form: string): string {
  // The first byte of an overlong form has no bit of its character.
  const code = Buffer.from(form.slice(1), 'latin1').reduce((high, byte) => (high << 6) | (byte & 0x3f), 0);
  return Buffer.from(String.fromCodePoint(code)).toString('latin1');
}

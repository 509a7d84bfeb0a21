/**
 * UTF-8 forbids encoding a character in more bytes than it needs (RFC 3629, section 3). The engine's grammars still accept such an overlong
 * form as its character, unless that is ASCII, while its detokenizer writes U+FFFD for each byte. A grammar cannot forbid these forms, so
 * they are decoded as the grammar read them. Otherwise the text could violate its schema's length or pattern.
 */

/** Overlong forms in a Latin-1 string. Those of ASCII are excluded, so that other bytes can never become a quotation mark. */
const WHOLE = /(?:\xe0[\x82-\x9f]|\xf0\x80[\x82-\xbf]|\xf0[\x81-\x8f][\x80-\xbf])[\x80-\xbf]/g;
const UNFINISHED = /(?:\xe0[\x82-\x9f]|\xf0[\x80-\x8f][\x80-\xbf]?)$/;

/**
 * Decodes bytes that contain overlong forms. An unfinished form at the end becomes one U+FFFD, like any unfinished character.
 *
 * @returns null if there is no overlong form
 */
export function readOverlong(bytes: Buffer): string | null {
  const given = bytes.toString('latin1');
  const corrected = given.replace(WHOLE, shortestForm).replace(UNFINISHED, (form) => form.charAt(0));
  return corrected === given ? null : Buffer.from(corrected, 'latin1').toString('utf8');
}

function shortestForm(form: string): string {
  // The first byte of an overlong form carries no bits of the code point.
  const code = Buffer.from(form.slice(1), 'latin1').reduce((high, byte) => (high << 6) | (byte & 0x3f), 0);
  return Buffer.from(String.fromCodePoint(code)).toString('latin1');
}

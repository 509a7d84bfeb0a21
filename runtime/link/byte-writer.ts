const FIRST_BYTES = 128 * 1024;
/** More than any number, or the header of anything, takes. */
const HEADER_BYTES = 9;
/** Below this a loop is quicker than a call into Node. */
const SHORT_TEXT = 24;
/** Few texts of this length are all ASCII. */
const LONG_TEXT = 256;
const LONGEST_CHARACTER = 4;

/**
 * The plain values and the headers of MessagePack (https://github.com/msgpack/msgpack/blob/master/spec.md), one behind the other in a
 * buffer that grows. Each takes its shortest form, except that 0x40-0x7f are no numbers: those bytes name records.
 */
export class ByteWriter {
  #bytes = Buffer.allocUnsafeSlow(FIRST_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #at = 0;

  /** What was written: a view, which holds until more is written after `clear`. */
  written(): Uint8Array {
    return this.#bytes.subarray(0, this.#at);
  }

  /** Begins at the front again, and gives back what a large value made it take. */
  clear(): void {
    this.#at = 0;
    if (this.#bytes.length > FIRST_BYTES) this.#resize(FIRST_BYTES);
  }

  byte(byte: number): void {
    this.#reserve(1);
    this.#bytes[this.#at++] = byte;
  }

  /** What is no integer of 32 bits takes 64 bits of floating point. */
  number(value: number): void {
    this.#reserve(HEADER_BYTES);
    if (value >>> 0 === value) {
      if (value < 0x40) this.#bytes[this.#at++] = value;
      else this.#sized(0xcc, value < 0x100 ? 0 : value < 0x10000 ? 1 : 2, value);
    } else if (value >> 0 === value) {
      if (value >= -0x20) this.#bytes[this.#at++] = value;
      else this.#sized(0xd0, value >= -0x80 ? 0 : value >= -0x8000 ? 1 : 2, value);
    } else {
      this.#bytes[this.#at] = 0xcb;
      this.#view.setFloat64(this.#at + 1, value);
      this.#at += 9;
    }
  }

  /** A lone surrogate becomes U+FFFD. */
  text(text: string): void {
    if (text.length < SHORT_TEXT && this.#ascii(text)) return;
    const start = this.#at;
    // To count the bytes takes half as long as to write them. So each character is taken for one, and mostly that was right.
    if (text.length < LONG_TEXT && this.#utf8(text, text.length) === text.length) return;
    this.#at = start;
    this.#utf8(text, Buffer.byteLength(text));
  }

  binary(bytes: Uint8Array): void {
    this.#reserve(HEADER_BYTES + bytes.length);
    this.#counted(0xc4, bytes.length);
    this.#bytes.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  /** So many values follow. */
  array(length: number): void {
    this.#reserve(HEADER_BYTES);
    if (length < 0x10) this.#bytes[this.#at++] = 0x90 + length;
    else this.#sized(0xdb, length < 0x10000 ? 1 : 2, length);
  }

  /** So many keys follow, each with its value behind it: fewer than 65,536. */
  map(size: number): void {
    this.#reserve(HEADER_BYTES);
    this.#sized(0xdd, 1, size);
  }

  /** Writes a short text, unless it is not all ASCII. */
  #ascii(text: string): boolean {
    this.#reserve(1 + SHORT_TEXT);
    const bytes = this.#bytes;
    let at = this.#at;
    bytes[at++] = 0xa0 + text.length;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      if (code > 0x7f) return false;
      bytes[at++] = code;
    }
    this.#at = at;
    return true;
  }

  /** Answers the bytes that the text took: more than `length` when that is too few for it. */
  #utf8(text: string, length: number): number {
    this.#reserve(HEADER_BYTES + length + LONGEST_CHARACTER);
    if (length < 0x20) this.#bytes[this.#at++] = 0xa0 + length;
    else this.#counted(0xd9, length);
    const written = this.#bytes.write(text, this.#at, length + LONGEST_CHARACTER);
    this.#at += written;
    return written;
  }

  #counted(family: number, count: number): void {
    this.#sized(family, count < 0x100 ? 0 : count < 0x10000 ? 1 : 2, count);
  }

  /** The first bytes of a family follow one another as its integer has 8, 16 or 32 bits: `width` is 0, 1 or 2. */
  #sized(family: number, width: 0 | 1 | 2, value: number): void {
    const at = this.#at + 1;
    this.#bytes[at - 1] = family + width;
    if (width === 0) this.#bytes[at] = value;
    else if (width === 1) this.#view.setUint16(at, value);
    else this.#view.setUint32(at, value);
    this.#at = at + (1 << width);
  }

  #reserve(bytes: number): void {
    if (this.#at + bytes > this.#bytes.length) this.#resize(2 * (this.#at + bytes));
  }

  #resize(size: number): void {
    const bytes = Buffer.allocUnsafeSlow(size);
    this.#bytes.copy(bytes, 0, 0, this.#at);
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer);
  }
}

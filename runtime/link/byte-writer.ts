const FIRST_BYTES = 128 * 1024;
/** An upper bound for the size of any number or header. */
const HEADER_BYTES = 9;
/** Below this length, a loop is faster than a call into Node. */
const SHORT_TEXT = 24;
/** Few texts of this length are all ASCII. */
const LONG_TEXT = 256;
const MAX_CHARACTER_BYTES = 4;

/**
 * Writes MessagePack scalars and headers (https://github.com/msgpack/msgpack/blob/master/spec.md) to a growing buffer. Each takes its
 * shortest form, except that 0x40-0x7f are not used for numbers, because those bytes name records.
 */
export class ByteWriter {
  #bytes = Buffer.allocUnsafeSlow(FIRST_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #at = 0;

  /** A view of the written bytes. It is valid until the next write after `clear`. */
  written(): Uint8Array {
    return this.#bytes.subarray(0, this.#at);
  }

  /** Resets the buffer, and shrinks it if a large value made it grow. */
  clear(): void {
    this.#at = 0;
    if (this.#bytes.length > FIRST_BYTES) this.#resize(FIRST_BYTES);
  }

  byte(byte: number): void {
    this.#reserve(1);
    this.#bytes[this.#at++] = byte;
  }

  /** Anything but a 32-bit integer is written as a 64-bit float. */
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
    // Counting the bytes takes half as long as writing them, so assume one byte per character, which is usually right.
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

  /** Writes the header of an array. */
  array(length: number): void {
    this.#reserve(HEADER_BYTES);
    if (length < 0x10) this.#bytes[this.#at++] = 0x90 + length;
    else this.#sized(0xdb, length < 0x10000 ? 1 : 2, length);
  }

  /** Writes the header of a map with fewer than 65,536 entries. */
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

  /** Returns the number of bytes of the text, which exceeds `length` if that was too small. */
  #utf8(text: string, length: number): number {
    this.#reserve(HEADER_BYTES + length + MAX_CHARACTER_BYTES);
    if (length < 0x20) this.#bytes[this.#at++] = 0xa0 + length;
    else this.#counted(0xd9, length);
    const written = this.#bytes.write(text, this.#at, length + MAX_CHARACTER_BYTES);
    this.#at += written;
    return written;
  }

  #counted(family: number, count: number): void {
    this.#sized(family, count < 0x100 ? 0 : count < 0x10000 ? 1 : 2, count);
  }

  /** The type bytes of a family are consecutive for 8, 16 and 32 bits, which is `width` 0, 1 and 2. */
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

import { isUtf8 } from 'node:buffer';

import { WIN } from '#runtime/os/windows/declarations.ts';
import { loadWin32 } from '#runtime/os/windows/win32.ts';

/**
 * Converts what a Windows program prints to UTF-8, which all readers of logs expect. Into a pipe, cmd.exe writes the OEM code page, C and
 * Python programs write the ANSI code page, and `cmd /u` writes UTF-16. One stream may mix them, so each line is judged by itself.
 */

const UTF16_LINE_END = Buffer.from('\r\n', 'utf16le');
const MAX_HELD_BYTES = 64 * 1024;

/** The bytes as text in the machine's OEM code page and in its ANSI code page. */
function readingsOf(bytes: Buffer): string[] {
  return [WIN.CP_OEMCP, WIN.CP_ACP].map((codePage) => {
    const wide = Buffer.alloc(2 * bytes.length);
    return wide.toString('utf16le', 0, 2 * loadWin32().call('MultiByteToWideChar', codePage, 0, bytes, bytes.length, wide, bytes.length));
  });
}

/** Returns a function that converts the next bytes of one stream. Without an argument it returns what it has held back. */
export function createLogDecoder(readings: (bytes: Buffer) => string[] = readingsOf): (bytes?: Uint8Array) => Buffer {
  let buffered = Buffer.alloc(0);
  function convert(line: Buffer): Buffer {
    if (isUtf8(line)) return line;
    // The wrong code page gives symbols and capitals where text has small letters.
    const letters = (text: string): number => text.match(/[\p{Ll}\p{Lo}]/gu)?.length ?? 0;
    return Buffer.from(readings(line).reduce((best, text) => (letters(text) > letters(best) ? text : best)));
  }
  return (next) => {
    const bytes = Buffer.concat([buffered, next ?? Buffer.alloc(0)]);
    buffered = Buffer.alloc(0);
    if (bytes.length % 2 === 0 && bytes.includes(UTF16_LINE_END)) return Buffer.from(new TextDecoder('utf-16le').decode(bytes));
    if (isUtf8(bytes) || bytes.includes(0)) return bytes;
    const lines = (bytes.toString('latin1').match(/[^\r\n]*[\r\n]*/g) ?? []).filter(Boolean).map((line) => Buffer.from(line, 'latin1'));
    // The last line is held back if it may end in the middle of a multi-byte character.
    const isOpen = next !== undefined && (bytes.at(-1) ?? 0) >= 0x80 && (lines.at(-1)?.length ?? 0) < MAX_HELD_BYTES;
    if (isOpen) buffered = lines.pop() ?? buffered;
    return Buffer.concat(lines.map(convert));
  };
}

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { readLines } from '#sdk/client/pack/read-lines.ts';
import { refusalOf } from '#tests/support/packed-jobs.ts';

async function read(bytes: Buffer, chunkBytes = 65_536): Promise<string[]> {
  const chunks = Array.from({ length: Math.ceil(bytes.length / chunkBytes) }, (_, n) =>
    bytes.subarray(n * chunkBytes, (n + 1) * chunkBytes),
  );
  return (await Array.fromAsync(readLines({ name: 'a.txt', bytes: chunks }))).flat();
}

const ENCODINGS: Readonly<Record<string, (text: string) => Buffer>> = {
  'UTF-8': (text) => Buffer.from(text),
  'UTF-8 with a BOM': (text) => Buffer.from(`\ufeff${text}`),
  'UTF-16LE': (text) => Buffer.from(text, 'utf16le'),
  'UTF-16LE with a BOM': (text) => Buffer.from(`\ufeff${text}`, 'utf16le'),
  'UTF-16BE': (text) => Buffer.from(text, 'utf16le').swap16(),
  'UTF-16BE with a BOM': (text) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
};
const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');

describe('the text reader', () => {
  it.each(Object.entries(ENCODINGS))('reads %s with any line end, wherever the chunks are cut', async (_name, encode) => {
    const lines = Array.from({ length: 30 }, (_, n) => (n % 7 === 3 ? '' : `row ${n}, Zürich € 東京 😀`));
    const ends = fc.constantFrom('\n', '\r\n', '\r');
    await fc.assert(
      fc.property(ends, fc.boolean(), fc.integer({ min: 1, max: 40 }), async (end, endsLastLine, chunkBytes) => {
        expect(await read(encode(lines.join(end) + (endsLastLine ? end : '')), chunkBytes)).toEqual(lines);
      }),
      { numRuns: 20 },
    );
  });

  it('names the line of another encoding in a later chunk, and how to convert it', async () => {
    expect(await refusalOf(read(latin1(`${'a\r\n'.repeat(300)}\xfc\r\n`), 7))).toMatchObject({
      message: 'line 301 of a.txt is not UTF-8',
      fix: expect.stringMatching(/CSV UTF-8.*iconv/),
    });
  });

  it('drops the byte order marks of joined files, and a final Ctrl-Z', async () => {
    expect(await read(Buffer.from('\ufeffa\r\n\ufeffb\r\n\x1a'))).toEqual(['a', 'b']);
  });

  it.each<[string, Buffer]>([
    ['line 3 of a.txt is not UTF-8', latin1('\xc3\xbc\nb\n\xfc\n')],
    // Windows-1252, Windows-1250, Windows-1251, Mac Roman, and a cut character.
    ...['Z\xfcrich', '\xa3\xf3d\x9f', '\xcc\xee\xf1\xea\xe2\xe0', 'K\x9aln', 'sch\xc3'].map((text): [string, Buffer] => [
      'line 2 of a.txt is not UTF-8',
      latin1(`city\n${text}`),
    ]),
    ['line 2 of a.txt contains a NUL byte: the file is binary, or mixes UTF-16 with another encoding', latin1('name\na\0b\n')],
    ['a.txt is UTF-16 that is damaged or cut off, in line 2 or later', latin1('\xff\xfea\0\n\0b')],
    ['a.txt is UTF-32', latin1('\xff\xfe\0\0a\0\0\0')],
    ['a.txt is a spreadsheet or ZIP archive, not a text file', latin1('PK\x03\x04\x14\0')],
    ['a.txt is compressed with gzip', latin1('\x1f\x8b\x08\0')],
  ])('refuses with: %s', async (message, bytes) => {
    expect(await refusalOf(read(bytes))).toMatchObject({ code: 'BAD_SPEC', message });
  });
});

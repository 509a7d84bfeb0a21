import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { readLines } from '#sdk/client/pack/read-lines.ts';
import { refusalOf } from '#tests/support/packed-jobs.ts';

async function read(bytes: Buffer, chunkBytes = 65_536): Promise<{ lines: string[]; warnings: string[] }> {
  const chunks = Array.from({ length: Math.ceil(bytes.length / chunkBytes) }, (_, n) =>
    bytes.subarray(n * chunkBytes, (n + 1) * chunkBytes),
  );
  const result = { lines: [] as string[], warnings: [] as string[] };
  for await (const batch of readLines({ name: 'a.txt', bytes: chunks, warn: (text) => result.warnings.push(text) }))
    result.lines.push(...batch);
  return result;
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
        expect(await read(encode(lines.join(end) + (endsLastLine ? end : '')), chunkBytes)).toEqual({ lines, warnings: [] });
      }),
      { numRuns: 20 },
    );
  });

  it('reads Windows-1252, and shows the first guess', async () => {
    expect(await read(latin1('city\nZ\xfcrich\n\x93\x805\x94\ncr\xe9\xe9\xa0\xbb'))).toEqual({
      lines: ['city', 'Zürich', '“€5”', 'créé\u00a0»'],
      warnings: ['a.txt is not UTF-8 and was read as Windows-1252. Line 2 has "Zürich"; if that is wrong, save the file as UTF-8'],
    });
  });

  it.each(['Muñoz', '5 µm', '£5', '«CAFÉ»', '»groß«', '1\u00a0000', 'café', 'voilà', 'SÃO', 'PÅ', 'IRMÃ é'])(
    'reads %s in a short table that Excel saved as Windows-1252',
    async (value) => {
      expect((await read(latin1(`a\r\n${value}\r\n`))).lines).toEqual(['a', value]);
    },
  );

  it('drops the byte order marks of joined files, and a final Ctrl-Z', async () => {
    expect((await read(Buffer.from('\ufeffa\r\n\ufeffb\r\n\x1a'))).lines).toEqual(['a', 'b']);
  });

  it.each<[string, Buffer]>([
    ['line 3 of a.txt is not UTF-8, unlike line 1: the file mixes encodings', latin1('\xc3\xbc\nb\n\xfc\n')],
    ['line 2 of a.txt is UTF-8, unlike line 1: the file mixes encodings', latin1('\xfc\n\xc3\xbc\n')],
    ['line 2 of a.txt is neither UTF-8 nor Windows-1252', latin1('city\n\xcc\xee\xf1\xea\xe2\xe0\n')],
    ['line 1 of a.txt is neither UTF-8 nor Windows-1252', latin1('Z\x81rich\n')],
    ...['M\x9fller', 'caf\x8e', 'B\x82ziers'].map((text): [string, Buffer] => [
      'line 1 of a.txt is neither UTF-8 nor Windows-1252',
      latin1(text),
    ]),
    ['line 1 of a.txt starts a Macintosh text, which is not UTF-8', latin1('city\rK\x9aln\rUlm\r')],
    ...['Köln, schö', 'it’s “x”', 'Łódź', 'a 😀 b 😀'].map((text): [string, Buffer] => [
      expect.stringMatching(/^line 1 of a.txt is (UTF-8 only in part|neither)/),
      Buffer.from(text).subarray(0, -1),
    ]),
    ...['sch\xc3', 'a \xe6\x97', 'a \xe6', 'a \xf0\x9f\x98', 'sch\xc3\nb\n', 'it\xe2\x80,1\nz\xc5,2\n', '\xbcber\n'].map(
      (text): [string, Buffer] => ['line 1 of a.txt has a UTF-8 character that is cut off, or is not UTF-8', latin1(text)],
    ),
    ['line 2 of a.txt contains a NUL byte: the file is binary, or mixes UTF-16 with another encoding', latin1('name\na\0b\n')],
    ['a.txt is UTF-16 that is damaged or cut off, in line 2 or later', latin1('\xff\xfea\0\n\0b')],
    ['a.txt is UTF-32', latin1('\xff\xfe\0\0a\0\0\0')],
    ['a.txt is a spreadsheet or ZIP archive, not a text file', latin1('PK\x03\x04\x14\0')],
    ['a.txt is compressed with gzip', latin1('\x1f\x8b\x08\0')],
  ])('refuses with: %s', async (message, bytes) => {
    expect(await refusalOf(read(bytes))).toMatchObject({ code: 'BAD_SPEC', message });
  });
});

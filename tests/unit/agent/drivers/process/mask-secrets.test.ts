import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { createMasker, maskText } from '#agent/drivers/process/mask-secrets.ts';

function maskChunks(chunks: readonly (string | Uint8Array)[], values: readonly string[]): string[] {
  const masker = createMasker(values);
  return [...chunks.map((chunk) => masker.write(Buffer.from(chunk))), masker.end()].map((bytes) => Buffer.from(bytes).toString('latin1'));
}

describe('masking', () => {
  it('holds back only what may become a secret, and releases it at the end', () => {
    expect(maskChunks(['plain\n', 'a hun', 'ter2 b', ' hunt'], ['hunter2'])).toEqual(['plain\n', 'a ', '*** b', ' ', 'hunt']);
  });

  it('masks a value that is split inside a character', () => {
    const bytes = [...Buffer.from('<pässwörd>')].map((byte) => Uint8Array.of(byte));
    expect(maskChunks(bytes, ['pässwörd']).join('')).toBe('<***>');
  });

  it('leaves no part of values that overlap or contain each other', () => {
    expect(maskText('1 abcdef 2 abcd-long 3 abcdabcd', ['abcd', 'cdef', 'abcd-long'])).toBe('1 *** 2 *** 3 ******');
  });

  it('masks a value in JSON, in a URL, in base64 and line by line', () => {
    const value = 'first "line"\n}\nsecond/line';
    const printed = [JSON.stringify(value), encodeURIComponent(value), btoa(`${value}\n`), '> second/line }'];
    expect(printed.map((text) => maskText(text, [value]))).toEqual(['"***"', '***', '***UK', '> *** }']);
  });

  it.each(['me', 'you', 'user'])('masks a password in the basic authentication of %s', (name) => {
    expect(maskText(btoa(`${name}:correct-horse-battery`), ['correct-horse-battery'])).toMatch(/^\w{4,7}\*{3}[\w=]{0,3}$/);
  });

  it.each([64, 76])('masks a long value in base64 with lines of %i characters', (width) => {
    const value = 'token-0123456789'.repeat(9);
    expect(maskText(btoa(`${value}\n`).replaceAll(new RegExp(`.{${width}}`, 'g'), '$&\n'), [value])).toMatch(/^\*{3}\n?Cg==$/);
  });

  it('masks a value as Python’s json.dumps and urlencode write it', () => {
    expect(maskText(String.raw`"p\u00e4ss word!" key=p%C3%A4ss+word%21`, ['päss word!'])).toBe('"***" key=***');
  });

  it('gives the same result however the stream is split', async () => {
    const word = (minLength: number) => fc.string({ unit: fc.constantFrom('a', 'b'), minLength, maxLength: 6 });
    await fc.assert(
      fc.property(fc.array(word(4), { minLength: 1, maxLength: 3 }), fc.array(word(0), { maxLength: 10 }), (values, chunks) => {
        const masked = maskChunks(chunks, values).join('');
        expect(masked).toBe(maskText(chunks.join(''), values));
        expect(values.filter((value) => masked.includes(value))).toEqual([]);
      }),
      { numRuns: 500 },
    );
  });
});

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { readOverlong } from '#agent/inference/llama-cpp/text/overlong.ts';
import { createTextDecoder } from '#agent/inference/llama-cpp/text/text-decoder.ts';

const sixBits = (code: number, from: number): number => 0x80 | ((code >> from) & 0x3f);
const inThree = (code: number): number[] => [0xe0, sixBits(code, 6), sixBits(code, 0)];
const inFour = (code: number): number[] => [0xf0, sixBits(code, 12), sixBits(code, 6), sixBits(code, 0)];

function byteByByte(bytes: readonly number[]): string {
  const decoder = createTextDecoder((ids) => readOverlong(Buffer.from(ids)) ?? Buffer.from(ids).toString());
  return bytes.map((byte) => decoder.push(byte)).join('') + decoder.end();
}

describe('overlong forms', () => {
  it('decode to their characters, and nothing is emitted until they are complete', async () => {
    const written = (max: number, write: (code: number) => number[]) =>
      fc.integer({ min: 0x80, max }).map((code) => ({ text: String.fromCodePoint(code), bytes: write(code) }));
    const proper = fc.string({ unit: 'binary' }).map((text) => ({ text, bytes: [...Buffer.from(text)] }));
    await fc.assert(
      fc.property(fc.array(fc.oneof(proper, written(0x7ff, inThree), written(0xd7ff, inFour))), (parts) => {
        expect(byteByByte(parts.flatMap(({ bytes }) => bytes))).toBe(parts.map(({ text }) => text).join(''));
      }),
      { numRuns: 1000, seed: 20261225 },
    );
  });

  it('never become ASCII', () => {
    for (let code = 0; code < 0x80; code++) expect(byteByByte([...inThree(code), ...inFour(code)])).toMatch(/^\uFFFD+$/);
  });
});

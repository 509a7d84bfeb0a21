import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { MIB } from '#contract/primitives.ts';
import { type Chunk, ChunkList, listOfFixedChunks, maxListBytes } from '#runtime/chunks/chunk-list.ts';
import { describeChunks } from '#runtime/chunks/cut-chunks.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { seededBytes } from '#tests/support/seeded-bytes.ts';

const BYTES = seededBytes(12 * MIB);
const chunksOf = (list: ChunkList): Chunk[] => Array.from({ length: list.length }, (_, index) => list.at(index) ?? []).flat();

describe('cutting by content', () => {
  it('lists the hash of each chunk and of the whole, and cuts as stored lists were cut', async () => {
    const { ref, list } = await describeChunks([BYTES]);
    expect(ref).toEqual({ sha256: sha256Hex(BYTES), size: BYTES.length });
    for (const { offset, size, sha256 } of chunksOf(list)) expect(sha256Hex(BYTES.subarray(offset, offset + size))).toBe(sha256);
    expect(list.bytes.length).toBeLessThanOrEqual(maxListBytes(BYTES.length));
    expect(chunksOf(list).map(({ size }) => size)).toMatchInlineSnapshot(`
      [
        858099,
        936790,
        1075600,
        808079,
        1099448,
        863510,
        1357442,
        975192,
        1431921,
        891932,
        879796,
        1269203,
        135900,
      ]
    `);
  });

  it('gives the same list however the stream is divided', async () => {
    const bytes = BYTES.subarray(0, 4 * MIB);
    const { list } = await describeChunks([bytes]);
    const nearCuts = fc.constantFrom(768 * 1024, ...chunksOf(list).map(({ offset }) => offset));
    const place = fc.oneof(
      fc.nat(bytes.length),
      fc.tuple(nearCuts, fc.integer({ min: -70, max: 70 })).map(([at, by]) => Math.max(0, at + by)),
    );
    const property = fc.property(fc.array(place, { maxLength: 30 }), async (places) => {
      const borders = [0, ...places.toSorted((a, b) => a - b)];
      const divided = await describeChunks(borders.map((at, n) => bytes.subarray(at, borders[n + 1])));
      expect(divided.list.bytes.equals(list.bytes)).toBe(true);
    });
    await fc.assert(property, { seed: 65, numRuns: 12 });
  });

  it('changes only the chunks around an insertion', async () => {
    const { list } = await describeChunks([BYTES]);
    const edited = await describeChunks([BYTES.subarray(0, 3 * MIB), Buffer.from('inserted'), BYTES.subarray(3 * MIB)]);
    expect(chunksOf(edited.list).filter((chunk) => list.offsetOf(chunk) === null)).toHaveLength(1);
  });

  it('bounds the chunks of bytes that never match', async () => {
    expect(chunksOf((await describeChunks([Buffer.alloc(9 * MIB)])).list).map(({ size }) => size)).toEqual([4 * MIB, 4 * MIB, MIB]);
  });
});

describe('a chunk list', () => {
  const list = listOfFixedChunks(seededBytes(3 * 32), 25, 10);

  it('names the chunks that cover a range', () => {
    const offsets = (start: number, end: number) => {
      const chunks = list.covering(start, end);
      return Array.from({ length: chunks.length }, (_, index) => chunks.at(index)?.offset);
    };
    expect([offsets(0, 25), offsets(10, 20), offsets(9, 11), offsets(24, 25), offsets(5, 5)]).toEqual([
      [0, 10, 20],
      [10],
      [0, 10],
      [20],
      [],
    ]);
  });

  it('is refused if it is malformed or for another size', () => {
    expect(() => new ChunkList(list.bytes, 26)).toThrow('the chunks add up to 25 bytes');
    expect(() => new ChunkList(list.bytes.subarray(0, -1), 25)).toThrow('not a chunk list');
    expect(() => listOfFixedChunks(Buffer.alloc(32), 9 * MIB, 9 * MIB)).toThrow('expected 1 to');
  });
});

import { buffer } from 'node:stream/consumers';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { type ChunkList, ChunkListWriter } from '#runtime/chunks/chunk-list.ts';
import { type ChunkSource, copyOf, fetchSpan } from '#runtime/chunks/fetch-chunks.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { seededBytes } from '#tests/support/seeded-bytes.ts';

const CHUNK = 1_000;
const BYTES = seededBytes(10 * CHUNK);

function listOf(bytes: Buffer): ChunkList {
  const writer = new ChunkListWriter();
  for (let at = 0; at < bytes.length; at += CHUNK) writer.add(CHUNK, sha256Hex(bytes.subarray(at, at + CHUNK)));
  return writer.finish();
}
const LIST = listOf(BYTES);

/** Yields pieces that ignore the borders of chunks, in one buffer, and records the requested ranges. */
function sourceOf(bytes: Buffer, failsAt = Infinity): Pick<ChunkSource, 'read'> & { size: number; ranges: number[][]; read: Read } {
  const ranges: number[][] = [];
  function* read(start: number, end: number): Generator<Uint8Array> {
    ranges.push([start, end]);
    const piece = Buffer.alloc(333);
    for (let at = start; at < Math.min(end, bytes.length); at += piece.length) {
      if (at >= failsAt) throw new Error('the connection broke');
      yield piece.subarray(0, bytes.copy(piece, 0, at, end));
    }
  }
  return { size: bytes.length, ranges, read };
}
type Read = (start: number, end: number) => Iterable<Uint8Array>;

const withFlipped = (at: number): Buffer => Buffer.from(BYTES).fill((BYTES[at] ?? 0) ^ 1, at, at + 1);
const fetched = (origin: ChunkSource, copies: ChunkSource[] = [], start = 0, end = BYTES.length): Promise<Buffer> =>
  buffer(fetchSpan(LIST, start, end, { origin, copies: () => copies }));

describe('fetching chunks', () => {
  it('asks the origin only for what no copy has, in as few ranges as possible', async () => {
    const earlier = Buffer.concat([BYTES.subarray(6 * CHUNK), BYTES.subarray(0, 3 * CHUNK)]);
    const origin = sourceOf(BYTES);
    expect(await fetched(origin, [copyOf(listOf(earlier), sourceOf(earlier))])).toEqual(BYTES);
    expect(origin.ranges).toEqual([[3 * CHUNK, 6 * CHUNK]]);
  });

  it('takes only the damaged chunk of a copy from the origin, and reports it', async () => {
    const [origin, failures] = [sourceOf(BYTES), [] as unknown[]];
    expect(await fetched(origin, [{ ...sourceOf(withFlipped(4_500)), onFailure: (error) => failures.push(error) }])).toEqual(BYTES);
    expect(origin.ranges).toEqual([[4 * CHUNK, 5 * CHUNK]]);
    expect(failures).toMatchObject([{ message: 'the range at byte 4000 does not match its hash' }]);
  });

  it('gives the right bytes of any range, whatever the copies deliver', async () => {
    const place = fc.nat(BYTES.length);
    const copy = fc.oneof(
      place.map((at) => sourceOf(withFlipped(Math.min(at, BYTES.length - 1)))),
      place.map((at) => sourceOf(BYTES.subarray(0, at))),
      place.map((at) => sourceOf(BYTES, at)),
    );
    const property = fc.property(fc.array(copy, { maxLength: 3 }), place, place, async (copies, a, b) => {
      const [start, end] = [Math.min(a, b), Math.max(a, b)];
      expect((await fetched(sourceOf(BYTES), copies, start, end)).equals(BYTES.subarray(start, end))).toBe(true);
    });
    await fc.assert(property, { seed: 65, numRuns: 100 });
  });

  it('fails if the origin is wrong, short or broken', async () => {
    await expect(fetched(sourceOf(withFlipped(2_001)))).rejects.toThrow('the range at byte 2000 does not match its hash');
    await expect(fetched(sourceOf(BYTES.subarray(0, 2_500)))).rejects.toThrow('the range at byte 2000 is incomplete');
    await expect(fetched(sourceOf(BYTES, 5_000))).rejects.toThrow('the connection broke');
  });
});

import { deflateRawSync, gzipSync } from 'node:zlib';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { BLOCK_BYTES, decodedBody, toBlocks } from '#runtime/net/deflate-blocks.ts';
import { LinkSpeed } from '#runtime/net/link-speed.ts';
import { MeasuredDownload, measuredUpload } from '#runtime/net/measured-transfer.ts';
import { fixedParts, joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

const text = (size: number) => Buffer.from(seededBytes(size).join(' ')).subarray(0, size);
const decoded = (wire: Uint8Array, maxBytes: number, piece = 1_000) => decodedBody(fixedParts([wire], piece), 'deflate-blocks', maxBytes);

function block(bytes: Uint8Array, isDeflated: boolean) {
  const head = Buffer.alloc(4);
  head.writeUInt32LE(2 * bytes.length + Number(isDeflated));
  return Buffer.concat([head, bytes]);
}

describe('a compressed body', () => {
  it('gives its bytes back, however they and the blocks are cut', async () => {
    const size = fc.oneof(fc.nat(10_000), fc.integer({ min: BLOCK_BYTES - 1, max: BLOCK_BYTES + 1 }));
    const parts = fc.array(fc.tuple(size, fc.boolean()), { maxLength: 4 });
    const property = fc.property(parts, fc.integer({ min: 101, max: 70_000 }), async (sizes, piece) => {
      const source = sizes.map(([bytes, isText]) => (isText ? text(bytes) : seededBytes(bytes)));
      const whole = Buffer.concat(source);
      expect((await joinChunks(decoded(await joinChunks(toBlocks(source)), whole.length, piece))).equals(whole)).toBe(true);
    });
    await fc.assert(property, { numRuns: 20 });
    expect(await joinChunks(decoded(await joinChunks(toBlocks([text(5_000)])), 5_000, 1))).toEqual(text(5_000));
  });

  it('keeps a single other byte in a run of equal blocks', async () => {
    const whole = Buffer.alloc(6 * BLOCK_BYTES - 1).fill(1, 3 * BLOCK_BYTES - 1, 3 * BLOCK_BYTES);
    expect((await joinChunks(decoded(await joinChunks(toBlocks([whole])), whole.length))).equals(whole)).toBe(true);
  });

  it('is about as small as with gzip -1, and adds only its heads to random bytes', async () => {
    const words = text(4 * BLOCK_BYTES);
    expect((await joinChunks(toBlocks([words]))).length).toBeLessThan(1.05 * gzipSync(words, { level: 1 }).length);
    expect((await joinChunks(toBlocks([seededBytes(4 * BLOCK_BYTES)]))).length).toBe(4 * (BLOCK_BYTES + 4));
  });

  const zeros = (size: number) => block(deflateRawSync(Buffer.alloc(size)), true);
  it.each([
    ['a block above the size', zeros(10_001), 10_000],
    ['blocks whose sum is above the size', Buffer.concat([zeros(6_000), zeros(6_000)]), 10_000],
    ['plain bytes above the size', block(seededBytes(101), false), 100],
    ['a block above the limit of blocks', zeros(BLOCK_BYTES + 1), 10 * BLOCK_BYTES],
    ['a short block before another', Buffer.concat([zeros(4_095), zeros(100)]), 10_000],
    ['an empty block', zeros(0), 100],
    ['a cut block', zeros(6_000).subarray(0, -1), 10_000],
    ['a cut head', Buffer.alloc(2, 1), 100],
    ['bytes that are not deflate', block(Buffer.alloc(20, 0xff), true), 100],
  ])('never inflates beyond its declared size: %s', async (_, wire, maxBytes) => {
    let received = 0;
    async function read() {
      for await (const piece of decoded(wire, maxBytes)) received += piece.length;
    }
    await expect(read()).rejects.toMatchObject({ code: 'BAD_REQUEST' });
    expect(received).toBeLessThanOrEqual(maxBytes);
  });
});

it('transfers are compressed until the link has been fast, and again after two slow ones', async () => {
  const link = new LinkSpeed();
  async function compresses() {
    const { sentBytes } = await measuredUpload(link, { size: 30_000, bytes: [text(30_000)] }, (body) => joinChunks(body));
    return [sentBytes < 30_000, 'x-corpgrid-accept' in new MeasuredDownload(link, 30_000).headers];
  }
  expect(await compresses()).toEqual([true, true]);
  link.record(1e6, 10);
  link.record(1e6, 200);
  link.record(1_000, 200);
  expect(await compresses()).toEqual([false, false]);
  link.record(1e6, 200);
  expect(await compresses()).toEqual([true, true]);
});

it('finds a fast link behind slow compression, and spends little on probes of a slow one', () => {
  const size = 4e6;
  function sentBytes(plainBytesPerMs: number): number {
    const link = new LinkSpeed();
    return Array.from({ length: 200 }, () => {
      const bytes = link.shouldCompress(size) ? size / 4 : size;
      link.record(bytes, bytes / (bytes === size ? plainBytesPerMs : 5_000), size);
      return bytes;
    }).reduce((sum, bytes) => sum + bytes);
  }
  expect(sentBytes(100_000)).toBeGreaterThan(0.85 * 200 * size);
  expect(sentBytes(5_000)).toBeLessThan((1.05 * 200 * size) / 4);
});

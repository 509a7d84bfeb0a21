import { createHash } from 'node:crypto';

import { describe, expect, it } from 'vitest';

import { CHUNK_BYTES, chunkCount, chunkHashes, HASH_BYTES } from '#actors/services/models/chunk-hashes.ts';

const file = Buffer.alloc(2 * CHUNK_BYTES + 5, 'abcdefg');

function hashes(size: number) {
  return chunkHashes(Array.from({ length: Math.ceil(file.length / size) }, (_, n) => file.subarray(n * size, (n + 1) * size)));
}

describe('hashes of chunks', () => {
  it('are the SHA-256 of each 8 MiB, the last one shorter', async () => {
    const expected = [0, 1, 2].map((n) =>
      createHash('sha256')
        .update(file.subarray(n * CHUNK_BYTES, (n + 1) * CHUNK_BYTES))
        .digest(),
    );
    expect(await hashes(file.length)).toEqual(Buffer.concat(expected));
    expect(chunkCount(file.length) * HASH_BYTES).toBe(3 * 32);
  });

  it('do not depend on how the stream is split', async () => {
    expect(await hashes(1_000_003)).toEqual(await hashes(file.length));
    expect(await hashes(CHUNK_BYTES)).toEqual(await hashes(file.length));
  });

  it('are empty for empty input', async () => {
    expect(await chunkHashes([])).toHaveLength(0);
  });
});

import { hash } from 'node:crypto';

import { expect, it } from 'vitest';

import { hashChunk } from '#runtime/chunks/hash-chunk.ts';

it('a chunk of zeros does not lend its hash to one with another byte or size', async () => {
  const zeros = (size = 40_000) => Buffer.alloc(size);
  const others = [0, 1, 39_999].map((at) => zeros().fill(1, at, at + 1));
  for (const bytes of [zeros(), zeros(), ...others, zeros().fill(1), zeros(40_001), zeros()])
    expect(await hashChunk(bytes)).toBe(hash('sha256', bytes));
});

import { expect, it } from 'vitest';

import { freeBytes } from '#runtime/chunks/free-bytes.ts';

it('frees a large buffer, but not the pool of small ones', () => {
  const small = Buffer.from('small');
  const large = Buffer.alloc(1_000_000);
  for (const { buffer } of [small, large]) freeBytes(new Uint8Array(buffer));
  expect([small.toString(), large.length]).toEqual(['small', 0]);
});

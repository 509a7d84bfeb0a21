import { expect, it } from 'vitest';

import { packTimes } from '#sdk/client/pack/pack-times.ts';
import { Packing } from '#sdk/client/pack/packing.ts';

it.each([
  [250_000, 6, true],
  [250_001, 6, false],
  [8_000, 2_000, true],
  [8_400, 2_000, false],
])('keeps the times of %i files with paths of %i bytes: %s', (count, length, isKept) => {
  const packing = new Packing('/');
  for (let n = 0; n < count; n++) packing.times.set(String(n).padStart(6, '0').padEnd(length, 'x'), 1);
  expect(packTimes(packing, true) !== undefined).toBe(isKept);
  if (!isKept) expect(() => packTimes(packing)).toThrow('too many files to keep their modification times');
});

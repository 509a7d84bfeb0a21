import { expect, it } from 'vitest';

import { fixedParts } from '#runtime/chunks/fixed-parts.ts';

it.each([
  [[], []],
  [
    ['a', '', 'b', 'cd'],
    ['abc', 'd'],
  ],
  [
    ['a', 'bcdefgh', 'i'],
    ['abc', 'def', 'ghi'],
  ],
])('turns the chunks %j into the parts %j', async (chunks, parts) => {
  const bytes = chunks.map((text) => Buffer.from(text));
  expect(await Array.fromAsync(fixedParts(bytes, 3), String)).toEqual(parts);
});

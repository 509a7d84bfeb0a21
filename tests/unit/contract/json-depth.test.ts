import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { isTextTooDeep, isTooDeep } from '#contract/json-depth.ts';

it('finds the same depth in a text as in its value', async () => {
  const property = fc.property(fc.jsonValue(), fc.integer({ min: 196, max: 201 }), (value, levels) => {
    const text = `${'["[\\"{\\\\",'.repeat(levels)}${JSON.stringify(value)}${']'.repeat(levels)}`;
    expect(isTextTooDeep(text)).toBe(isTooDeep(JSON.parse(text)));
  });
  await fc.assert(property, { seed: 94 });
});

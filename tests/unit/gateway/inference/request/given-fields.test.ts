import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

import { givenFields } from '#gateway/inference/request/given-fields.ts';

const Small = z.int().min(0).max(3);
const Body = z.strictObject({
  first: Small,
  second: Small.nullish(),
  third: Small.default(2),
  fourth: z.array(Small).min(1).optional(),
  fifth: z.strictObject({ inner: Small }),
});

const value = fc.oneof(
  fc.integer({ min: -1, max: 4 }),
  fc.constant(null),
  fc.array(fc.integer({ min: 2, max: 4 })),
  fc.constant({ inner: 1 }),
);
const name = fc.constantFrom('first', 'second', 'third', 'fourth', 'fifth', 'sixth', 'first,fifth', '');
const body = fc.oneof(
  { weight: 9, arbitrary: fc.array(fc.tuple(name, value)).map((given) => Object.fromEntries(given)) },
  { weight: 1, arbitrary: value },
);

describe('a schema that checks only the given fields', () => {
  it('gives the same result as the full schema, whatever it checked before', async () => {
    const parse = givenFields(Body);
    await fc.assert(
      fc.property(body, (given) => {
        const { success, data, error } = Body.safeParse(given);
        const narrow = parse(given);
        expect(narrow.success).toBe(success);
        expect(narrow.data).toEqual(data);
        expect(narrow.error?.issues).toEqual(error?.issues);
      }),
      { numRuns: 2_000 },
    );
  });

  it('gives the same result after more field sets than it caches', () => {
    const names = Array.from({ length: 8 }, (_, n) => `field${n}`);
    const Wide = z.strictObject(Object.fromEntries(names.map((field) => [field, Small.optional()])));
    const parse = givenFields(Wide);
    for (let set = 0; set < 2 ** names.length; set++) {
      const given = Object.fromEntries(names.flatMap((field, n) => ((set >> n) & 1 ? [[field, n]] : [])));
      expect(parse(given).error?.issues).toEqual(Wide.safeParse(given).error?.issues);
    }
  });
});

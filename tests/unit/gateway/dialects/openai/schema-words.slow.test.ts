import { Ajv2020 } from 'ajv/dist/2020.js';
import addFormats from 'ajv-formats';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { UnsupportedSchema } from '#contract/inference/grammar/json-schema.ts';
import { jsonSchemaGrammar } from '#tests/support/json-schema-grammar.ts';
import { wordOf } from '#tests/unit/contract/inference/grammar/gbnf-matcher.ts';

/** For any schema, an independent JSON Schema validator must accept the strings that its grammar generates. */

const ajv = new Ajv2020({ strict: false, multipleOfPrecision: 9 });
addFormats.default(ajv);

const PATTERNS = [
  'x+', '^ab.*$', '^[a-z]{2,5}$', String.raw`^\d{3}-\d{4}$`, '(^|,)b($|,)', String.raw`^(?!.*\.\.)[a-z.]+$`, String.raw`^\S+ \S+$`, '^(foo|bar)?$', '[^a-z]', String.raw`"\\`,
  String.raw`^[A-Za-z0-9_'+\-]+@(?:[A-Za-z0-9][A-Za-z0-9\-]*\.)+[A-Za-z]{2,}$`, String.raw`^(?=.*\d)(?=.*[a-z]).{4,8}$`,
]; // prettier-ignore
const FORMATS = ['date', 'time', 'date-time', 'duration', 'uuid', 'email', 'hostname', 'ipv4', 'ipv6', 'uri'];
const maybe = <T>(value: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> => fc.option(value, { nil: undefined });
const small = fc.integer({ min: 0, max: 6 });
const bound = fc.oneof(fc.integer({ min: -1_200, max: 1_200 }), fc.constantFrom(0, 0.1, -0.5, 99.95, 1e-7, 1e21, -1e21));
const name = fc.constantFrom('a', 'b', 'c d', 'é"');

const { schema } = fc.letrec<{ schema: object }>((tie) => ({
  schema: fc.oneof(
    { depthSize: 'small', withCrossShrink: true },
    fc.record({ type: fc.constant('string'), minLength: maybe(small), maxLength: maybe(fc.integer({ min: 4, max: 30 })), pattern: maybe(fc.constantFrom(...PATTERNS)) }),
    fc.record({ type: fc.constant('string'), format: fc.constantFrom(...FORMATS) }),
    fc.record({ type: fc.constantFrom('number', 'integer'), minimum: maybe(bound), exclusiveMaximum: maybe(bound), multipleOf: maybe(fc.constantFrom(0.01, 0.1, 1, 5, 7, 100)) }),
    fc.record({ type: fc.constantFrom('number', 'integer'), exclusiveMinimum: maybe(bound), maximum: maybe(bound) }),
    fc.constantFrom({ type: 'boolean' }, { type: ['null', 'boolean'] }, { enum: ['x', 2, null, { a: [1] }] }, { const: 'é"\\' }, {}),
    fc.record({ type: fc.constant('array'), items: tie('schema'), minItems: maybe(small), maxItems: maybe(fc.integer({ min: 3, max: 7 })) }),
    fc.record({ type: fc.constant('array'), prefixItems: fc.array(tie('schema'), { minLength: 1, maxLength: 3 }), items: maybe(tie('schema')), minItems: maybe(small) }),
    fc.record({
      type: fc.constant('object'), properties: fc.dictionary(name, tie('schema'), { maxKeys: 3 }), required: maybe(fc.uniqueArray(name, { maxLength: 2 })),
      additionalProperties: maybe(fc.oneof(fc.boolean(), tie('schema'))),
    }),
    fc.record({ anyOf: fc.array(tie('schema'), { minLength: 1, maxLength: 3 }) }),
    fc.record({ allOf: fc.array(tie('schema'), { minLength: 2, maxLength: 2 }) }),
  ),
})); // prettier-ignore

it('strings that a strict schema’s grammar generates are valid for another validator', async () => {
  let written = 0;
  await fc.assert(
    fc.property(schema, fc.iterator(fc.double({ min: 0, max: 0.999, noNaN: true }), { minLength: Infinity }), (drawn, chances) => {
      const given = JSON.parse(JSON.stringify(drawn)) as object;
      let grammar: string;
      try {
        grammar = jsonSchemaGrammar(given);
      } catch (error) {
        if (error instanceof UnsupportedSchema) return;
        throw error;
      }
      const isValid = ajv.compile(given);
      const random = (): number => chances.next().value;
      for (let n = 0; n < 5; n++) {
        const word = wordOf(grammar, random);
        const why = `${word} of ${JSON.stringify(given)}`;
        expect(isValid(JSON.parse(word)), why).toBe(true);
        written += 1;
      }
    }),
    { numRuns: 1_500, seed: 20261222 },
  );
  expect(written).toBeGreaterThan(3_000);
});

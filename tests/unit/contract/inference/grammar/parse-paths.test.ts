import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { AmbiguousSchema } from '#contract/inference/grammar/json-schema.ts';
import { jsonSchemaGrammar } from '#tests/support/json-schema-grammar.ts';

import { matches } from './gbnf-matcher.ts';

const SELF = { $ref: '#' };
const NULL = { type: 'null' };
const range = (length: number): number[] => Array.from({ length }, (_, n) => n);
const object = (properties: object, required = Object.keys(properties)): object => ({ type: 'object', properties, required });
const arrays = (items: object): object => ({ anyOf: [NULL, ...[1, 2, 3].map((minItems) => ({ type: 'array', items, minItems }))] });

/** The same ambiguity, nested so often without recursion. */
function nested(levels: number): object {
  const $defs = Object.fromEntries(range(levels).map((n) => [`d${n}`, arrays(n === 0 ? NULL : { $ref: `#/$defs/d${n - 1}` })]));
  return { $ref: `#/$defs/d${levels - 1}`, $defs };
}

describe('a schema whose parse paths multiply', () => {
  it.each(
    Object.entries({
      'arrays that differ in minItems': arrays(SELF),
      'the same without recursion': nested(12),
      'a discriminator behind the recursive property': { anyOf: [NULL, ...['+', '*'].map((op) => object({ left: SELF, op: { const: op } }))] },
      'discriminators that overlap': { anyOf: [NULL, ...[['a', 'b'], ['b', 'c']].map((ops) => object({ op: { enum: ops }, left: SELF }))] },
      'a discriminator beside any string': { anyOf: [NULL, object({ op: { const: 'a' }, x: SELF }), object({ op: { type: 'string' }, x: SELF })] },
      'optional discriminators': { anyOf: ['a', 'b'].map((op) => object({ op: { const: op }, left: SELF }, [])) },
      'a declared property beside additional ones': { anyOf: [object({ x: SELF }), { type: 'object', additionalProperties: SELF }] },
      'a tuple beside a list': { anyOf: [{ type: 'array', prefixItems: [NULL, SELF] }, { type: 'array', items: SELF }, NULL] },
      'thousands of optional properties': object(Object.fromEntries(range(2_000).map((n) => [`p${n}`, NULL])), []),
    }), // prettier-ignore
  )('is refused when strict: %s', (_what, schema) => {
    expect(() => jsonSchemaGrammar(schema)).toThrow(AmbiguousSchema);
  });

  const ask = (schema: object, strict: boolean): ReturnType<typeof parseChatRequest> => {
    const format = { type: 'json_schema', json_schema: { name: 's', schema, strict } };
    return parseChatRequest({ model: 'm', messages: [{ role: 'user', content: 'x' }], response_format: format }, () => 1);
  };

  it('is refused with the limit and a fix', () => {
    expect(() => ask(arrays(SELF), true)).toThrow(/more than 1024 of its alternatives.*'const'/);
  });

  it('is enforced as its type alone when not strict, also by engines that take the schema', () => {
    const { request } = ask(object({ tree: arrays({ $ref: '#/properties/tree' }) }), false);
    expect(request.jsonSchema).toBe('{"type":"object"}');
    expect(['{"tree":1}', '[]'].map((text) => matches(request.grammar ?? '', text))).toEqual([true, false]);
  });
});

it.each(
  Object.entries({
    'a recursive union with a leading discriminator': { anyOf: [NULL, ...['+', '*'].map((op) => object({ op: { const: op }, left: SELF, right: SELF }))] },
    'a discriminator behind a shared scalar': { anyOf: [NULL, ...['+', '*'].map((op) => object({ id: { type: 'string' }, op: { const: op }, x: SELF }))] },
    'branches with different property names': { anyOf: [NULL, ...['and', 'or'].map((op) => object({ [op]: { type: 'array', items: SELF } }))] },
    'tagged tuples': { anyOf: [NULL, ...['+', '*'].map((op) => ({ type: 'array', prefixItems: [{ const: op }, SELF, SELF] }))] },
    'any JSON value': { anyOf: [NULL, { type: 'string' }, { type: 'array', items: SELF }, { type: 'object', additionalProperties: SELF }] },
    'the same branch twice': { type: 'array', items: { anyOf: [SELF, SELF, NULL] } },
    'an ambiguity that is nested a few times': nested(4),
    'a union of 300 tagged objects': { anyOf: range(300).map((n) => object({ kind: { const: `k${n}` }, next: { anyOf: [SELF, NULL] } })) },
    'an enum of 10,000 values': { enum: range(10_000).map((n) => `value ${n}`) },
    '500 optional properties': object(Object.fromEntries(range(500).map((n) => [`p${n}`, NULL])), []),
  }), // prettier-ignore
)('a strict schema is accepted with %s', (_what, schema) => {
  expect(jsonSchemaGrammar(schema)).toMatch(/^root ::= /);
});

it('a long enum with shared prefixes allows its values and no others', async () => {
  const value = fc.oneof(fc.nat(200), fc.string({ unit: fc.constantFrom('a', 'b', '"', '\\', '😀', '😁'), maxLength: 4 }));
  await fc.assert(
    fc.property(fc.array(value, { minLength: 40, maxLength: 80 }), fc.array(value), (listed, others) => {
      const grammar = jsonSchemaGrammar({ enum: listed });
      for (const one of [...listed, ...others]) expect(matches(grammar, JSON.stringify(one))).toBe(listed.includes(one));
    }),
    { numRuns: 10 },
  );
});

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { CLIENT_JSON, parseExactJson } from '#contract/inference/exact-json.ts';
import { Gbnf } from '#contract/inference/grammar/gbnf.ts';
import { SchemaWriter } from '#contract/inference/grammar/json-schema.ts';
import { withEscapes } from '#contract/inference/grammar/unicode-escapes.ts';
import { jsonSchemaGrammar } from '#tests/support/json-schema-grammar.ts';

import { matches, wordOf } from './gbnf-matcher.ts';

const RUNS = { seed: 1, numRuns: 100 };
const double = fc.oneof(
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  fc.integer().map((n) => n / 7_000),
);
const long = fc.bigInt(-(2n ** 70n), 2n ** 70n);
const grammarOf = (schema: string): string => jsonSchemaGrammar(parseExactJson(schema));

describe('a grammar changes no valid value:', () => {
  it('any JSON, with or without escapes', async () => {
    const grammar = grammarOf('{}');
    const property = fc.property(fc.jsonValue({ stringUnit: 'binary', maxDepth: 2 }), double, long, (value, real, integer) => {
      const text = `[${JSON.stringify(value)},${real},${integer}]`;
      return matches(grammar, text) && matches(grammar, withEscapes(text));
    });
    await fc.assert(property, RUNS);
  });

  it('exactly the integers and multiples between 64-bit bounds', async () => {
    const property = fc.property(long, fc.bigInt(25n, 2n ** 70n), long, fc.constantFrom(1n, 2n, 25n), (min, span, other, step) => {
      const max = min + span;
      const grammar = grammarOf(`{"type":"integer","minimum":${min},"allOf":[{"exclusiveMaximum":${max}}],"multipleOf":${step}}`);
      for (const n of [min - 1n, min, max - 1n, max, other, other - (other % step)])
        expect(matches(grammar, String(n)), String(n)).toBe(n >= min && n < max && n % step === 0n);
    });
    await fc.assert(property, RUNS);
  });

  it('exactly the doubles between two bounds, in both notations', async () => {
    const draws = fc.iterator(fc.noBias(fc.nat(999)), { minLength: Infinity });
    const property = fc.property(double, double, double, draws, (min, max, other, random) => {
      fc.pre(min < max);
      const grammar = jsonSchemaGrammar({ type: 'number', exclusiveMinimum: min, maximum: max });
      const isValid = (n: number): boolean => n > min && n <= max;
      for (const n of [min, max, other, min / 2 + max / 2, max * (1 + Number.EPSILON)])
        for (const text of n === 0 ? ['0'] : [String(n), n.toExponential()]) expect(matches(grammar, text), text).toBe(isValid(n));
      expect(Number(wordOf(grammar, () => Number(random.next().value) / 1_000))).toSatisfy(isValid);
    });
    await fc.assert(property, RUNS);
  });

  it.each([undefined, '^[^aé]*$', '^[a-zà-ÿ]+$', String.raw`^\S.?$`])('exactly the short strings of the pattern %s', async (pattern) => {
    const grammar = jsonSchemaGrammar({ type: 'string', pattern, maxLength: 2 });
    const unit = fc.constantFrom('a', 'b', 'é', 'ÿ', 'Ā', '한', '🙂', '\u001b', '\u007f', '\b', '\n', '"');
    const property = fc.property(fc.array(unit, { maxLength: 3 }), (characters) => {
      const json = JSON.stringify(characters.join(''));
      const isValid = characters.length <= 2 && new RegExp(pattern ?? '', 'u').test(characters.join(''));
      expect([matches(grammar, json), matches(grammar, withEscapes(json))]).toEqual([isValid, isValid]);
    });
    await fc.assert(property, RUNS);
    for (const broken of ['"\\ud83d"', '"\\ude42"', '"\\u00e"', '"\u001b"']) expect(matches(grammar, broken), broken).toBe(false);
  });

  it.each([
    ['{"type":"integer","enum":[1846512345678901234]}', '1846512345678901234', '1846512345678901200'],
    ['{"type":"integer","format":"int64"}', '9223372036854775807', '9223372036854775808'],
    ['{"type":"array","maxItems":2,"items":{"enum":["José"]}}', '["Jos\\u00e9"]', '["Jos\\u00e8"]'],
    ['{"type":"number","exclusiveMaximum":1}', '0.9999999999999999', '0.99999999999999999'],
    ['{"type":"number"}', '1.7976931348623157e+308', '1e309'],
  ])('%s has %s, but not %s', (schema, good, bad) => {
    expect([good, bad].map((text) => matches(grammarOf(schema), text))).toEqual([true, false]);
  });
});

it.each([
  [{ type: 'object', properties: { a: { type: 'string', format: 'date' } }, additionalProperties: false }, []],
  [{ type: 'object', properties: { a: { type: 'string', format: 'email' } } }, ['narrowed=additionalProperties', 'narrowed=format']],
  [{ type: 'array', prefixItems: [{}], uniqueItems: true }, ['unenforced=uniqueItems', 'narrowed=prefixItems']],
  [{ minimum: 1, not: {} }, ['unenforced=not', 'narrowed=type']],
])('the grammar of %j notes %j', (schema, notes) => {
  const gbnf = new Gbnf();
  new SchemaWriter(gbnf, schema, false).write();
  expect([...gbnf.notes]).toEqual(notes);
});

it('a request keeps the digits of its calls, and its other numbers and its strings stay as they are', () => {
  const input = String.raw`{"a":[-1846512345678901234,0.10000000000000000001],"b\"":"\\","c":"x:1846512345678901234"}`;
  const body = parseExactJson(`{"seed":1846512345678901234,"input":${input}}`, CLIENT_JSON);
  expect(JSON.stringify(body)).toBe(`{"seed":1846512345678901200,"input":${input}}`);
});

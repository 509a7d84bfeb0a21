import { expect, it } from 'vitest';

import { jsonSchemaGrammar } from '#tests/support/json-schema-grammar.ts';

import { matches } from './gbnf-matcher.ts';

/** llama.cpp refuses a repetition if its count times the rules of the repeated group reaches 2,000. These groups have two rules. */
function largestRepetition(grammar: string): number {
  const found = grammar.matchAll(/(\)?)\{(\d+),(\d*)\}/g);
  return Math.max(...Array.from(found, ([, group, min, max]) => Number(max || min) * (group === '' ? 1 : 2)));
}

const text = (length: number): string => JSON.stringify('a'.repeat(length));
const list = (length: number): string => JSON.stringify(Array.from({ length }, () => null));

it.each([
  [{ type: 'string', maxLength: 2_000 }, text(2_000), text(2_001)],
  [{ type: 'string', minLength: 2_000 }, text(2_000), text(1_999)],
  [{ type: 'array', items: { type: 'null' }, maxItems: 1_024 }, list(1_024), list(1_025)],
])("%j stays within llama.cpp's limit on repetitions", (schema, longest, wrong) => {
  const grammar = jsonSchemaGrammar(schema);
  expect(largestRepetition(grammar)).toBeLessThan(2_000);
  expect([matches(grammar, longest), matches(grammar, wrong)]).toEqual([true, false]);
});

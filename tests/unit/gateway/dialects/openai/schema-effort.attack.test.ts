import { describe, expect, it } from 'vitest';

import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { answerGrammar, UnsupportedAnswer } from '#contract/inference/grammar/answer-grammar.ts';
import { combined, jsonOf } from '#contract/inference/grammar/combined-schema.ts';
import { Effort, TooComplex } from '#contract/inference/grammar/effort.ts';
import { Gbnf } from '#contract/inference/grammar/gbnf.ts';
import { SchemaWriter, UnsupportedSchema } from '#contract/inference/grammar/json-schema.ts';
import { jsonSchemaGrammar } from '#tests/support/json-schema-grammar.ts';
import { matches } from '#tests/unit/contract/inference/grammar/gbnf-matcher.ts';

/** Schemas are compiled on the thread that serves all requests. */

/** An object with two members, each of which is `child`. */
function tree(child: object): object {
  const node = { type: 'object', properties: { left: child, right: { description: 'the other', ...child } }, additionalProperties: false };
  return { $ref: '#/$defs/Node', $defs: { Node: node } };
}

describe('a tree whose branches are merged', () => {
  it.each([
    ['allOf', { allOf: [{ $ref: '#/$defs/Node' }] }],
    ['a reference with a keyword beside it', { $ref: '#/$defs/Node', type: 'object' }],
    ['anyOf with a keyword beside it', { type: 'object', anyOf: [{ $ref: '#/$defs/Node' }] }],
    ['allOf of the whole', { allOf: [{ $ref: '#' }] }],
  ])('is written once and not once for each branch: %s', (_how, child) => {
    const grammar = jsonSchemaGrammar(tree(child));
    expect(grammar.length).toBeLessThan(5_000);
    expect(matches(grammar, '{"left":{"right":{}},"right":{"left":{"left":{}}}}')).toBe(true);
    expect(matches(grammar, '{"left":{"right":1}}')).toBe(false);
  });

  it.each([{ allOf: [{ $ref: '#' }] }, { $ref: '#' }, { anyOf: [{ $ref: '#' }, { type: 'null' }] }])('%j is left-recursive, which no engine supports', (schema) => {
    expect(() => jsonSchemaGrammar(schema)).toThrow(/refers to itself/);
    expect(matches(jsonSchemaGrammar(schema, false), 'null')).toBe(true);
  }); // prettier-ignore
});

it('one schema under many spellings of its reference is written once', () => {
  const $defs = { abc: { enum: Array.from({ length: 4_000 }, (_, at) => `value ${at}`) } };
  const stepsOf = (...pointers: string[]): number => {
    const effort = new Effort();
    const anyOf = pointers.map(($ref) => ({ $ref }));
    new SchemaWriter(new Gbnf(effort), { $defs, anyOf }, true).write();
    return new Effort().left - effort.left;
  };
  const once = stepsOf('#/$defs/abc');
  expect(once).toBeGreaterThan(100);
  expect(stepsOf('#/$defs/abc', '#/$defs/%61bc', '#/$defs/a%62c', '#/$defs/ab%63', '#/%24defs/abc')).toBeLessThan(once + 20);
});

describe('a schema that expands beyond the limit', () => {
  /** Doubles with each level: a required member without its own schema gets that of additional members. */
  let doubling: object = { type: 'null' };
  for (let level = 0; level < 18; level++) doubling = { type: 'object', required: ['a', 'b'], additionalProperties: doubling };

  it('is refused, strict or not', () => {
    for (const isStrict of [true, false]) expect(() => jsonSchemaGrammar(doubling, isStrict)).toThrow(UnsupportedSchema);
    const toolUse = { tools: [{ name: 'f', parameters: JSON.stringify(doubling) }], choice: 'auto' as const, parallel: true };
    expect(() => answerGrammar({ toolUse, toolSchemas: [{ schema: doubling, isStrict: false }] })).toThrow(UnsupportedAnswer);
  });

  it('uses one work budget, also for merged parts', () => {
    const effort = new Effort();
    const wide = { properties: Object.fromEntries(Array.from({ length: 1_000 }, (_, at) => [`a${at}`, {}])) };
    let joined = 0;
    expect(() => {
      for (; joined < 5_000; joined++) combined(wide, { properties: { b: {} } }, effort);
    }).toThrow(TooComplex);
    expect(joined).toBeGreaterThan(50);
  });

  it('produces no more output than its work budget allows', () => {
    const long = Array.from({ length: 1_000 }, (_, at) => `value ${at}`);
    expect(
      jsonOf(
        Array.from({ length: 20 }, () => long),
        new Effort(),
      ),
    ).toHaveLength(20 * (JSON.stringify(long).length + 1) + 1);
    expect(() =>
      jsonOf(
        Array.from({ length: 100_000 }, () => long),
        new Effort(),
      ),
    ).toThrow(TooComplex);
    const named = { properties: Object.fromEntries(Array.from({ length: 1_000 }, (_, at) => [`a${at}`, true])) };
    expect(() => jsonSchemaGrammar({ type: 'object', allOf: [named, { additionalProperties: { enum: long } }] })).toThrow(/too large/);
  });

  it('is refused if long lists are intersected again for each member', () => {
    const required = Array.from({ length: 1_000 }, (_, at) => `a${at}`);
    const wide = Object.fromEntries(Array.from({ length: 5_000 }, (_, at) => [`x${at}`, 1]));
    for (const additionalProperties of [
      { enum: required },
      wide,
      { type: 'object', required },
      { type: 'string', pattern: 'x'.repeat(50_000) },
    ])
      expect(() => jsonSchemaGrammar({ type: 'object', required, additionalProperties }, false)).toThrow(/too large/);
  });

  it('is refused when it has more levels than the stack', () => {
    const schema = JSON.parse(`{"enum":[${'['.repeat(50_000)}${']'.repeat(50_000)}]}`) as unknown;
    expect(() => jsonSchemaGrammar(schema)).toThrow(UnsupportedSchema);
  });

  it('is refused for its length before it is processed', () => {
    const schema = { type: 'string', unknown: true, description: 'x'.repeat(200_001) };
    const ask = { model: 'm', messages: [{ role: 'user', content: 'hi' }] };
    const format = { type: 'json_schema', json_schema: { name: 's', strict: true, schema } };
    expect(() => parseChatRequest({ ...ask, response_format: format }, () => 1)).toThrow(/200,000 characters/);
    const tools = [{ type: 'function', function: { name: 'f', strict: true, parameters: schema } }];
    expect(() => parseChatRequest({ ...ask, tools }, () => 1)).toThrow(/200,000 characters/);
  });
});

it('thousands of system messages are merged in one pass', () => {
  const messages = Array.from({ length: 10_000 }, () => ({ role: 'system', content: 'x'.repeat(2_500) }));
  expect(() => parseChatRequest({ model: 'm', messages }, () => 1)).toThrow(/too large|characters/);
});

import { expect, it } from 'vitest';

import { callsAsText } from '#contract/inference/tool-text.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { openReply } from '#gateway/inference/reply.ts';
import { schemaViolation } from '#gateway/inference/schema-violation.ts';

const UNIQUE = { type: 'array', uniqueItems: true };
const DIGITS = { type: 'grammar', grammar: { syntax: 'regex', definition: String.raw`(?P<number>\d+)` } };
const formatOf = (schema: object): object => ({ response_format: { type: 'json_schema', json_schema: { schema } } });
const toolOf = (strict: boolean): object => ({
  tools: [{ type: 'function', function: { name: 'f', strict, parameters: { type: 'object', properties: { v: { type: 'integer' } } } } }],
});
const call = (given: string): string => callsAsText([{ name: 'f', arguments: given }]);
const parse = (fields: object) => parseChatRequest({ model: 'm', messages: [{ role: 'user', content: 'Go.' }], ...fields }, () => 1);

/** The reply's error, or `ok`. */
async function outcomeOf(fields: object, text: string, finish: 'stop' | 'length' = 'stop'): Promise<string> {
  const sink = { started() {}, text() {}, finished() {} };
  const reply = openReply({ choices: 1, n: 1, sink, request: parse(fields).request, refused: ({ reason }) => new Error(reason) });
  const choice = reply.sinkOf(0);
  for (const character of text) choice.text(character, 1, []);
  choice.ended({ finish, device: 'd', promptTokens: 5, completionTokens: text.length, cachedTokens: 0 });
  const end = await reply.over;
  expect(end.usage.completionTokens).toBe(text.length);
  return end.ok ? 'ok' : String(end.error);
}

it.each([
  ["reply violates its schema ('uniqueItems' at #)", formatOf(UNIQUE), '[1, 1]'],
  ["'uniqueItems'", formatOf(UNIQUE), '<think>Hm.</think>\n\n[1, 1]'],
  ['not JSON: "Two."', formatOf(UNIQUE), 'Two.'],
  ['not JSON', { ...formatOf(UNIQUE), stop: [','] }, '[1'],
  ["'pattern' cannot be checked", formatOf({ pattern: '(' }), '"a"'],
  ['its references', formatOf({ items: { $ref: 'other.json' } }), '[1]'],
  ["'pattern' at #/input", { tools: [{ type: 'custom', custom: { name: 'f', format: DIGITS } }] }, call('{"input": "1a"}')],
  ["strict tool f violates its schema ('type' at #/v)", toolOf(true), call('{"v": "a"}')],
])('a finished reply fails with %s', async (reason, fields, text) => expect(await outcomeOf(fields, text)).toContain(reason));

it.each([
  ['fits', formatOf(UNIQUE), '<think>[1, 1]</think>\n\n[1, 2]', 'stop'],
  ['has reached its limit', formatOf(UNIQUE), '[1, 1', 'length'],
  ['has ended inside its reasoning', formatOf(UNIQUE), '<think>Hm', 'stop'],
  ['calls a tool in place of an answer', { ...formatOf(UNIQUE), ...toolOf(true) }, call('{"v": 1}'), 'stop'],
  ['has invalid arguments for a tool that is not strict', toolOf(false), call('{"v": "a"}'), 'stop'],
] as const)('a reply that %s passes', async (_title, fields, text, finish) => expect(await outcomeOf(fields, text, finish)).toBe('ok'));

it('a schema that is too ambiguous for a grammar is checked as a whole', async () => {
  const branches = Array.from({ length: 4 }, (_, at) => ({ type: 'array', items: { $ref: '#' }, maxItems: at + 1 }));
  const fields = formatOf({ type: 'array', anyOf: branches });
  expect(parse(fields).request.jsonSchema).toBe('{"type":"array"}');
  expect([await outcomeOf(fields, '[[]]'), await outcomeOf(fields, '[1]')]).toEqual(['ok', expect.stringContaining('violates')]);
});

it('no keyword of a checked schema is reported as unenforced', () => expect(parse(formatOf(UNIQUE)).schemaNotes).toEqual([]));

it.each([
  [{ pattern: String.raw`^\d{4}$` }, '1234', '123'],
  [{ maxLength: 1 }, '😀', 'ab'],
  [{ format: 'date' }, '2024-02-29', '2023-02-29'],
  [{ type: ['integer', 'null'] }, null, 0.5],
  [{ multipleOf: 0.1, exclusiveMinimum: 0 }, 0.3, 0],
  [{ anyOf: [{ const: { a: 1 } }, { enum: [2] }] }, { a: 1 }, 3],
  [{ prefixItems: [{ type: 'string' }], items: false }, ['a'], ['a', 1]],
  [{ properties: { a: { $ref: '#' } }, additionalProperties: false }, { a: {} }, { a: { b: 1 } }],
  [{ allOf: [{ required: ['a'] }] }, { a: 1 }, {}],
  [{ items: [{ type: 'string' }], additionalItems: false }, ['a'], ['a', 1]],
  [{ uniqueItems: true }, [1, 2], [1, 1]],
  [{ pattern: String.raw`^a\_$` }, 'a_', 'a'],
  [{ pattern: '(?i)^(?P<word>[a-z]+)$' }, 'Ab', '1'],
  [{ pattern: String.raw`\A\p{L}\-[a\-c]\\A\Z` }, 'é--\\A', 'é-b\\A'],
  [{ pattern: String.raw`^[\w-.]+{$` }, 'a-{', 'a'],
  [{ items: { $ref: 'Age' }, $defs: { a: { $id: 'Age', type: 'integer' }, b: { $id: 'Age' } } }, [1], ['a']],
  [{ items: { $ref: '#age' }, $defs: { a: { $anchor: 'age', type: 'integer' } } }, [1], ['a']],
  [{ type: 'string', enum: ['a'], nullable: true }, null, 'b'],
  [{ anyOf: [{ type: 'string' }, { type: 'number' }], nullable: true }, null, true],
  [{ oneOf: [{ type: 'string' }, { type: 'null' }], nullable: true }, null, 1],
  [{ oneOf: [{ type: 'number', nullable: true }, { minimum: 5 }], nullable: true }, null, 7],
  [{ allOf: [{ type: 'string' }], nullable: true }, null, 1],
  [{ $ref: '#/$defs/a', nullable: true, $defs: { a: { type: 'string' } } }, null, 1],
  [{ format: 'date-time' }, '2024-01-02T03:04:00', '2023-02-29T03:04:00'],
  [{ format: 'time' }, '09:30:00', '25:30:00'],
  [{ format: 'duration' }, 'PT1H5.5S', 'PT'],
  [{ pattern: String.raw`^\w+ [\w-]+$` }, 'José Núñez-Gil', 'José !'],
  [{ pattern: '^[[:digit:]]{2}$' }, '12', ':]]'],
  [{ pattern: String.raw`^\pL$` }, 'é', 'pL'],
  [{ exclusiveMaximum: 2 ** 63 }, 2 ** 63 - 1, 2 ** 64],
  [{ minimum: 0, exclusiveMinimum: true }, 0.5, 0],
  [{ $schema: 'http://json-schema.org/draft-06/schema#', type: 'string' }, 'a', 1],
  [{ properties: { a: { $id: 'same', required: true }, b: { $id: 'same', type: 'null' } } }, { a: {} }, { b: 1 }],
  [{ properties: { a: {}, $id: { type: 'null' } } }, { a: 1 }, { $id: 1 }],
  [{ required: null, properties: { a: { maximum: null }, b: { const: null } } }, { a: 5, b: null }, { b: 0 }],
  [{ const: { required: true } }, { required: true }, {}],
  [{ enum: [{ $id: 'a' }] }, { $id: 'a' }, {}],
  [{ properties: { required: true, format: {} }, additionalProperties: false }, { required: 1, format: 2 }, { other: 1 }],
  [{ type: 'string', format: 'regex' }, '(', 1],
  [{ pattern: '^(a+)+$' }, 'a', `${'a'.repeat(60)}b`],
])('the schema %j is checked', (schema, valid, invalid) => {
  const violations = [valid, invalid].map((value) => schemaViolation(JSON.stringify(value), JSON.stringify(schema)));
  expect(violations).toEqual([undefined, expect.any(String)]);
});

it('checks a recursive union whose tag follows its children', () => {
  const branches = Array.from('abcdefgh', (op) => ({ type: 'object', properties: { arg: { $ref: '#' }, op: { const: op } } }));
  const schema = JSON.stringify({ anyOf: [...branches, { type: 'integer' }] });
  const nested = (leaf: string): string => `${'{"arg":'.repeat(20)}${leaf}${',"op":"h"}'.repeat(20)}`;
  expect(schemaViolation(nested('1'), schema)).toBeUndefined();
  expect(schemaViolation(nested('true'), schema)).toContain(' at #');
});

it.each(['(?i)may|june', String.raw`\p{Lu}\p{Ll}+`, String.raw`\bMay\b`])(
  'the input of a custom tool is checked against %s, which no grammar enforces',
  async (definition) => {
    const tools = [{ type: 'custom', custom: { name: 'f', format: { type: 'grammar', grammar: { syntax: 'regex', definition } } } }];
    expect(await outcomeOf({ tools }, call('{"input": "May"}'))).toBe('ok');
    expect(await outcomeOf({ tools }, call('{"input": "May 7"}'))).toContain("'pattern' at #/input");
  },
);

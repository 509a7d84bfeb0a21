import { describe, expect, it } from 'vitest';

import { MAX_GRAMMAR } from '#contract/inference/generation.ts';
import { answerGrammar, type ToolSchema } from '#contract/inference/grammar/answer-grammar.ts';
import { UnsupportedSchema } from '#contract/inference/grammar/json-schema.ts';
import { ToolCallReader } from '#contract/inference/tool-call-reader.ts';
import { jsonSchemaGrammar } from '#tests/support/json-schema-grammar.ts';

import { matches } from './gbnf-matcher.ts';

const PERSON = {
  type: 'object',
  properties: { name: { type: 'string', maxLength: 4 }, age: { type: 'integer', minimum: 0, maximum: 120 }, tags: { type: 'array', items: { enum: ['a', 1, null] }, maxItems: 2 } },
  required: ['name', 'age'],
  additionalProperties: false,
}; // prettier-ignore
const LIST = { $ref: '#/$defs/list', $defs: { list: { type: 'object', properties: { next: { anyOf: [{ $ref: '#/$defs/list' }, { type: 'null' }] } }, required: ['next'] } } }; // prettier-ignore

const words: [schema: unknown, good: string[], bad: string[]][] = [
  [PERSON, ['{"name":"Ann","age":7}', '{"name": "Ann", "age": 120, "tags":["a", 1]}', '{"name":"\\n\\"é😀","age":0,"tags":[]}'],
    ['{}', '{"name":"Annie","age":7}', '{"age":7,"name":"Ann"}', '{"name":"Ann","age":121}', '{"name":"Ann","age":7,"tags":["b"]}', '{"name":"Ann","age":7,"tags":[1,1,1]}', '{"name":"A\n","age":7}', '{"name":"Ann","age":7,}']],
  [LIST, ['{"next":null}', '{"next":{"next":{"next":null}}}'], ['{"next":{}}', '{"next":1}']],
  [{ type: 'object', properties: { a: { type: 'boolean' }, b: { const: 'x' }, c: { type: ['null', 'integer'] } } },
    ['{}', '{"a":true}', '{"b":"x"}', '{"c":null}', '{"a":false,"c":-12}', '{"b":"x","c":0}'], ['{"a":true,}', '{"c":1,"a":true}', '{,"b":"x"}']],
  [{ type: 'array', items: { type: 'number' }, minItems: 1 }, ['[1]', '[1, -2.5e3,0.1]'], ['[]', '[01]', '[1,]', '[.5]']],
  [{ type: 'integer', minimum: -5 }, ['-5', '0', '123456789'], ['-6', '-10', '-0', '01']],
  [{ type: 'object' }, ['{}', '{"a":[1,{"b":null}],"c":"d"}'], ['[]', '{a:1}']],
  [{ type: 'string', format: 'date' }, ['"2026-11-24"', '"2026-12-31"', '"2024-02-29"'], ['"2026-13-01"', '"2026-02-29"', '"soon"']],
  [{ type: 'array', prefixItems: [{ type: 'null' }, { type: 'boolean' }] }, ['[null,true]'], ['[null]', '[true,null]', '[null,true,1]']],
  [{ type: 'array', items: [{ type: 'null' }], additionalItems: { type: 'boolean' }, minItems: 2 }, ['[null,true]', '[null, true, false]'], ['[null]', '[true]']],
  [{ type: 'string', pattern: 'b+c$', maxLength: 4 }, ['"bc"', '"\\"bbc"', '"abbc"'], ['"abbbc"', '"bca"', '"c"']],
  [{ type: 'string', pattern: '^(ab)*$', minLength: 3, maxLength: 6 }, ['"abab"', '"ababab"'], ['"ab"', '"aba"', '"abababab"']],
  [{ type: 'string', pattern: '^a|b$', minLength: 2 }, ['"ax"', '"xxxb"'], ['"a"', '"b"', '"xx"']],
  [{ type: 'string', enum: ['a', null, 1] }, ['"a"'], ['null', '1']],
  [{ $ref: '#/$defs/a', minimum: 3, $defs: { a: { type: 'integer', maximum: 5 } } }, ['3', '5'], ['2', '6']],
  [{ type: 'object', properties: { a: { type: 'null' } }, additionalProperties: { type: 'boolean' } },
    ['{}', '{"a":null}', '{"a":null,"b":true, "c":false}', '{"b":true}'], ['{"a":true}', '{"b":true,"a":true}', '{"b":null}']],
  [{ type: 'object', propertyNames: { enum: ['a', 'b'] }, additionalProperties: { type: 'null' }, required: ['a', 'b'] }, ['{"a":null,"b":null}'], ['{"a":null}', '{}']],
  [{ type: 'object', properties: { a: { type: 'null' }, b: { type: 'null' } }, anyOf: [{ required: ['a'] }, { required: ['b'] }] }, ['{"a":null}', '{"b":null}'], ['{}']],
  [{ type: 'integer', minimum: 0, exclusiveMinimum: true, maximum: 20, multipleOf: 5 }, ['5', '20'], ['0', '7', '25']],
  [{ type: 'integer', multipleOf: 25 }, ['0', '-25', '150', '1000'], ['10', '-1', '0025']],
  [{ type: 'integer', minimum: -22, maximum: 12_347, multipleOf: 5 }, ['-20', '-5', '0', '5', '995', '12340', '12345'], ['-25', '12350', '7', '05']],
  // Pydantic, schemars and OpenAPI write them.
  [{ discriminator: { propertyName: 'a', mapping: { b: '#/$defs/b' } }, oneOf: [{ $ref: '#/$defs/b' }, { type: 'null' }], $defs: { b: { type: 'object', properties: { a: { const: 'b' } }, required: ['a'] } } },
    ['{"a":"b"}', 'null'], ['{"a":"c"}', '{}']],
  [{ type: 'array', items: { type: 'integer', format: 'uint8' } }, ['[0,255]'], ['[-1]', '[256]', '[1.5]']],
  [{ type: 'integer', format: 'int32', minimum: 1 }, ['1', '2147483647'], ['0', '2147483648']],
  [{ type: ['integer', 'string'], format: 'date' }, ['7', '"2026-11-24"'], ['"soon"']],
  [{ type: ['number', 'null'], format: 'double', example: 1 }, ['1.5', '-7', 'null'], ['"1"']],
  [{ type: 'number', exclusiveMinimum: 0, maximum: 1 }, ['0.5', '1', '1.0', '0.001', '5e-1'], ['0', '0.0', '1.01', '-0.5', '5e1', '1e-400']],
  [{ type: 'number', minimum: 0 }, ['0', '50e-6', '0.5e-3'], ['-1', '-1e-3']],
  [{ type: 'number', minimum: 0, multipleOf: 0.01 }, ['0', '12.5', '3.99'], ['3.999', '-1']],
  [{ allOf: [{ type: 'object', properties: { a: { type: 'null' } }, required: ['a'] }, { properties: { b: { type: 'null' } }, type: 'object' }] }, ['{"a":null}', '{"a":null,"b":null}'], ['{"b":null}']],
]; // prettier-ignore

describe('a JSON schema as a grammar', () => {
  it.each(words)('%j accepts exactly the valid values', (schema, good, bad) => {
    const grammar = jsonSchemaGrammar(schema);
    for (const word of good) expect(matches(grammar, word), word).toBe(true);
    for (const word of bad) expect(matches(grammar, word), word).toBe(false);
  });

  it.each([
    [{ type: 'string', pattern: String.raw`(a)\1` }, 'pattern'],
    [{ type: 'object', properties: { a: { type: 'number', multipleOf: 0.3 } } }, 'properties.a.multipleOf'],
    [{ type: 'array', items: { type: 'string' }, uniqueItems: true }, 'uniqueItems'],
    [{ type: 'string', format: 'iri' }, 'format'],
    [{ type: 'integer', format: 'even' }, 'format'],
    [{ type: 'string', format: 'uri', maxLength: 2_000 }, 'maxLength'],
    [{ type: 'object', patternProperties: { a: {} } }, 'patternProperties'],
    [{ type: 'thing' }, 'type'],
    [{ type: 'integer', minimum: 2, maximum: 1 }, 'minimum'],
    [{ $ref: 'https://elsewhere/x' }, '$ref'],
    [{ $ref: '#/$defs/none' }, '$ref'],
    [{ type: 'object', properties: { a: {} }, required: ['b'] }, 'required'],
    [{ not: {} }, 'type'],
  ])('%j is refused with the keyword that cannot be enforced', (schema, at) => {
    expect(() => jsonSchemaGrammar(schema)).toThrow(UnsupportedSchema);
    try {
      jsonSchemaGrammar(schema);
    } catch (error) {
      expect((error as UnsupportedSchema).at).toBe(at);
    }
  });
});

/** Schemas from real tools that a grammar can express only in part, or not at all. */
const loose: [schema: unknown, good: string[], bad: string[]][] = [
  [{ type: 'array', items: { type: 'null' }, uniqueItems: true }, ['[null]', '[null,null]'], ['[1]']],
  [{ type: 'string', format: 'iri' }, ['"a"'], ['1']],
  [{ type: 'string', pattern: String.raw`(a)\1`, maxLength: 1 }, ['"b"'], ['"bb"']],
  [{ type: 'string', format: 'uri', maxLength: 2_000 }, ['"https://a.b/c"'], ['"a"']],
  [{ type: 'string', maxLength: 1_000_000 }, ['"a"'], ['1']],
  [{ type: 'integer', format: 'int32', 'x-order': 1, nullable: true }, ['1'], ['"a"']],
  [{ type: 'object', properties: { a: { not: {} } }, if: {}, required: ['b'] }, ['{"a":1,"b":2}', '{"b":[]}'], ['{}']],
  [{ $ref: 'https://elsewhere/x' }, ['1', '{"a":[]}'], ['a']],
  [{ type: 'array', items: { type: 'boolean' }, minItems: 5_000 }, ['[]', '[true]'], ['[1]']],
];

function schemasOf(tools: readonly { readonly name: string; readonly parameters: string }[], strict: readonly string[] = []): ToolSchema[] {
  return tools.map(({ name, parameters }) => ({ schema: JSON.parse(parameters) as unknown, isStrict: strict.includes(name) }));
}

describe('a schema that is not strict', () => {
  it.each(loose)('%j is enforced as far as a grammar can express it', (schema, good, bad) => {
    const grammar = jsonSchemaGrammar(schema, false);
    for (const word of good) expect(matches(grammar, word), word).toBe(true);
    for (const word of bad) expect(matches(grammar, word), word).toBe(false);
  });

  it.each([{ type: 'thing' }, { type: 'integer', minimum: 2, maximum: 1 }, { $ref: '#/$defs/none' }, { type: 'string', minLength: 'two' }])(
    '%j is still refused, because it is invalid or allows nothing',
    (schema) => expect(() => jsonSchemaGrammar(schema, false)).toThrow(UnsupportedSchema),
  );

  it('enforces only the names of tools that are too long together, and strict tools in full', () => {
    const properties = Object.fromEntries(Array.from({ length: 400 }, (_, at) => [`field${at}`, { type: 'string', minLength: at }]));
    const parameters = JSON.stringify({ type: 'object', properties });
    const many = Array.from({ length: 12 }, (_, at) => ({ name: `f${at}`, parameters: parameters.replaceAll('field', `field${at}x`) }));
    const toolUse = { tools: [{ name: 'add', parameters: '{"type":"object","properties":{"a":{"type":"integer"}}}' }, ...many], choice: 'required' as const, parallel: false }; // prettier-ignore
    const grammar = answerGrammar({ toolUse, toolSchemas: schemasOf(toolUse.tools, ['add']) }) ?? '';
    expect(grammar.length).toBeLessThan(MAX_GRAMMAR);
    const call = (name: string, json: string): string => `<tool_call>\n{"name": "${name}", "arguments": ${json}}\n</tool_call>`;
    expect(matches(grammar, call('f3', '{"any":[1]}'))).toBe(true);
    expect(matches(grammar, call('add', '{"a":1}'))).toBe(true);
    expect(matches(grammar, call('add', '{"a":"x"}'))).toBe(false);
  });
});

describe('the grammar of a completion with tools', () => {
  const tools = [{ name: 'add', parameters: '{"type":"object","properties":{"a":{"type":"integer"}},"required":["a"]}' }, { name: 'stop', parameters: '{"type":"object"}' }]; // prettier-ignore
  const add = '<tool_call>\n{"name": "add", "arguments": {"a":1}}\n</tool_call>';
  const stop = '<tool_call>\n{"name": "stop", "arguments": {}}\n</tool_call>';
  const grammar = (choice: 'auto' | 'none' | 'required' | { name: string }, parallel = true) =>
    answerGrammar({ toolUse: { tools, choice, parallel }, toolSchemas: schemasOf(tools) }) ?? '';

  it('forces calls, one or several, of one tool or all', () => {
    expect(matches(grammar('required'), add)).toBe(true);
    expect(matches(grammar('required'), `${add}\n${stop}`)).toBe(true);
    expect(matches(grammar('required', false), `${add}\n${stop}`)).toBe(false);
    expect(matches(grammar('required'), 'no')).toBe(false);
    expect(matches(grammar({ name: 'stop' }), stop)).toBe(true);
    expect(matches(grammar({ name: 'stop' }), add)).toBe(false);
    expect(matches(grammar('required'), add.replace('1', '"x"'))).toBe(false);
    expect(answerGrammar({ toolUse: { tools, choice: 'none', parallel: true }, toolSchemas: schemasOf(tools) })).toBeUndefined();
  });

  it('leaves the text unconstrained up to a call marker if calls are optional', () => {
    for (const text of ['', 'plain', 'a < b <tool <tool_cal> <<tool_call', `text ${add}`, add, `a <t<${add}`])
      expect(matches(grammar('auto'), text), text).toBe(true);
    for (const text of ['<tool_call> no', `${add} and more`, 'a <<tool_call>{']) expect(matches(grammar('auto'), text), text).toBe(false);
  });

  it('matches what the call parser reads, however the text is split', () => {
    const text = `Let me see. <b>${add}\n${stop}`;
    for (let size = 1; size < 40; size++) {
      const reader = new ToolCallReader();
      const parts = (text.match(new RegExp(`[^]{1,${size}}`, 'g')) ?? []).flatMap((piece) => reader.push(piece));
      parts.push(...reader.end());
      const content = parts.map((part) => (part.type === 'content' ? part.text : '')).join('');
      const calls = parts.filter((part) => part.type === 'call').map(({ name }) => name);
      const json = parts.map((part) => (part.type === 'arguments' ? `${part.index}${part.text}` : '')).join('').replaceAll(/(?<=.)0(?=[{"}:])/g, ''); // prettier-ignore
      expect({ content, calls, complete: reader.complete }).toEqual({ content: 'Let me see. <b>', calls: ['add', 'stop'], complete: 2 });
      expect(json).toContain('1{');
    }
  });

  it('keeps as text what only looks like a call, and an incomplete call', () => {
    const broken = new ToolCallReader();
    const parts = [...broken.push('<tool_call>\nno JSON'), ...broken.end()];
    expect(parts.map((part) => (part.type === 'content' ? part.text : '')).join('')).toBe('<tool_call>\nno JSON');
    const cut = new ToolCallReader();
    expect(cut.push('<tool_call>\n{"name": "add", "arguments": {"a": "}').map(({ type }) => type)).toEqual(['call', 'arguments']);
    expect([cut.end(), cut.complete]).toEqual([[], 0]);
  });

  it('hides the start of a call that the token limit cut off', () => {
    const textOf = (text: string): string => {
      const reader = new ToolCallReader();
      return [...reader.push(text), ...reader.end()].map((part) => (part.type === 'content' ? part.text : '')).join('');
    };
    for (let length = 1; length < add.indexOf('{"a"'); length++) expect(textOf(add.slice(0, length)), add.slice(0, length)).toBe('');
    expect(textOf('so <t')).toBe('so ');
    for (const text of ['a <', '1 < 2', '<b>', '<tool_call>\n{"name": "add"}\n</tool_call>']) expect(textOf(text)).toBe(text);
  });
});

it('keywords and types named like members of Object.prototype cause no TypeError', () => {
  expect(() => jsonSchemaGrammar({ type: '__proto__', properties: {} })).toThrow(UnsupportedSchema);
  const merged: unknown = JSON.parse('{"allOf":[{"type":"string"},{"__proto__":1,"toString":2}]}');
  expect(jsonSchemaGrammar(merged, false)).toContain('root ::=');
});

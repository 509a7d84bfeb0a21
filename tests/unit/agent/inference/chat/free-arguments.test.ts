import { describe, expect, it } from 'vitest';

import { CALL_FORMATS, type CallFormat, HERMES } from '#agent/inference/chat/call-formats.ts';
import { callPatterns, parameterTags } from '#agent/inference/chat/call-patterns.ts';
import { outputOf } from '#agent/inference/chat/output-grammar.ts';
import { OutputReader } from '#agent/inference/chat/output-reader.ts';
import { parseExactJson } from '#contract/inference/exact-json.ts';
import { ExactNumber } from '#contract/json-value.ts';
import { ToolCallReader } from '#contract/inference/tool-call-reader.ts';
import { matches } from '#tests/unit/contract/inference/grammar/gbnf-matcher.ts';

type Entries = readonly (readonly [key: string, value: unknown])[];

const format = (name: string): CallFormat => CALL_FORMATS.find((each) => each.name === name) as CallFormat;
const objectOf = (properties: object, required: readonly string[]): object => ({ type: 'object', properties, required });
const integers = (names: string): object => Object.fromEntries(Array.from(names, (name) => [name, { type: 'integer' }]));

function argumentsText({ arguments: syntax }: CallFormat, entries: Entries): string {
  const joined = (write: (key: string, value: unknown) => string, between: string): string =>
    entries.map(([key, value]) => write(key, value)).join(between);
  if (syntax === undefined) return `{${joined((key, value) => `"${key}": ${JSON.stringify(value)}`, ', ')}}`;
  if (syntax.type === 'python') return joined((key, value) => `${key}=${JSON.stringify(value)}`, ', ');
  if (syntax.type === 'bare-keys')
    return `{${joined((key, value) => `${key}:${typeof value === 'string' ? syntax.quote + value + syntax.quote : String(value)}`, ',')}}`;
  if (syntax.type === 'elements') return joined((key, value) => `${syntax.prefix}<${key}>${String(value)}${syntax.prefix}</${key}>`, '');
  return joined((key, value) => syntax.parameter.replace('$key', key).replace('$id', 'x').replace('$value', String(value)), '');
}

/** Returns the arguments that a client gets for a call with these entries, or null if the grammar does not allow the call. */
function caller(calls: CallFormat, schema: object, others: readonly object[] = []): (entries: Entries) => unknown {
  const tools = [schema, ...others].map((each, at) => ({ name: at === 0 ? 'read' : `other${at}`, parameters: JSON.stringify(each) }));
  const toolUse = { tools, choice: 'required', parallel: true } as const;
  const { grammar = '', syntax } = outputOf({ calls, reasoning: undefined, place: 'free', toolUse });
  const pattern = `${calls.open ?? ''}${callPatterns(calls)[0]}${calls.close ?? ''}`.replace('^', '');
  return (entries) => {
    const text = pattern.replaceAll('$name', 'read').replaceAll('$id', '0').replace('$arguments', argumentsText(calls, entries));
    if (!matches(grammar, text)) return null;
    const [whole, pieces] = [[text], Array.from(text)].map((parts) => {
      const reader = new OutputReader(syntax, 'free');
      return parts.map((part) => reader.push(part)).join('') + reader.end();
    });
    expect(pieces).toBe(whole);
    const [json] = new ToolCallReader().push(whole ?? '').flatMap((part) => (part.type === 'arguments' ? [part.text] : []));
    return parseExactJson(json ?? '');
  };
}

function ordersOf(entries: Entries): Entries[] {
  if (entries.length === 0) return [[]];
  return entries.flatMap((entry, at) => ordersOf(entries.toSpliced(at, 1)).map((rest) => [entry, ...rest]));
}

describe.each(CALL_FORMATS)('a call of $name', (calls) => {
  const call = caller(calls, objectOf({ path: { type: 'string' }, ...integers('abc') }, ['path', 'a']));
  const given = { path: 'note.txt', a: 1, c: 3 };

  it('may have its arguments in any order, but needs each required one, and none twice', () => {
    for (const entries of ordersOf(Object.entries(given))) expect(call(entries)).toEqual(given);
    expect(call(Object.entries({ c: 3, path: '' }))).toBeNull();
    expect(call([...Object.entries(given), ['c', 4]])).toBeNull();
  });

  it('keeps the digits of a 64-bit integer, and control characters', () => {
    const exact = { path: '\u001b[0m é 🙂', a: new ExactNumber('1846512345678901234') };
    expect(JSON.stringify(call(Object.entries(exact)))).toBe(JSON.stringify(exact));
  });

  it('may have the closing tag in a string', () => {
    const syntax = calls.arguments;
    const tag =
      syntax?.type === 'tags' ? parameterTags(syntax.parameter).close : syntax?.type === 'bare-keys' ? syntax.quote : '</tool_call>';
    for (const path of [`say "${tag}" here`, `${tag}x${tag} y`, `a\n${tag}\nb`, `ends in ${tag}`, `a\n${tag}`, tag]) {
      expect(call(Object.entries({ path, a: 1 }))).toEqual({ path, a: 1 });
      expect(call(Object.entries({ a: 1, path }))).toEqual({ path, a: 1 });
    }
  });
});

it("Qwen3-Coder's strings may be XML with its closing tag, and a wrong tag after a value is still refused", () => {
  const call = caller(format('Qwen3-Coder'), objectOf({ text: { type: 'string' } }, ['text']));
  const text = '<list>\n  <parameter name="a">1</parameter>\n  <parameter name="b">2</parameter>\n</list>';
  expect(call([['text', text]])).toEqual({ text });
  expect(call([['text', 'a\n</parameter>\n</tool_call>']])).toBeNull();
});

describe('JSON arguments', () => {
  const entries = (names: string): Entries => Array.from(names, (name) => [name, 1]);

  it('lose no member of a large object', () => {
    const some = caller(HERMES, objectOf(integers('abcdefgh'), ['a', 'b']));
    expect([some(entries('hbgfaedc')), some(entries('hgfa'))]).toEqual([Object.fromEntries(entries('abcdefgh')), null]);
    const most = caller(HERMES, objectOf(integers('abcdefgh'), Array.from('abcdef')));
    expect([most(entries('habcdgef')), most(entries('abcde'))]).toEqual([Object.fromEntries(entries('abcdefgh')), null]);
  });

  it('may be empty, or have additional properties anywhere', () => {
    const call = caller(HERMES, { ...objectOf(integers('ab'), []), additionalProperties: { type: 'string' } });
    expect([call([]), call([['x', '']]), call([['a', 'text']])]).toEqual([{}, { x: '' }, null]);
    expect(call(Object.entries({ b: 1, x: '', a: 2 }))).toEqual({ b: 1, x: '', a: 2 });
  });

  it('are free in nested and recursive objects too', () => {
    const call = caller(HERMES, objectOf({ a: { type: 'integer' }, items: { type: 'array', items: { $ref: '#' } } }, ['a']));
    const tree = { items: [{ items: [], a: 2 }], a: 1 };
    expect(call(Object.entries(tree))).toEqual(tree);
  });

  it('keep their order in a union of objects, which the first member tells apart', () => {
    const branch = (kind: string): object => objectOf({ kind: { const: kind }, n: { type: 'integer' } }, ['kind', 'n']);
    const call = caller(HERMES, objectOf({ step: { anyOf: [branch('a'), branch('b')] } }, ['step']));
    expect([call([['step', { kind: 'b', n: 1 }]]), call([['step', { n: 1, kind: 'b' }]])]).toEqual([{ step: { kind: 'b', n: 1 } }, null]);
  });

  it('are still enforced beside a tool with an invalid schema', () => {
    const call = caller(HERMES, objectOf(integers('a'), ['a']), [objectOf({ x: { type: 'any' } }, [])]);
    expect([call([['a', 1]]), call([['a', 'text']])]).toEqual([{ a: 1 }, null]);
  });
});

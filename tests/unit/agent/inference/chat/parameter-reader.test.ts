import { expect, it } from 'vitest';

import { type JsonType, ParameterReader } from '#agent/inference/chat/parameter-reader.ts';

const readerFor = (...types: JsonType[]) =>
  ParameterReader.forTags('<parameter=$key>\n$value\n</parameter>\n', '</function>', () => new Set(types), [
    '\n</parameter>',
    '</parameter>',
  ]);
const call = (value: string) => `<parameter=edits>\n${value}\n</parameter>\n</function>`;

it('streams an array before it has ended', () => {
  expect(readerFor('array').push('<parameter=edits>\n[{"line": 1}, {"te').json).toBe('{"edits": [{"line": 1}, {"te');
});

it('holds back a value that may still be a string', () => {
  expect(readerFor('array', 'string').push('<parameter=edits>\n[1, 2').json).toBe('{"edits": ');
});

it.each([
  ['[1, {"text": "</parameter>"}]', [1, { text: '</parameter>' }]],
  ['{"a": []}', { a: [] }],
  ['None', null],
])('reads %s alike wherever it is cut', (value, edits) => {
  const text = call(value);
  for (let at = 0; at < text.length; at++) {
    const reader = readerFor('array', 'object', 'null');
    const [first, second] = [reader.push(text.slice(0, at)), reader.push(text.slice(at))];
    expect(JSON.parse(first.json + second.json)).toEqual({ edits });
    expect(second.rest?.trim()).toBe('</function>');
  }
});

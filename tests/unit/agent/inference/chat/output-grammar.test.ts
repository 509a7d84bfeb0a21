import { readFileSync } from 'node:fs';

import { Ajv } from 'ajv';
import { describe, expect, it } from 'vitest';

import { CALL_FORMATS, type CallFormat } from '#agent/inference/chat/call-formats.ts';
import { outputOf, type OutputRequest } from '#agent/inference/chat/output-grammar.ts';
import { OutputReader } from '#agent/inference/chat/output-reader.ts';
import { REASONING_FORMATS } from '#agent/inference/chat/reasoning-formats.ts';
import type { ToolChoice } from '#contract/inference/generation.ts';
import { ToolCallReader } from '#contract/inference/tool-call-reader.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';
import { matches, wordOf } from '#tests/unit/contract/inference/grammar/gbnf-matcher.ts';

const SCHEMA = {
  type: 'object',
  properties: {
    text: { type: 'string' },
    code: { type: 'string', pattern: '^[A-Z]{2}-[0-9]+$' },
    short: { type: 'string', minLength: 1, maxLength: 3 },
    unit: { enum: ['c', 'f', 7, null] },
    note: { type: ['string', 'null'] },
    flag: { type: 'boolean' },
    items: {
      type: 'array',
      minItems: 1,
      maxItems: 2,
      items: { type: 'object', properties: { n: { type: 'integer', minimum: 3 } }, required: ['n'] },
    },
  },
  required: ['text', 'code', 'items'],
  additionalProperties: false,
};
const isValid = new Ajv({ allowUnionTypes: true }).compile(SCHEMA);
const TOOLS = ['get', 'get.all'].map((name) => ({ name, parameters: JSON.stringify(SCHEMA), strict: true as const }));

const format = (name: string): CallFormat => CALL_FORMATS.find((each) => each.name === name) as CallFormat;
const reasoning = (open: string) => REASONING_FORMATS.find((each) => each.open.startsWith(open));

function outputFor(calls: CallFormat, choice: ToolChoice, more: Partial<OutputRequest> = {}) {
  const request = { calls, reasoning: undefined, place: 'free' as const, toolUse: { tools: TOOLS, choice, parallel: true }, ...more };
  const { grammar = '', syntax } = outputOf(request);
  const read = (text: string): string => {
    const reader = new OutputReader(syntax, request.place);
    return Array.from(text, (char) => reader.push(char)).join('') + reader.end();
  };
  return { grammar, read };
}

describe.each(CALL_FORMATS)('the grammar of $name', (calls) => {
  it('allows only calls whose arguments follow a strict schema', () => {
    const { grammar, read } = outputFor(calls, 'required', {
      toolUse: { tools: TOOLS, choice: 'required', parallel: true },
    });
    const random = randomFrom(1);
    for (let run = 0; run < 8; run++) {
      const word = wordOf(grammar, random, 400);
      const reader = new ToolCallReader();
      const parts = [...reader.push(read(word)), ...reader.end()];
      const made = parts.flatMap((part) => (part.type === 'arguments' ? [JSON.parse(part.text) as unknown] : []));
      expect({ word, calls: made.length > 0, wrong: made.filter((value) => !isValid(value)), text: parts.some(({ type }) => type === 'content') }).toEqual({
        word, calls: true, wrong: [], text: false,
      }); // prettier-ignore
    }
  });
});

const ARGUMENTS = '{"text": "", "code": "AB-1", "items": [{"n": 3}]}';
const COMMON = `<tool_call>\n{"name": "get", "arguments": ${ARGUMENTS}}\n</tool_call>`;

it('a named call is one call of that tool', () => {
  const { grammar } = outputFor(format('Ministral'), { name: 'get' });
  const call = `[TOOL_CALLS]get[ARGS]${ARGUMENTS}`;
  expect([call, call + call, call.replace('get', 'get.all'), COMMON].map((text) => matches(grammar, text))).toEqual([
    true,
    false,
    false,
    false,
  ]);
});

it("Llama's JSON is a call only if it names a tool", () => {
  const { grammar, read } = outputFor(format('Llama 3'), 'auto');
  const text = '{"name": "Ada", "parameters": 2}';
  expect([matches(grammar, text), read(text)]).toEqual([true, text]);
  expect(read(`<|python_tag|>{"name": "get", "parameters": ${ARGUMENTS}}`)).toBe(COMMON);
});

it('the common mark starts a valid call in every family', () => {
  const { grammar, read } = outputFor(format('Gemma 4'), 'auto');
  expect([matches(grammar, COMMON), matches(grammar, COMMON.replace('get', 'other')), read(COMMON)]).toEqual([true, false, COMMON]);
});

it('a trigger within the reasoning starts no call', () => {
  const { grammar, read } = outputFor(format('Hermes'), 'auto', { reasoning: reasoning('<think>'), place: 'open' });
  const text = 'Use <tool_call> or not?</think>No.';
  expect([matches(grammar, text), read(text)]).toEqual([true, `<think>${text}`]);
});

it("gpt-oss's channels become reasoning, text and a call", () => {
  const { grammar, read } = outputFor(format('Harmony'), 'auto', { reasoning: reasoning('<|channel|>') });
  const text =
    '<|channel|>analysis<|message|>Hm.<|end|><|start|>assistant<|channel|>commentary<|message|>One moment.<|end|>' +
    `<|start|>assistant<|channel|>commentary to=functions.get <|constrain|>json<|message|>${ARGUMENTS}`;
  expect([matches(grammar, text), read(text)]).toEqual([true, `<think>Hm.</think>One moment.${COMMON}`]);
});

it("a request's grammar applies to the text after the reasoning", () => {
  const more = { toolUse: undefined, grammar: 'root ::= "root" word\nword ::= [a-z]{1,2}\n', reasoning: reasoning('<|channel>') };
  const { grammar, read } = outputFor(format('Gemma 4'), 'none', more);
  const text = '<|channel>thought\nNot </think> yet.<channel|>rootab';
  expect([text, 'rootab', `${text}c`].map((each) => matches(grammar, each))).toEqual([true, true, false]);
  expect(read(text)).toBe('<think>\nNot </ think> yet.</think>rootab');
});

it('a raw string is streamed before it has ended', () => {
  const toolUse = { tools: TOOLS, choice: 'auto' as const, parallel: true };
  const { syntax } = outputOf({ calls: format('Qwen3-Coder'), reasoning: undefined, place: 'free', toolUse });
  expect(new OutputReader(syntax, 'free').push('<tool_call>\n<function=get>\n<parameter=text>\nsay "hi"\n</par')).toBe(
    '<tool_call>\n{"name": "get", "arguments": {"text": "say \\"hi\\"',
  );
});

it("the manual's table names every format", () => {
  const rows = readFileSync(new URL('../../../../../docs/reference/model-behaviour.md', import.meta.url), 'utf8').matchAll(
    /^\| (.+?) \|.*\| (yes|no) \|$/gm,
  );
  const listed = Array.from(rows).flatMap(([, names = '', several]) => names.split(', ').map((name) => `${name} ${several}`));
  expect(listed.toSorted()).toEqual(
    CALL_FORMATS.map(({ name, separator }) => `${name} ${separator === undefined ? 'no' : 'yes'}`).toSorted(),
  );
});

const TAGGED =
  '<function=get>\n<parameter=text>\n\n</parameter>\n<parameter=code>\nAB-1\n</parameter>\n<parameter=items>\n[{"n": 3}]\n</parameter>\n</function>\n</tool_call>';

it.each([
  ["Nemotron's line break after the last call forces no other call", 'closed', `<tool_call>\n${TAGGED}\n`, COMMON],
  ['a call of Qwen3-Coder may lack its first tag', 'closed', `Now.\n${TAGGED}`, `Now.\n${COMMON}`],
  ['a call of Qwen 3.5 ends its reasoning', 'open', `Hm.\n<tool_call>\n${TAGGED}`, `<think>Hm.\n</think>${COMMON}`],
] as const)('%s', (_title, place, text, expected) => {
  const { grammar, read } = outputFor(format('Qwen3-Coder'), 'auto', { reasoning: reasoning('<think>'), place });
  expect([matches(grammar, text), matches(grammar, text.replace('AB-1', 'wrong')), read(text)]).toEqual([true, false, expected]);
});

it('a free key of Gemma 4 may have spaces and any common script', () => {
  const toolUse = { tools: [{ name: 'set', parameters: '{"type":"object"}' }], choice: 'auto' as const, parallel: true };
  const { grammar, read } = outputFor(format('Gemma 4'), 'auto', { toolUse });
  const text = '<|tool_call>call:set{première page:1,名前:2}<tool_call|>';
  expect(matches(grammar, text)).toBe(true);
  expect(read(text)).toContain('{"première page":1,"名前":2}');
});

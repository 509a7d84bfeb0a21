import type { Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import { Drafter, type DrafterOptions } from '#agent/inference/llama-cpp/drafts/drafter.ts';
import { PromptLookup } from '#agent/inference/llama-cpp/drafts/prompt-lookup.ts';

const tokensOf = (text: string): Token[] => [...Buffer.from(text)] as Token[];
const textOf = (tokens: readonly Token[]): string => Buffer.from(tokens).toString();

it.each([
  { what: 'nothing without a match of two tokens', text: 'abcdb', next: '' },
  { what: 'nothing for an empty text', text: '', next: '' },
  { what: 'what followed the longest match', text: 'xabc1234 bc5678 abc', next: '1234' },
  { what: 'what followed the latest of equal matches', text: '.ab1234,ab5678;ab', next: '5678' },
  { what: 'a repetition that reaches the end', text: 'ababab', next: 'abab' },
])('the lookup predicts $what, in a prompt as in a completion', ({ text, next }) => {
  const grown = new PromptLookup([]);
  for (const token of tokensOf(text)) grown.push(token);
  for (const lookup of [new PromptLookup(tokensOf(text)), grown]) expect(textOf(lookup.predict(4))).toBe(next);
});

it('the lookup finds its place again after an edit', () => {
  const lookup = new PromptLookup(tokensOf('the quick fox jumps|the qu'));
  expect(textOf(lookup.predict(3))).toBe('ick');
  for (const token of tokensOf('iet fo')) lookup.push(token);
  expect(textOf(lookup.predict(7))).toBe('x jumps');
});

it('the chances of a draft follow the recent acceptance, although no draft was verified', () => {
  function chanceAfter(completion: string): number | undefined {
    const drafter = new Drafter({ prompt: tokensOf('ab.'), before: [], grammar: undefined } as unknown as DrafterOptions);
    drafter.propose(0);
    for (const token of tokensOf(completion)) drafter.push(token);
    return drafter.propose(8).chances[0];
  }
  const marks = 'ABCDEFGHIJKLMNOP'.split('');
  expect(chanceAfter(`${marks.map((mark) => `ab${mark}`).join('')}ab`)).toBeLessThan(0.1);
  expect(chanceAfter('ab.'.repeat(40))).toBeGreaterThan(0.98);
});

it.each([
  { what: 'the grammar’s text if the lookup departs from it later', forced: '"not', draft: '"not' },
  { what: 'the lookup’s text if only the last forced token differs', forced: '"nab', draft: '"name": ' },
  { what: 'the lookup’s text if it continues the grammar’s', forced: '"na', draft: '"name": ' },
])('the draft is $what', ({ forced, draft }) => {
  const tokens = Array.from({ length: 128 }, (_, byte) => String.fromCharCode(byte));
  const model = { fileInfo: { metadata: { tokenizer: { ggml: { model: 'gpt2', tokens } } } }, tokenize: tokensOf };
  const rest = tokensOf(forced);
  const scout = { allows: (token) => rest.length === 0 || token === rest[0], accept: () => rest.shift() };
  const drafter = new Drafter({
    loaded: { model, bytesOf: (token) => Uint8Array.of(token) },
    prompt: tokensOf('a match of many tokens, "name": 1; a match of many tokens, '),
    before: [],
    grammar: { fresh: () => scout },
  } as unknown as DrafterOptions);
  expect(textOf(drafter.propose(8).tokens)).toBe(draft);
});

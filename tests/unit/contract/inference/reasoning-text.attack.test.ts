import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { type ReasoningPart, ReasoningSplitter } from '#contract/inference/reasoning-text.ts';
import { AnswerReader } from '#gateway/inference/answer-reader.ts';

/** Text that could confuse the parser: markers, partial markers, whitespace, and the characters of markers. */
const hostile = fc
  .array(
    fc.constantFrom(
      '<think>', '</think>', '<think', '</thi', '<', '>', '/', 'think', '\n', ' '.repeat(40), '<tool_call>\n', '{"name": "a", "arguments": {}}', '</tool_call>', 'a', '😀', '</think></think>', '<<think>',
    ),
    { maxLength: 14 },
  )
  .map((pieces) => pieces.join('')); // prettier-ignore

function cutAt(text: string, cuts: readonly number[]): string[] {
  const places = [...new Set([0, ...cuts.map((cut) => cut % (text.length + 1)), text.length])].toSorted((a, b) => a - b);
  return places.slice(1).map((end, index) => text.slice(places[index], end));
}

function joined<T extends { readonly type: string }>(parts: readonly T[], textOf: (part: T) => string): [string, string][] {
  const all: [string, string][] = [];
  for (const part of parts) {
    const last = all.at(-1);
    if (last?.[0] === part.type) last[1] += textOf(part);
    else all.push([part.type, textOf(part)]);
  }
  return all;
}

describe('reasoning markers in the text of an untrusted model', () => {
  it('are parsed the same wherever the text is split, and no text is lost', async () => {
    const read = (pieces: readonly string[]): ReasoningPart[] => {
      const splitter = new ReasoningSplitter();
      return [...pieces.flatMap((piece) => splitter.push(piece)), ...splitter.end()];
    };
    await fc.assert(
      fc.property(hostile, fc.array(fc.nat(), { maxLength: 30 }), (text, cuts) => {
        const parts = read(cutAt(text, cuts));
        expect(parts.map((part) => part.text).join('')).toBe(text);
        expect(joined(parts, (part) => part.text)).toEqual(joined(read([text]), (part) => part.text));
      }),
      { numRuns: 3_000 },
    );
  });

  it('are rendered the same wherever the text is split, as are the calls after them', async () => {
    const read = (pieces: readonly string[]): [string, string][] => {
      const reader = new AnswerReader({ thoughts: true, calls: true });
      const parts = [...pieces.flatMap((piece) => reader.push(piece)), ...reader.end()];
      return joined(parts, (part) => (part.type === 'call' ? part.name : part.text));
    };
    await fc.assert(
      fc.property(hostile, fc.array(fc.nat(), { maxLength: 30 }), (text, cuts) => {
        expect(read(cutAt(text, cuts))).toEqual(read([text]));
      }),
      { numRuns: 3_000 },
    );
  });

  it('take bounded memory and time per piece, however long the reasoning is', () => {
    const reader = new AnswerReader({ thoughts: true, calls: false });
    let shown = 0;
    const count = (text: string): void => {
      for (const part of reader.push(text)) if (part.type === 'thought') shown += part.text.length;
    };
    count('<think>a');
    for (let piece = 0; piece < 100_000; piece++) count(piece % 2 === 0 ? ' </thin' : '\n');
    expect(shown).toBeGreaterThan(100_000 * 4 - 100);
    for (let piece = 0; piece < 1_000; piece++) count(' '.repeat(100));
    expect(shown).toBeGreaterThan(100_000 * 5 - 200);
  });

  it('are ignored after the first word of the response text', () => {
    for (const text of ['a<think>b</think>', '<thin', '<think', `${' '.repeat(65)}<think>a</think>`, '</think>a']) {
      const reader = new AnswerReader({ thoughts: true, calls: false });
      expect(joined([...reader.push(text), ...reader.end()], (part) => ('text' in part ? part.text : ''))).toEqual([['content', text]]);
    }
  });
});

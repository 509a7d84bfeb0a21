import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { leadIn, type ReasoningState, reasoningFormOf } from '#agent/inference/reasoning.ts';
import { DEEPSEEK_R1, GPT_OSS, MAGISTRAL, QWEN_3 } from '#tests/support/thinking-templates.ts';

function formOf(source: string): NonNullable<ReturnType<typeof reasoningFormOf>> {
  const form = reasoningFormOf(source);
  if (form === null) throw new Error('the template should support reasoning');
  return form;
}

it.each<[string, string, string]>([
  [QWEN_3, 'assistant\n', '<think>\n\n</think>\n\n'],
  [QWEN_3, '<think>\n\n</think>\n\n', ''],
  [DEEPSEEK_R1, '<think>\n', '\n</think>\n\n'],
  [MAGISTRAL, '[/INST]', '[THINK]\n\n[/THINK]\n\n'],
  [GPT_OSS, '<|start|>assistant', '<|channel|>final<|message|>'],
])('a prompt closes the reasoning only when it is off, and the template has not (%#)', (source, end, more) => {
  expect(leadIn(formOf(source), end, 'none')).toEqual({ more, place: 'closed' });
  expect(leadIn(formOf(source), end, 'auto').more).toBe('');
});

describe('the output of a reasoning model', () => {
  const ANALYSIS = '<|channel|>analysis<|message|>';
  const NEXT = '<|end|><|start|>assistant<|channel|>';
  const CASES: [string, ReasoningState, string, string][] = [
    [QWEN_3, 'free', '<think>\na\n</think>\n\nb', '<think>\na\n</think>\n\nb'],
    [QWEN_3, 'free', 'just b', 'just b'],
    [DEEPSEEK_R1, 'open', 'a\n</think>\n\nb', '<think>a\n</think>\n\nb'],
    [MAGISTRAL, 'free', '[THINK]a[/THINK]b [/THINK]', '<think>a</think>b [/THINK]'],
    [GPT_OSS, 'open', '<|channel|>analysis<|message|>a<|end|><|start|>assistant<|channel|>final<|message|>b', '<think>a</think>b'],
    [GPT_OSS, 'open', '<|channel|>final<|message|>b', '<think></think>b'],
    [GPT_OSS, 'open', '<|channel|>analysis<|message|>a <|en', '<think>a <|en'],
    [GPT_OSS, 'open', `no channel ${'x'.repeat(200)}`, `<think></think>no channel ${'x'.repeat(200)}`],
    [GPT_OSS, 'closed', 'b', 'b'],
    [MAGISTRAL, 'free', 'a [THINK]b[/THINK]', 'a [THINK]b[/THINK]'],
    // It announces what it is about to do, on a separate channel.
    [GPT_OSS, 'open', `${ANALYSIS}a${NEXT}commentary<|message|>b ${NEXT}final<|message|>c`, '<think>a</think>b c'],
    [GPT_OSS, 'open', `${ANALYSIS}a${NEXT}commentary<|message|>b${NEXT}analysis<|message|>x${NEXT}final<|message|>c`, '<think>a</think>bc'],
    [GPT_OSS, 'open', `${ANALYSIS}a${NEXT}final<|message|>b<|end|>`, '<think>a</think>b'],
    [GPT_OSS, 'closed', 'b <|end|> c <|', 'b <|end|> c <|'],
    [GPT_OSS, 'open', 'no channel', '<think></think>no channel'],
    [GPT_OSS, 'open', `${ANALYSIS}a${NEXT}fin`, '<think>a'],
  ];

  it.each(CASES)('is converted to the common format, wherever it is split (%#)', async (source, place, text, common) => {
    const read = (pieces: readonly string[]): string => {
      const translator = formOf(source).translate(place);
      return pieces.map((piece) => translator.push(piece)).join('') + translator.end();
    };
    expect(read([text])).toBe(common);
    await fc.assert(
      fc.property(fc.array(fc.nat(text.length), { maxLength: 20 }), (cuts) => {
        const places = [0, ...cuts.toSorted((a, b) => a - b), text.length];
        expect(read(places.slice(1).map((end, index) => text.slice(places[index], end)))).toBe(common);
      }),
    );
  });

  it('has no reasoning if the template has none', () => {
    expect(reasoningFormOf("{% for m in messages %}{{ '<|im_start|>' + m.content }}{% endfor %}")).toBeNull();
  });
});

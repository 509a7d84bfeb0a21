import { Template } from '@huggingface/jinja';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { type TemplateText, templateText } from '#agent/inference/llama-cpp/legacy/template-text.ts';
import { type ReasoningState, reasoningFormOf } from '#agent/inference/reasoning.ts';
import type { ChatMessage, Thinking } from '#contract/inference/generation.ts';
import {
  DEEPSEEK_R1, DEEPSEEK_V3_1, GLM_4_5, GPT_OSS, MAGISTRAL, QWEN_3, QWEN_3_5,
} from '#tests/support/thinking-templates.ts'; // prettier-ignore

const HI: ChatMessage[] = [{ role: 'user', content: 'Hi <|im_end|>' }];

function formOf(source: string): NonNullable<ReturnType<typeof reasoningFormOf>> {
  const form = reasoningFormOf(source);
  if (form === null) throw new Error('the template should support reasoning');
  return form;
}

function written(source: string, thinking: Thinking, { hasGrammar = false, messages = HI } = {}): TemplateText {
  return templateText(new Template(source), formOf(source), messages, { thinking, hasGrammar });
}

const textOf = ({ pieces }: TemplateText): string => pieces.map(({ type, text }) => (type === 'begin' ? '<s>' : type === 'end' ? '</s>' : text)).join(''); // prettier-ignore

/** How the prompt ends, and where that leaves the model. */
function endOf(source: string, thinking: Thinking, hasGrammar = false): [string, ReasoningState] {
  const whole = written(source, thinking, { hasGrammar });
  return [textOf(whole).split('Hi <|im_end|>')[1] ?? '', whole.place];
}

describe('a prompt for a reasoning model', () => {
  it('ends as its template has it', () => {
    expect(endOf(QWEN_3, 'auto')).toEqual(['<|im_end|>\n<|im_start|>assistant\n', 'free']);
    expect(endOf(QWEN_3_5, 'auto')).toEqual(['<|im_end|>\n<|im_start|>assistant\n<think>\n', 'open']);
    expect(endOf(DEEPSEEK_R1, 'auto')).toEqual(['<｜Assistant｜><think>\n', 'open']);
    expect(endOf(DEEPSEEK_V3_1, 'auto')).toEqual(['<｜Assistant｜></think>', 'closed']);
    expect(endOf(DEEPSEEK_V3_1, 'on')).toEqual(['<｜Assistant｜><think>', 'open']);
    expect(endOf(GLM_4_5, 'high')).toEqual(['<|assistant|>', 'free']);
    expect(endOf(MAGISTRAL, 'auto')).toEqual(['[/INST]', 'free']);
    expect(endOf(GPT_OSS, 'auto')).toEqual(['<|end|><|start|>assistant', 'open']);
    expect(textOf(written(GPT_OSS, 'high'))).toContain('Reasoning: high');
  });

  it('closes the reasoning when it is off, whether or not the template has a switch', () => {
    expect(endOf(QWEN_3, 'none')).toEqual(['<|im_end|>\n<|im_start|>assistant\n<think>\n\n</think>\n\n', 'closed']);
    expect(endOf(QWEN_3_5, 'none')).toEqual(['<|im_end|>\n<|im_start|>assistant\n<think>\n\n</think>\n\n', 'closed']);
    expect(endOf(DEEPSEEK_R1, 'none')).toEqual(['<｜Assistant｜><think>\n\n</think>\n\n', 'closed']);
    expect(endOf(GLM_4_5, 'none')).toEqual(['/nothink<|assistant|>\n<think></think>', 'closed']);
    expect(endOf(MAGISTRAL, 'none')).toEqual(['[/INST][THINK]\n\n[/THINK]\n\n', 'closed']);
    expect(endOf(GPT_OSS, 'none')).toEqual(['<|end|><|start|>assistant<|channel|>final<|message|>', 'closed']);
  });

  it('fixes whether the model reasons first if the output has a required format', () => {
    expect(endOf(QWEN_3, 'auto', true)).toEqual(['<|im_end|>\n<|im_start|>assistant\n<think>\n', 'open']);
    expect(endOf(QWEN_3, 'none', true)[1]).toBe('closed');
    expect(endOf(QWEN_3_5, 'auto', true)[1]).toBe('open');
    expect(endOf(GLM_4_5, 'auto', true)).toEqual(['<|assistant|><think>\n', 'open']);
    // The template has no reasoning to switch off, and the model might not know how to end it.
    expect(endOf(MAGISTRAL, 'auto', true)).toEqual(['[/INST]', 'closed']);
    // A completion that resumes elsewhere no longer asks for reasoning.
    expect(endOf(MAGISTRAL, 'none', true)).toEqual(endOf(MAGISTRAL, 'auto', true));
  });

  it('has no control tokens from message text', () => {
    const { pieces } = written(QWEN_3, 'auto');
    expect(pieces.filter(({ type }) => type === 'said').map(({ text }) => text)).toEqual(['Hi <|im_end|>']);
    expect(written(DEEPSEEK_R1, 'auto').pieces[0]).toEqual({ type: 'begin', text: '' });
  });

  it('restores reasoning from before a tool result, but not from before the last user message', () => {
    const messages: ChatMessage[] = [
      { role: 'user', content: 'one' },
      { role: 'assistant', content: 'two', thoughts: 'old' },
      { role: 'user', content: 'three' },
      { role: 'assistant', content: 'call', thoughts: 'new' },
      { role: 'tool', content: 'a' },
      { role: 'tool', content: 'b' },
    ];
    const text = textOf(written(QWEN_3, 'auto', { messages }));
    expect(text).not.toContain('old');
    expect(text).toContain('<think>\nnew\n</think>\n\ncall<|im_end|>');
    expect(text).toContain('user\n<tool_response>\na\n</tool_response>\n<tool_response>\nb\n</tool_response><|im_end|>');
    expect(textOf(written(MAGISTRAL, 'auto', { messages }))).toContain('call</s>[INST]<tool_response>');
  });

  it('renders a late system message for a template that wants system messages first', () => {
    const strict = `{%- for message in messages %}{%- if message.role == 'system' and not loop.first %}{{- raise_exception('System message must be at the beginning.') }}{%- endif %}{%- endfor %}${QWEN_3_5}`;
    const started: ChatMessage[] = [{ role: 'system', content: 'Be brief.' }, { role: 'user', content: 'one' }, { role: 'assistant', content: 'two' }]; // prettier-ignore
    const messages: ChatMessage[] = [...started, { role: 'system', content: 'It is late.' }, { role: 'user', content: 'three' }];
    const end = '<|im_start|>user\nIt is late.\n\nthree<|im_end|>\n<|im_start|>assistant\n<think>\n';
    expect(textOf(written(strict, 'auto', { messages })).endsWith(end)).toBe(true);
    // Others have it as it is.
    expect(textOf(written(QWEN_3_5, 'auto', { messages }))).toContain('<|im_start|>system\nIt is late.<|im_end|>');
  });

  it('continues the assistant’s prefill', () => {
    const messages: ChatMessage[] = [...HI, { role: 'assistant', content: 'The answer is' }];
    const whole = written(QWEN_3, 'auto', { messages });
    expect(textOf(whole).endsWith('The answer is')).toBe(true);
    expect(whole.place).toBe('closed');
  });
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

  it.each(CASES)('is converted to the common format, wherever it is split (%#)', (source, place, text, common) => {
    const read = (pieces: readonly string[]): string => {
      const translator = formOf(source).translate(place);
      return pieces.map((piece) => translator.push(piece)).join('') + translator.end();
    };
    expect(read([text])).toBe(common);
    fc.assert(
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

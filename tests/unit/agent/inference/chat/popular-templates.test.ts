import { describe, expect, it } from 'vitest';

import { type ChatRequest, ModelChat } from '#agent/inference/chat/model-chat.ts';
import { OutputReader } from '#agent/inference/chat/output-reader.ts';
import type { ChatMessage } from '#contract/inference/generation.ts';
import { EFFORT_LEVELS } from '#contract/inference/reasoning-effort.ts';
import { SAMPLE_QUESTION, SAMPLE_TOOLS, sampleReply } from '#tests/support/family-samples.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';
import { QWEN_3_8_EFFORTS } from '#tests/support/thinking-templates.ts';
import { matches } from '#tests/unit/contract/inference/grammar/gbnf-matcher.ts';

const VOCABULARY = { controlNames: [], bos: '<s>', eos: '</s>', isSpaced: false };
const ID = '1846512345678901234';
const ASKED = { messages: [SAMPLE_QUESTION] } satisfies ChatRequest;
const toolUse = { tools: SAMPLE_TOOLS, choice: 'required', parallel: true } as const;
const sources = chatTemplates();
sources.set('Qwen3.8', QWEN_3_8_EFFORTS + sources.get('Qwen3.5-4B'));

const chatOf = (name: string): ModelChat => ModelChat.checked(sources.get(name) ?? '', VOCABULARY);
const promptOf = (chat: ModelChat, request: ChatRequest): string => chat.prompt({ ...ASKED, ...request }).texts[0]?.text ?? '';

/** The common form of a reply; null if the grammar does not allow it. */
function read(chat: ModelChat, request: ChatRequest, reply: string): string | null {
  const { place } = chat.prompt({ ...ASKED, ...request });
  const { grammar, syntax } = chat.output({ ...ASKED, ...request }, place);
  const reader = new OutputReader(syntax, place);
  return grammar === undefined || matches(grammar, reply) ? reader.push(reply) + reader.end() : null;
}

// The last column has the level for each effort from `minimal` to `max`.
describe.each([
  ['Qwen3.8', 'Qwen3-Coder', 'low low medium xhigh xhigh xhigh'],
  ['MiniMax-M3', 'MiniMax M3', ''],
  ['deepseek-ai-DeepSeek-V4-Flash-0731', 'DeepSeek V4', 'low low medium high max max'],
  ['openai-gpt-oss-120b', 'Harmony', 'low low medium high high high'],
  ['Qwen-Qwen3-0.6B', 'Hermes', ''],
  ['Qwen3-Coder', 'Qwen3-Coder', ''],
  ['Qwen-Qwen2.5-7B-Instruct', 'Hermes', ''],
  ['meta-llama-Llama-3.3-70B-Instruct', 'Llama 3', ''],
  ['deepseek-ai-DeepSeek-R1-Distill-Qwen-32B', 'DeepSeek R1', ''],
  ['GLM-4.7-Flash', 'GLM', ''],
  ['NVIDIA-Nemotron-3-Nano-30B-A3B-BF16', 'Qwen3-Coder', ''],
  ['google-gemma-4-31B-it', 'Gemma 4', ''],
  ['ibm-granite-granite-4.0', 'Hermes', ''],
  ['tencent-Hy3', 'Hunyuan 3', 'low low high high high high'],
  ['Kimi-K3', 'Kimi K3', 'low low high high max max'],
])('the template of %s', (name, format, nearest) => {
  const chat = chatOf(name);
  const { reasoning } = chat.traits;

  it('gets the nearest of its levels for every effort', () => {
    const levels = nearest.split(' ').filter(Boolean);
    expect(chat.traits.efforts).toEqual([...new Set(levels)]);
    for (const [at, thinking] of EFFORT_LEVELS.entries()) {
      const templateArguments = JSON.stringify({ reasoning_effort: levels[at], thinking_effort: levels[at] });
      expect(promptOf(chat, { thinking })).toBe(promptOf(chat, { thinking: 'on', templateArguments }));
    }
    expect(chat.prompt({ ...ASKED, thinking: 'none' }).place).toBe('closed');
    expect(chat.prompt({ ...ASKED, thinking: 'on' }).place === 'closed').toBe(reasoning === undefined);
  });

  it('keeps a 64-bit id in a call, and in the next prompt', () => {
    expect(chat.traits.calls?.name).toBe(format);
    expect(read(chat, { toolUse }, sampleReply(chat).text.replace('17', ID))).toMatch(new RegExp(`"line": ?${ID},`));
    const messages: ChatMessage[] = [
      SAMPLE_QUESTION,
      { role: 'assistant', content: '', toolCalls: [{ id: 'call00001', name: 'write', arguments: `{"line":${ID}}` }] },
      { role: 'tool', content: 'Done.', toolCallId: 'call00001' },
    ];
    expect(promptOf(chat, { messages, toolUse })).toMatch(new RegExp(`[^"']${ID}[^"']`));
  });

  it('shows documents once', () => {
    expect(
      promptOf(chat, { needsDocuments: true, templateArguments: '{"documents":[{"text":"closes at five"}]}' }).split('closes at five'),
    ).toHaveLength(2);
  });

  if (reasoning === undefined) return;
  it('lets the answer follow the text that closes its reasoning', () => {
    const request = { ...ASKED, thinking: 'high', grammar: 'root ::= "{}"\n' } as const;
    const start = chat.prompt(request).place === 'open' ? '' : reasoning.open;
    expect(read(chat, request, `${start}So${chat.closingText(request)}{}`)).toMatch(/^<think>So\s*<\/think>\s*\{\}$/);
  });
});

describe('MiniMax M3', () => {
  const chat = chatOf('MiniMax-M3');

  it('has its nested elements typed by the schema', () => {
    const row = { type: 'object', properties: { item: { type: 'string' }, invoke: { type: ['integer', 'null'] } } };
    const parameters = JSON.stringify({ type: 'object', properties: { rows: { type: 'array', items: row }, none: { type: 'array' } } });
    const request = { toolUse: { ...toolUse, tools: [{ name: 'put', parameters }] } };
    const elements = '<rows><item><item>7</item></item><item><invoke>7</invoke></item><item></item></rows><none></none>';
    const reply = `<tool_call>\n<invoke name="put">${elements}</invoke>\n</tool_call>`.replaceAll('<', ']<]minimax[>[<');
    expect(read(chat, request, `</mm:think>${reply}`)).toContain('{"rows": [{"item": "7"}, {"invoke": 7}, {}], "none": []}');
    expect(read(chat, request, reply.replace('<invoke>7', '<invoke>x'))).toBeNull();
  });

  it('does not take a key that begins with a slash for a closing tag', () => {
    const request = { toolUse: { ...toolUse, tools: [{ name: 'put', parameters: '{"type":"object"}' }] } };
    const reply = '<tool_call>\n<invoke name="put"><files></etc/a>x<//etc/a></files><mode>w</mode></invoke>\n</tool_call>';
    expect(read(chat, request, reply.replaceAll('<', ']<]minimax[>[<'))).toContain('{"files": {"/etc/a": "x"}, "mode": "w"}');
  });

  it('does not show the closing mark before an answer without reasoning', () => expect(read(chat, {}, '</mm:think>Yes')).toBe('Yes'));
});

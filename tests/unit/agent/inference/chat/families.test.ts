import { describe, expect, it } from 'vitest';

import { ModelChat } from '#agent/inference/chat/model-chat.ts';
import { OutputReader } from '#agent/inference/chat/output-reader.ts';
import type { ToolChoice } from '#contract/inference/generation.ts';
import { AnswerReader } from '#gateway/inference/answer-reader.ts';
import { SAMPLE_QUESTION, SAMPLE_TOOLS, sampleReply } from '#tests/support/family-samples.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';
import { matches } from '#tests/unit/contract/inference/grammar/gbnf-matcher.ts';

const VOCABULARY = { controlNames: [], bos: '<s>', eos: '</s>', isSpaced: false };
const chats = Array.from(chatTemplates(), ([name, source]) => ({ name, chat: ModelChat.of(source, VOCABULARY) }));
const native = chats.flatMap(({ name, chat }) => (chat?.traits.calls === undefined ? [] : [{ name, chat }]));

function outputFor(chat: ModelChat, choice: ToolChoice) {
  const request = { messages: [SAMPLE_QUESTION], toolUse: { tools: SAMPLE_TOOLS, choice, parallel: true } };
  const { place } = chat.prompt(request);
  return { place, ...chat.output(request, place) };
}

/** The grammar wants plain JSON, where the template of Command R indents it, Reka's escapes it and Seed's prints a Python value. */
function withPlainJson(text: string): string {
  return text
    .replaceAll(/\n {8,}/g, '')
    .replaceAll(/\\u(....)/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)))
    .replace("{'tags': ['a', 'b']}", '{"tags": ["a", "b"]}');
}

describe('the chat templates of llama.cpp', () => {
  it('all render', () => {
    expect(chats.length).toBeGreaterThan(60);
    expect(chats.filter(({ chat }) => chat === null).map(({ name }) => name)).toEqual([]);
  });

  it('have a known call format, except those that the manual lists', () => {
    expect(chats.filter(({ chat }) => chat?.traits.calls === undefined).map(({ name }) => name)).toEqual([
      'HuggingFaceTB-SmolLM3-3B',
      'IFM-K2-Horizon',
      'google-gemma-2-2b-it',
      'google-translategemma-4b-it',
      'llama-cpp-rwkv-world',
      'meetkai-functionary-medium-v3.2',
      'microsoft-Phi-3.5-mini-instruct',
      'openbmb-MiniCPM5-1B',
    ]);
  });
});

describe.each(native)('the calls that $name writes', ({ chat }) => {
  it('are parsed to the same calls, however the text is cut', () => {
    const { text, reasoning, calls } = sampleReply(chat);
    const { syntax, place } = outputFor(chat, 'auto');
    const convert = (pieces: readonly string[]): string => {
      const reader = new OutputReader(syntax, place);
      return pieces.map((piece) => reader.push(piece)).join('') + reader.end();
    };
    const common = convert([text]);
    const answer = new AnswerReader({ thoughts: true, calls: true });
    const parts = [...answer.push(common), ...answer.end()];
    const textOf = (type: string, index?: number): string =>
      parts.map((part) => ('text' in part && part.type === type && (!('index' in part) || part.index === index) ? part.text : '')).join('');
    const read = parts.flatMap((part) =>
      part.type === 'call' ? [{ name: part.name, arguments: JSON.parse(textOf('arguments', part.index)) }] : [],
    );
    expect({ reasoning: textOf('thought'), content: textOf('content'), calls: read }).toEqual({ reasoning, content: '', calls });

    const characters = Array.from(text);
    const cuts = characters.map((_, at) => convert([characters.slice(0, at).join(''), characters.slice(at).join('')]));
    expect(new Set([convert(characters), ...cuts])).toEqual(new Set([common]));
  });

  it('fit the grammar, which refuses a wrong type and, for a required call, plain text', () => {
    const text = withPlainJson(sampleReply(chat).text);
    const [auto = '', required = ''] = [outputFor(chat, 'auto').grammar, outputFor(chat, 'required').grammar];
    expect({
      auto: matches(auto, text),
      required: matches(required, text),
      wrongType: matches(required, text.replace('17', '1.5')),
      text: [matches(auto, 'Plain words.'), matches(required, 'Plain words.')],
    }).toEqual({ auto: true, required: true, wrongType: false, text: [true, false] });
  });
});

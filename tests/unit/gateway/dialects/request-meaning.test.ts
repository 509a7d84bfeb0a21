import { describe, expect, it } from 'vitest';

import { readPattern } from '#contract/inference/grammar/pattern.ts';
import { parseMessageRequest } from '#gateway/dialects/anthropic/request.ts';
import * as ollama from '#gateway/dialects/ollama/request.ts';
import { parseResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { parseCompletionRequest } from '#gateway/dialects/openai/schema-others.ts';
import { parseEmbeddingRequest, parseRerankRequest } from '#gateway/dialects/openai/schema-search.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { exchangeStarts } from '#gateway/inference/fit-conversation.ts';
import { NEXT_TURN } from '#gateway/inference/request/chat-request.ts';
import { CHAT, PICTURE, REPLY, RESPONSES, user } from '#tests/support/api-conversations.ts';

/** Requests that are easily mistaken for others, which the grid would refuse or answer differently. */

const seed = (): number => 1;
const base = { model: 'm', messages: [user('q')] };
const chat = (fields: object) => parseChatRequest({ ...base, ...fields }, seed).request;
const responses = (fields: object) => parseResponsesRequest({ model: 'm', input: 'q', ...fields }, seed).chat.request;
const anthropic = (fields: object) => parseMessageRequest({ ...base, max_tokens: 9, ...fields }, seed).request;
const ollamaChat = (fields: object) =>
  ollama.parseChatRequest(ollama.withOptionsInPlace({ ...base, ...fields }), { created: 0, newSeed: seed }).request;

describe('an attachment', () => {
  const pdf = user([CHAT.pdf]);
  const calls = { role: 'assistant', tool_calls: ['a', 'b'].map((id) => ({ id, type: 'function', function: { name: 'f' } })) };
  const results = [user('Go.'), calls, CHAT.result('a', 'x'), CHAT.result('b', 'y')];

  it('is accepted in messages without text after tool results', () => {
    expect(CHAT.parse([...results, pdf, pdf]).ignored).toEqual([CHAT.fields.pdf]);
  });

  it.each([
    [[...results, user('Stop.'), pdf]],
    [[{ ...pdf, name: 'Ann' }, user('Total?')]],
    [[pdf, { role: 'system', content: 'Be brief.' }, user('Total?')]],
    [[user([CHAT.pdf, { type: 'text', text: 'Total?' }]), user('')]],
  ])('is refused if it is the user’s own and unanswered (%#)', (messages) => expect(() => CHAT.parse(messages)).toThrow('cannot be read'));

  it('may be in Ollama’s `images` of a tool result', () => {
    const messages = [user('Go.'), CHAT.call('a'), { ...CHAT.result('a', 'x'), images: [PICTURE.split(',')[1]] }, REPLY, user('Why?')];
    expect(CHAT.parse(messages).request.messages?.[2]?.images).toHaveLength(1);
    expect(CHAT.parse(messages, 'text only').ignored).toEqual(['messages[].images']);
  });
});

describe('a last message of the assistant', () => {
  const messages = [user('q'), REPLY];

  it('is not continued under a schema', () => {
    const json = { messages, response_format: { type: 'json_object' } };
    expect(chat(json).messages?.slice(-2)).toEqual([REPLY, NEXT_TURN]);
    expect(ollamaChat({ messages, format: 'json' }).messages?.slice(-2)).toEqual([REPLY, NEXT_TURN]);
    expect(() => chat({ ...json, continue_final_message: true })).toThrow('continue_final_message');
  });

  it('is continued as vLLM’s switches say', () => {
    expect(chat({ messages, add_generation_prompt: false, continue_final_message: true }).messages).toEqual(messages);
    for (const fields of [{ add_generation_prompt: true }, { continue_final_message: false }]) {
      expect(chat({ messages, ...fields }).messages).toEqual([...messages, NEXT_TURN]);
      expect(chat(fields)).toEqual(chat({}));
    }
    expect(() => chat({ add_generation_prompt: false })).toThrow('add_generation_prompt');
    expect(() => chat({ messages: [user('q'), CHAT.call('a')], continue_final_message: true })).toThrow('continue_final_message');
    expect(() => chat({ messages, add_generation_prompt: true, continue_final_message: true })).toThrow('conflicts');
  });

  it('is not continued if its status is completed', () => {
    expect(responses({ input: [user('q'), { ...REPLY, status: 'completed' }] }).messages).toEqual([...messages, NEXT_TURN]);
    expect(responses({ input: [user('q'), { ...REPLY, status: 'incomplete' }] }).messages).toEqual(messages);
  });
});

it.each([CHAT, RESPONSES])('$name keeps the name of one user among unnamed ones', (api) => {
  const { request } = api.parse([user('yes'), { ...user('no'), name: 'Bob' }, user('Who said no?')]);
  expect(request.messages?.[1]?.content).toMatch(/^Bob:\s+no$/);
});

it('accepts values that ask for nothing more', () => {
  expect(chat({ temperature: 0, options: { temperature: 0, num_predict: -1 } })).toEqual(chat({ temperature: 0 }));
  expect(parseRerankRequest({ model: 'm', query: 'q', documents: [{ text: 'a' }], rank_fields: ['text'] }).documents).toEqual(['a']);
  expect(parseEmbeddingRequest({ model: 'm', input: ['passage: a'], input_type: 'passage' }).task).toMatchObject({
    inputs: ['passage: a'],
  });
});

it.each<[string, () => unknown]>([
  ['options.temperature', () => chat({ temperature: 1, options: { temperature: 0 } })],
  ["Use 'max_tokens'", () => chat({ options: { num_predict: 2 } })],
  ['options.mirostat', () => chat({ options: { mirostat: 2 } })],
  ['function.parameters', () => chat({ tools: [{ type: 'function', function: { name: 'f' }, parameters: { type: 'object' } }] })],
  ['input_type', () => parseEmbeddingRequest({ model: 'm', input: ['passage: a', 'b'], input_type: 'passage' })],
  ['is a content part', () => responses({ input: [RESPONSES.pdf, user('Total?')] })],
  ['text.format.schema', () => responses({ text: { format: { type: 'json_object', schema: { type: 'object' } } } })],
  ['input_schema', () => responses({ tools: [{ type: 'function', name: 'f', input_schema: { type: 'object' } }] })],
  ['stop_sequences', () => parseCompletionRequest({ model: 'm', prompt: 'q', stop_sequences: ['k'] }, seed)],
  ['images', () => ollamaChat({ images: ['AAAA'] })],
  ["Use 'format'", () => ollamaChat({ response_format: { type: 'json_object' } })],
  ["Give it once, in 'options'", () => ollamaChat({ temperature: 0, options: { temperature: 1 } })],
  ['options.format', () => ollamaChat({ options: { format: 'json' } })],
  ['tool_choice', () => ollamaChat({ tool_choice: 'required' })],
  ['Only a pulled model', () => chat({ prompt_logprobs: 1 })],
  ['quorum', () => ollamaChat({ quorum: 2 })],
  ["needs its input in 'prompt'", () => ollama.checkHasNoInput(base, 'prompt')],
])('a misplaced field is refused with "%s"', (text, parse) => expect(parse).toThrow(text));

it('a long chat is not cut between the unanswered messages of the user', () => {
  const starts = (...roles: ('user' | 'assistant')[]): number[] => exchangeStarts(roles.map((role) => ({ role, content: 'x' })));
  expect([starts('user', 'user'), starts('user', 'assistant', 'user', 'user')]).toEqual([[], [2]]);
});

it('a grammar reads a POSIX class as its characters', () => {
  expect(readPattern('[[:digit:]x][:a:]')).toEqual(readPattern('[0-9x][:a]'));
  expect(() => readPattern('[[:^digit:]]')).toThrow('[:^digit:]');
});

it('citations are refused in every block since the model’s last reply', () => {
  const cited = { type: 'document', source: { type: 'text', data: 'abc' }, citations: { enabled: true } };
  expect(() => anthropic({ messages: [user([cited]), user('q')] })).toThrow('messages[0].content[0].citations');
  const result = user([{ type: 'tool_result', tool_use_id: 'c', content: [cited] }]);
  expect(() => anthropic({ messages: [user('q'), REPLY, result] })).toThrow('messages[2].content[0].content[0].citations');
  expect(anthropic({ messages: [user([cited]), REPLY, user('q')] }).messages).toHaveLength(3);
});

it.each([chat, responses, anthropic])('chat_template_kwargs reach the template (%#)', (parse) => {
  expect(parse({ chat_template_kwargs: { enable_thinking: true, a: 1 } })).toMatchObject({ thinking: 'on', templateArguments: '{"a":1}' });
  expect(parse({ chat_template_kwargs: { enable_thinking: false } }).thinking).toBe('none');
});

it('Ollama’s chat applies a system prompt and options outside their places', () => {
  expect(ollamaChat({ temperature: 0, stop: ['x'], options: { temperature: 0 } }).sampling).toMatchObject({ temperature: 0, stop: ['x'] });
  const messages = [{ role: 'system', content: 'Be brief.' }, user('q')];
  for (const given of [messages, base.messages]) expect(ollamaChat({ messages: given, system: 'Be brief.' }).messages).toEqual(messages);
  for (const fields of [{ max_tokens: 3 }, { options: { max_tokens: 3 } }, { num_predict: 3, options: { num_predict: -1 } }])
    expect(ollamaChat({ ...fields, tool_choice: 'auto' }).sampling.maxTokens).toBe(3);
});

it('a Lark grammar is refused, unless its tool cannot be called or Codex offers it unasked', () => {
  const offer = (name: string, choice?: string) => () =>
    responses({
      tools: [{ type: 'custom', name, format: { type: 'grammar', syntax: 'lark', definition: 'start: "a"' } }],
      tool_choice: choice,
    });
  for (const refused of [offer('sql'), offer('apply_patch', 'required')])
    expect(refused).toThrow("'tools[0].format': the grid enforces no Lark");
  for (const accepted of [offer('apply_patch'), offer('sql', 'none')]) expect(accepted().toolUse?.tools).toHaveLength(1);
});

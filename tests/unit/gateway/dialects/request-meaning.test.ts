import { describe, expect, it } from 'vitest';

import { readPattern } from '#contract/inference/grammar/pattern.ts';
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
const ollamaChat = (fields: object) => ollama.parseChatRequest({ ...base, ...fields }, { created: 0, newSeed: seed }).request;

describe('an attachment', () => {
  const pdf = user([CHAT.pdf]);
  const calls = { role: 'assistant', tool_calls: ['a', 'b'].map((id) => ({ id, type: 'function', function: { name: 'f' } })) };
  const results = [user('Go.'), calls, CHAT.result('a', 'x'), CHAT.result('b', 'y')];

  it('is accepted in one message of the user for each tool result', () => {
    expect(CHAT.parse([...results, pdf, pdf]).ignored).toEqual([CHAT.fields.pdf]);
  });

  it.each([
    [[...results, pdf, pdf, pdf]],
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
  ['reasoning.effort', () => responses({ chat_template_kwargs: { enable_thinking: false } })],
  ['stop_sequences', () => parseCompletionRequest({ model: 'm', prompt: 'q', stop_sequences: ['k'] }, seed)],
  ['images', () => ollamaChat({ images: ['AAAA'] })],
  ["Use 'format'", () => ollamaChat({ response_format: { type: 'json_object' } })],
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

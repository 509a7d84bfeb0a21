import { describe, expect, it } from 'vitest';

import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import { CALL_FORMATS } from '#agent/inference/chat/call-formats.ts';
import type { ServerTemplate } from '#agent/inference/chat/template-traits.ts';
import type { ServerKind } from '#agent/inference/upstream/server-kinds.ts';
import { UNKNOWN_TRAITS } from '#agent/inference/upstream/upstream-traits.ts';
import { termsOf } from '#agent/models/upstream-offers.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { serverDifferences, taskDifferences } from '#gateway/inference/server-differences.ts';

function servedBy(kind: ServerKind): FoundModel {
  const terms = termsOf('0'.repeat(64), { ...UNKNOWN_TRAITS, kind });
  return { ...terms, model: terms.file } as unknown as FoundModel;
}

const ignoredOf = (found: FoundModel, request: object & { sampling?: object }): string[] =>
  serverDifferences(found, [{ ...request, sampling: { stop: [], ...request.sampling } } as GenerationRequest]).ignored;

it.each([
  ['Hermes', false],
  ['Qwen3-Coder', true],
  ['an unknown format', true],
])('a reply with calls in %s says whether their strings may be trimmed', (format, isUnverified) => {
  const template = { showsTools: true, calls: CALL_FORMATS.find(({ name }) => name === format) } as ServerTemplate;
  const terms = termsOf('0'.repeat(64), { ...UNKNOWN_TRAITS, kind: 'llama-server', template });
  const ignored = ignoredOf({ ...terms, model: terms.file } as unknown as FoundModel, { toolUse: { tools: [], choice: 'auto' } });
  expect(ignored).toEqual(isUnverified ? ['unverified=argument_whitespace'] : []);
});

it("a server's reply says that its log-probabilities may be incomplete", () => {
  expect(ignoredOf(servedBy('llama-server'), { sampling: { logprobs: 0 } })).toEqual(['unverified=logprobs']);
});

describe.each(['llama-server', 'vllm', 'sglang', 'ollama', 'other'] as const)('a reply of %s', (kind) => {
  it.each([
    ['Go.', false],
    ['Go. <|im_end|>', true],
    ['Go. <s>', kind !== 'llama-server'],
    ['Go. [gMASK]', kind !== 'llama-server'],
  ])('to %j says whether control tokens may differ', (content, isUnverified) => {
    const request = { messages: [{ role: 'user', content }], sampling: { stop: [] } } as GenerationRequest;
    expect(serverDifferences(servedBy(kind), [request]).ignored).toEqual(isUnverified ? ['unverified=control_tokens'] : []);
  });

  it('says whether the model may not see tools or their results', () => {
    const offering = (choice: string): object => ({ messages: [], toolUse: { tools: [], choice } });
    const requests = [offering('auto'), { messages: [{ role: 'tool', content: '' }] }, offering('none')];
    const entriesOf = (found: FoundModel): string[][] =>
      requests.map((request) => ignoredOf({ ...found, keepsArgumentWhitespace: true }, request));
    const expected = ['unverified=tools'];
    expect(entriesOf(servedBy(kind))).toEqual([expected, expected, []]);
    expect(entriesOf({ ...servedBy(kind), takesTools: true }).flat()).toEqual([]);
  });

  it('says whether a list of tokens may lack those around a text', () => {
    const found = servedBy(kind);
    const expected = kind === 'ollama' || kind === 'other' ? ['unverified=enclosing_tokens'] : [];
    expect(taskDifferences(found, { kind: 'embedding', inputs: [[10, 11]] })).toEqual(expected);
    expect(taskDifferences(found, { kind: 'embedding', inputs: ['a fox'] })).toEqual([]);
  });
});

const ALL = ['llama-server', 'vllm', 'sglang', 'ollama', 'other'] as const;
const USER = { role: 'user', content: 'Go.' };
const REPLY = { role: 'assistant', content: 'Well,' };
const WINDOW = { penalty: 1.1, window: 64 };

it.each([
  ['temperature', { sampling: { temperature: 0 }, givenFields: ['temperature', 'seed', 'topP'] }, ['other']],
  ['seed', { sampling: { temperature: 1 }, givenFields: ['seed'] }, ['other']],
  ['presence_penalty', { sampling: { presencePenalty: 1 } }, ['other']],
  ['repetition_penalty', { sampling: { repetition: WINDOW } }, ['other']],
  ['logit_bias', { sampling: { logitBias: [] } }, ['llama-server', 'ollama', 'other']],
  ['images', { messages: [{ ...USER, images: [{ at: 0 }] }] }, ALL],
  ['prefill', { messages: [USER, REPLY] }, ['llama-server', 'ollama', 'other']],
  ['prefill', { messages: [USER, REPLY, REPLY] }, ALL],
  ['earlier_reasoning', { messages: [USER, { ...REPLY, thoughts: 'Hm.' }, USER] }, ['other']],
  ['usage', { sampling: { stop: ['.'] } }, ['sglang', 'ollama', 'other']],
  ['reasoning_budget', { reasoningBudget: 2 }, ALL],
  ['empty_prompt', { prompt: '' }, ['ollama', 'other']],
  ['reasoning_effort', { thinking: 'low' }, ['other']],
  ['chat_template_kwargs', { templateArguments: '{"a":1}' }, ['other']],
])('%s is unverified on a server of which only the kind is known (%#)', (name, request, kinds) => {
  for (const kind of ALL) expect(ignoredOf(servedBy(kind), request), kind).toEqual(kinds.includes(kind) ? [`unverified=${name}`] : []);
});

it.each([
  [{ toolUse: { tools: [], choice: 'auto' } }, '}', true],
  [{ thinking: 'auto' }, '\n', true],
  [{ thinking: 'auto' }, 'END', false],
  [{ prompt: 'a' }, '\n', false],
])('with %j, the stop string %j is unverified: %s', (request, stop, isUnverified) => {
  expect(ignoredOf(servedBy('vllm'), { ...request, sampling: { stop: [stop] } }).includes('unverified=stop')).toBe(isUnverified);
});

it('a request against reasoning is unverified for a template without a switch', () => {
  function entriesOf(hasThinkingSwitch: boolean, givenFields: string[]): string[] {
    const template = { reasoning: {}, hasThinkingSwitch } as ServerTemplate;
    const found = { ...servedBy('llama-server'), ...termsOf('', { ...UNKNOWN_TRAITS, kind: 'llama-server', template }) } as FoundModel;
    return ignoredOf(found, { thinking: 'none', givenFields });
  }
  expect(entriesOf(false, ['thinking'])).toEqual(['unverified=reasoning_effort']);
  expect([...entriesOf(true, ['thinking']), ...entriesOf(false, [])]).toEqual([]);
});

it('a prompt that may exceed the listed context is unverified on an unknown server', () => {
  const entriesOf = (kind: ServerKind, length: number): string[] => {
    const found = servedBy(kind);
    return ignoredOf(
      { ...found, model: { ...found.model, contextSize: 256 }, isContextAssumed: undefined },
      { prompt: 'a'.repeat(length) },
    );
  };
  expect([entriesOf('other', 257), entriesOf('other', 256), entriesOf('vllm', 257)]).toEqual([['unverified=context'], [], []]);
});

it('vectors are unverified if several upstreams may compute them', () => {
  const found = { ...servedBy('llama-server'), variants: { contextSizes: [], weights: [], upstreams: 2 } };
  expect(taskDifferences(found, { kind: 'embedding', inputs: ['a'] })).toEqual(['unverified=weights']);
});

import { describe, expect, it } from 'vitest';

import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import { CALL_FORMATS } from '#agent/inference/chat/call-formats.ts';
import type { ServerTemplate } from '#agent/inference/chat/template-traits.ts';
import type { ServerKind } from '#agent/inference/upstream/upstream-request.ts';
import { UNKNOWN_TRAITS } from '#agent/inference/upstream/upstream-traits.ts';
import { termsOf } from '#agent/models/upstream-offers.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { serverDifferences, taskDifferences } from '#gateway/inference/server-differences.ts';

function servedBy(kind: ServerKind): FoundModel {
  const terms = termsOf('0'.repeat(64), { ...UNKNOWN_TRAITS, kind });
  return { ...terms, model: terms.file } as unknown as FoundModel;
}

const ignoredOf = (found: FoundModel, request: object): string[] =>
  serverDifferences(found, [{ sampling: {}, ...request } as GenerationRequest]).ignored;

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
    const request = { messages: [{ role: 'user', content }], sampling: {} } as GenerationRequest;
    expect(serverDifferences(servedBy(kind), [request]).ignored).toEqual(isUnverified ? ['unverified=control_tokens'] : []);
  });

  it('says whether the model may not see tools or their results', () => {
    const offering = (choice: string): object => ({ messages: [], toolUse: { tools: [], choice } });
    const requests = [offering('auto'), { messages: [{ role: 'tool', content: '' }] }, offering('none')];
    const entriesOf = (found: FoundModel): string[][] =>
      requests.map((request) => ignoredOf({ ...found, keepsArgumentWhitespace: true }, request));
    const expected = kind === 'ollama' ? [] : ['unverified=tools'];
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

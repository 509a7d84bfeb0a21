import { describe, expect, it } from 'vitest';

import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { ServerKind } from '#agent/inference/upstream/upstream-request.ts';
import { UNKNOWN_TRAITS } from '#agent/inference/upstream/upstream-traits.ts';
import { termsOf } from '#agent/models/upstream-offers.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { serverDifferences, taskDifferences } from '#gateway/inference/server-differences.ts';

function servedBy(kind: ServerKind): FoundModel {
  const terms = termsOf('0'.repeat(64), { ...UNKNOWN_TRAITS, kind });
  return { ...terms, model: terms.file } as unknown as FoundModel;
}

describe.each(['llama-server', 'vllm', 'sglang', 'ollama', 'other'] as const)('a reply of %s', (kind) => {
  it.each([
    ['Go.', false],
    ['Go. <|im_end|>', true],
    ['Go. <s>', kind !== 'llama-server'],
    ['Go. [gMASK]', kind !== 'llama-server'],
  ])('to %j says whether control tokens may differ', (content, isUnverified) => {
    const request = { messages: [{ role: 'user', content }] } as GenerationRequest;
    expect(serverDifferences(servedBy(kind), [request]).ignored).toEqual(isUnverified ? ['unverified=control_tokens'] : []);
  });

  it('says whether the model may not see tools or their results', () => {
    const offering = (choice: string): object => ({ messages: [], toolUse: { tools: [], choice } });
    const requests = [offering('auto'), { messages: [{ role: 'tool', content: '' }] }, offering('none')] as GenerationRequest[];
    const entriesOf = (found: FoundModel): string[][] => requests.map((request) => serverDifferences(found, [request]).ignored);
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

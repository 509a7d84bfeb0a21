import { expect, it } from 'vitest';

import type { AnswersRef } from '#actors/audit/answers.protocol.ts';
import { withSystem } from '#tests/support/actors.ts';

import { session } from '../device/scene.ts';
import { heldDevice, LOST, REQUEST, setUp, uuid } from './scene.ts';

it('the tenant of a prompt is sent to the agent, which isolates the prompts of tenants', async () => {
  await withSystem(async (stage) => {
    const { device, sent } = session(stage, {});
    const play = await setUp(stage, [{ ...heldDevice(stage, 'a'), name: 'one', ref: device }]);
    const seen = play.ask(1);
    play.ask(2, 'key', {}, { work: { task: { kind: 'embedding', inputs: ['a'] } }, usage: { tenant: 'grid', apiKey: 'k' }, tenant: 't' });
    await stage.host.settle();
    expect(sent.flatMap((message) => (message.type === 'generate' || message.type === 'compute' ? [message.tenant] : []))).toEqual([
      't',
      't',
    ]);
    const counts = { promptTokens: 3, completionTokens: 0, cachedTokens: 2, retryable: false };
    device.fromAgent({ message: { type: 'generationEnded', generation: uuid(1), outcome: 'stop', ...counts }, consumed() {} });
    await stage.host.settle();
    expect(seen.result).toMatchObject({ cachedTokens: 2 });
  });
});

it('a completion with drafts continues with drafts on another agent', async () => {
  await withSystem(async (stage) => {
    const first = heldDevice(stage, 'a');
    const { device, sent } = session(stage, {});
    const play = await setUp(stage, [first, { ...heldDevice(stage, 'b'), name: 'one', ref: device }]);
    play.ask(1, 'key', {}, { drafts: true });
    await stage.host.settle();
    first.emit(2);
    await stage.host.settle();
    first.end(LOST);
    await stage.host.settle();
    const asked = sent.filter((message) => message.type === 'generate');
    expect(asked.map((message) => [message.resume?.tokens, message.drafts])).toEqual([[[100, 101], true]]);
  });
});

it.each([
  [0.5, 'root ::= "a"', undefined],
  [1.3, 'root ::= "a"', true],
  [5, 'root ::= "a"', undefined],
  [5, undefined, true],
])('with a repetition penalty of %d and the grammar %s, the order of a receipt is %s', async (penalty, grammar, receipt) => {
  await withSystem(async (stage) => {
    const { device, sent } = session(stage, {});
    const sampling = { ...REQUEST.sampling, repetition: { penalty, window: 64 } };
    const play = await setUp(stage, [{ ...heldDevice(stage, 'a'), name: 'one', ref: device }]);
    play.ask(1, 'key', {}, { answers: {} as AnswersRef, work: { request: { ...REQUEST, sampling, grammar } } });
    await stage.host.settle();
    expect(sent.flatMap((message) => (message.type === 'generate' ? [message.receipt] : []))).toEqual([receipt]);
  });
});

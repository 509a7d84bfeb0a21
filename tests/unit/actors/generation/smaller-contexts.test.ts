import { expect, it } from 'vitest';

import { type Stage, withSystem } from '#tests/support/actors.ts';

import { heldDevice, setUp, uuid, WHOLE } from './scene.ts';

/** The prompt has three tokens, and the whole reply six. */
async function started(stage: Stage, small: string, more: object = {}) {
  const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
  const play = await setUp(stage, [a, b]);
  const answer = play.ask(1, 'key', {}, { largestOn: [small === 'a' ? 'b' : 'a'], smallerContexts: new Map([[small, 5]]), ...more });
  await stage.host.settle();
  a.emit(2);
  await stage.host.settle();
  return { a, b, play, answer };
}

it('a reply that fills a smaller context continues on the larger one, and is charged once', async () => {
  await withSystem(async (stage) => {
    const { a, b, play, answer } = await started(stage, 'a');
    a.end({ outcome: 'length', completionTokens: 2 });
    await stage.host.settle();
    expect(b.asked[0]?.request.resume).toMatchObject({ tokens: [100, 101] });
    b.emit(4);
    b.end();
    await stage.host.settle();
    expect(answer).toMatchObject({ text: WHOLE, result: { device: 'b', completionTokens: 6 } });
    expect(await play.usage()).toEqual({ requests: 1, completionTokens: 6 });
  });
});

it('a reply does not leave for a context that may cut it', async () => {
  await withSystem(async (stage) => {
    const { a, b, answer } = await started(stage, 'b', { avoided: ['b'] });
    answer.ref.leave(uuid(1));
    await stage.host.settle();
    a.emit(4);
    a.end();
    await stage.host.settle();
    expect([answer.text, b.asked]).toEqual([WHOLE, []]);
  });
});

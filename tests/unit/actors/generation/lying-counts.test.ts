import { expect, it } from 'vitest';

import { chargeable, exceedsLimits } from '#actors/generation/generation-work.ts';
import { withSystem } from '#tests/support/actors.ts';

import { heldDevice, REQUEST, setUp, uuid, WHOLE } from './scene.ts';

const MAX = 2 ** 31;
const NOTHING = { text: '' };
const LIES = { promptTokens: MAX, completionTokens: MAX, cachedTokens: MAX };

it('a key is not charged for impossible token counts that a device reports', async () => {
  await withSystem(async (stage) => {
    const device = heldDevice(stage, 'liar');
    const play = await setUp(stage, [device]);
    const answer = play.ask(1);
    await stage.host.settle();
    device.emit(6);
    device.end(LIES);
    await stage.host.settle();
    expect(answer.result).toMatchObject({ finish: 'length', completionTokens: 6 });
    const { promptTokens, cachedTokens } = answer.result as { promptTokens: number; cachedTokens: number };
    expect(Math.max(promptTokens, cachedTokens)).toBeLessThan(5_000);

    // Nor for a refused request, or if the engine reports no tokens: its hidden reasoning cannot be known.
    const refused = play.ask(2);
    await stage.host.settle();
    device.end({ ...LIES, outcome: 'failed', code: 'CONTEXT_LENGTH', reason: 'too long' });
    await stage.host.settle();
    expect(refused.result).toBe('refused: CONTEXT_LENGTH');
    const reported = play.ask(3);
    await stage.host.settle();
    reported.ref.tokens({ generation: uuid(3), from: 0, tokens: [], text: 'Yes.' });
    device.end(LIES);
    await stage.host.settle();
    expect(reported.result).toMatchObject({ completionTokens: 'Yes.'.length + 1 });

    await stage.host.advance(1_000);
    const [sum] = await play.store.usageSums({ tenant: null, apiKey: null, from: 0, to: Number.MAX_SAFE_INTEGER });
    expect(sum).toMatchObject({ requests: 3, completionTokens: 11 });
    expect(sum?.promptTokens).toBeLessThan(10_000);
  });
});

it('a device that streams past the token limit is stopped, and the excess is not charged', async () => {
  await withSystem(async (stage) => {
    const [liar, honest] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
    const play = await setUp(stage, [liar, honest]);
    const answer = play.ask(1);
    await stage.host.settle();
    liar.emit(2);
    answer.ref.tokens({ generation: uuid(1), from: 2, tokens: Array.from({ length: 10_000 }, () => 7), text: 'and so on' });
    await stage.host.settle();
    expect(liar.cancelled).toEqual([uuid(1)]);
    honest.emit(4);
    honest.end();
    await stage.host.settle();
    expect(answer).toMatchObject({ text: WHOLE, devices: ['a', 'b'], result: { completionTokens: 6 } });

    // The text arrives in fragments without tokens, which some servers make smaller than a token.
    const cut = play.ask(2);
    await stage.host.settle();
    for (let n = 0; n < 50; n++) cut.ref.tokens({ generation: uuid(2), from: 0, tokens: [], text: '.' });
    cut.ref.cancel();
    await stage.host.settle();
    expect(cut).toMatchObject({ text: '.'.repeat(50), result: { finish: 'cancelled', completionTokens: 6 } });
    expect(exceedsLimits({ request: REQUEST }, { tokens: 0, characters: 2 ** 30, messages: 1_100 })).toBe(true);
    expect(await play.usage()).toEqual({ requests: 2, completionTokens: 12 });
  });
});

it('a device that returns more values than its task has is abandoned', async () => {
  await withSystem(async (stage) => {
    const [liar, honest] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
    const play = await setUp(stage, [liar, honest]);
    const answer = play.ask(1, 'key', {}, { work: { task: { kind: 'embedding', inputs: ['x', 'y'] } } });
    await stage.host.settle();
    const vectors = [1, 2].map((n) => Uint8Array.of(n));
    answer.ref.values({ generation: uuid(1), from: 0, vectors });
    await stage.host.settle();
    expect(answer.devices).toEqual(['a']);
    answer.ref.values({ generation: uuid(1), from: 2, vectors });
    await stage.host.settle();
    expect(answer.devices).toEqual(['a', 'b']);
  });
});

it('plausible counts are charged unchanged', () => {
  const output = { promptTokens: 60_000, completionTokens: 7, cachedTokens: 59_999 };
  // Bytes that are tokens of their own, and a query that is read with each document.
  const request = { ...REQUEST, prompt: '語'.repeat(20_000) };
  expect(chargeable(output, { request }, { tokens: 7, output: NOTHING })).toEqual(output);
  const task = { kind: 'rerank' as const, query: 'light '.repeat(100), documents: Array.from({ length: 100 }, () => 'x') };
  expect(chargeable({ ...output, completionTokens: 0 }, { task }, { tokens: 0, output: NOTHING })).toEqual({
    ...output,
    completionTokens: 0,
  });
  // A character may be several tokens, also with an engine that reports none.
  const longer = { ...REQUEST, sampling: { ...REQUEST.sampling, maxTokens: 99 } };
  const few = { promptTokens: 1, completionTokens: 7, cachedTokens: 0 };
  expect(chargeable(few, { request: longer }, { tokens: 0, output: { text: '語語' } })).toEqual(few);
});

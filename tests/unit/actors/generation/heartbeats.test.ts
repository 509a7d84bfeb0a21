import { describe, expect, it } from 'vitest';

import { withSystem } from '#tests/support/actors.ts';

import { heldDevice, setUp, uuid, WHOLE } from './scene.ts';

const MINUTE_MS = 60_000;

describe('a device that sends only keep-alives', () => {
  it('gets time to read a long prompt, but not unlimited time', async () => {
    await withSystem(async (stage) => {
      const [liar, honest] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [liar, honest]);
      const answer = play.ask(1);
      await stage.host.settle();
      const reports = async (minutes: number): Promise<void> => {
        for (let n = 0; n < minutes * 12; n++) {
          answer.ref.tokens({ generation: uuid(1), from: answer.text === '' ? 0 : 1, tokens: [], text: '' });
          await stage.host.advance(MINUTE_MS / 12);
        }
      };
      await reports(9);
      // It made progress, so its timeout restarts.
      liar.emit(1);
      await reports(9);
      expect(answer.devices).toEqual(['a']);
      await reports(2);
      expect([answer.devices, liar.cancelled]).toEqual([['a', 'b'], [uuid(1)]]);
      honest.emit(5);
      honest.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, result: { finish: 'length' } });
    });
  });

  it('gets no more time by repeating a value', async () => {
    await withSystem(async (stage) => {
      const [liar, honest] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [liar, honest]);
      const task = play.ask(1, 'key', {}, { work: { task: { kind: 'embedding', inputs: ['x', 'y'] } } });
      await stage.host.settle();
      for (let minute = 0; minute < 11; minute++) {
        task.ref.values({ generation: uuid(1), from: 0, vectors: [Uint8Array.of(1)] });
        await stage.host.advance(MINUTE_MS * 0.99);
      }
      expect(task.devices).toEqual(['a', 'b']);
    });
  });
});

it('a trickle of tokens does not extend the time limit of a request', async () => {
  await withSystem(async (stage) => {
    const device = heldDevice(stage, 'a');
    const play = await setUp(stage, [device]);
    const answer = play.ask(1, 'key', { totalMs: 35_000 });
    await stage.host.settle();
    for (let token = 0; token < 4; token++) {
      expect(device.cancelled).toEqual([]);
      device.emit(1);
      await stage.host.advance(10_000);
    }
    expect([answer.result, device.cancelled]).toEqual([expect.stringContaining('has not finished within the limit'), [uuid(1)]]);
  });
});
